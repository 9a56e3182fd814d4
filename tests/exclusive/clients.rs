//! Tests real Redis client libraries, which are installed from their registries. Their programs are
//! in `tests/clients`, and each has a time limit.

use std::process::Command;
use std::thread;

use harness::addresses::{Address, KINDS};
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Server, Setup, eventually, has_command, skip};

use crate::redis::clients::{clients_command, install_clients};
use crate::redis::replies::redis_address;

/// Returns the command that runs programs of `clients/` against these addresses.
fn run_clients(programs: &[String], addresses: &[String]) -> Command {
    let mut command = clients_command();
    command.args(programs).arg("--").args(addresses).env("CLIENTS_SECONDS", "60");
    command
}

fn programs() -> Vec<String> {
    let list = clients_command().arg("--list").output().unwrap();
    String::from_utf8(list.stdout).unwrap().lines().map(str::to_owned).collect()
}

fn succeed(mut command: Command) {
    let output = command.output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{said}\n{}", String::from_utf8_lossy(&output.stderr));
}

/// Installs the clients. Returns the programs that need a cluster or a kill, and then the others.
/// Returns `None` if the test must be skipped.
fn installed_programs() -> Option<(Vec<String>, Vec<String>)> {
    if !["redis-cli", "python3", "npm"].into_iter().all(has_command) {
        skip("real clients need redis-tools, python3 and npm");
        return None;
    }
    let is_special = |name: &String| name.contains("cluster") || name.contains("survives");
    install_clients().then(|| programs().into_iter().partition(is_special))
}

fn cluster_clients(programs: &[String]) -> Vec<String> {
    programs.iter().filter(|name| name.contains("cluster")).cloned().collect()
}

#[test]
#[ignore = "heavy: installs clients from their registries"]
fn real_clients_and_what_people_build_on_them_work_unmodified() {
    let Some((special, plain)) = installed_programs() else { return };
    let alone = Server::start(&["--redis-port", "0"]);
    succeed(run_clients(&plain, &[redis_address(&alone).to_string()]));
    drop(alone);

    let cluster = Setup::of(3).with_servers(&["--redis-port", "0"]).start();
    succeed(run_clients(&plain, &[redis_address(&cluster.servers[0]).to_string()]));
    succeed(run_clients(&cluster_clients(&special), &cluster.addresses()));
    outlive_a_server(cluster, &special, None);
}

#[test]
#[ignore = "heavy: installs clients from their registries"]
fn real_clients_find_a_fresh_redis_in_a_pinned_and_in_a_spread_application() {
    let Some((special, plain)) = installed_programs() else { return };
    for kind in KINDS {
        let cluster = Setup::of(3).with_servers(&["--redis-port", "0"]).start();
        let server = &cluster.servers[0];
        let fresh = Address::add_fresh(server, &[kind]);
        succeed(run_clients(&plain, &[format!("{}{}", fresh.login(), redis_address(server))]));

        kvclient_succeeds(server, &["app", "set", &fresh.name, "--cluster-clients"]);
        let all: Vec<_> = cluster.addresses().iter().map(|it| fresh.login() + it).collect();
        succeed(run_clients(&cluster_clients(&special), &all));
        kvclient_succeeds(server, &["app", "set", &fresh.name, "--cluster-clients=false"]);
        outlive_a_server(cluster, &special, Some(&fresh));
    }
}

/// Repeatedly kills a server while the clients of another server write, with or without an
/// application.
fn outlive_a_server(mut cluster: Cluster, programs: &[String], application: Option<&Address>) {
    let survivors: Vec<_> =
        programs.iter().filter(|name| name.contains("survives")).cloned().collect();
    let login = application.map(Address::login).unwrap_or_default();
    let address = format!("{login}{}", redis_address(&cluster.servers[0]));
    let connect = |server: &Server| match application {
        Some(application) => application.connect_at(server.address()),
        None => Resp::connect(server.address()),
    };
    let mut kill_count = 0;
    thread::scope(|scope| {
        let running = scope.spawn(|| succeed(run_clients(&survivors, &[address])));
        let mut index = 1;
        while !running.is_finished() {
            // Waits until the programs have written some more keys, or have ended.
            let await_writes = |server: &Server| {
                let count = || connect(server).number("DBSIZE").unwrap_or_default();
                let before = count();
                eventually("programs write", || running.is_finished() || count() > before + 50);
            };
            await_writes(&cluster.servers[0]);
            cluster.servers[index].kill();
            kill_count += 1;
            await_writes(&cluster.servers[0]);
            cluster.servers[index].start_again();
            eventually("the cluster is level", || {
                running.is_finished() || cluster.status().slots.complete == 16
            });
            index = 3 - index;
        }
        running.join().unwrap();
    });
    assert!(kill_count > 1, "hardly anything was killed meanwhile");
}
