//! Real Redis clients from their registries. Their programs are in `tests/clients`, and each has
//! a time limit.

use std::process::Command;
use std::thread;

use harness::resp::Resp;
use harness::{Cluster, Server, Setup, eventually, has_command, skip};

use crate::redis::clients::{clients_command, install_clients};
use crate::redis::replies::redis_address;

/// Runs programs of `clients/` against these addresses.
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

#[test]
#[ignore = "heavy: installs clients from their registries"]
fn real_clients_and_what_people_build_on_them_work_unmodified() {
    if !["redis-cli", "python3", "npm"].into_iter().all(has_command) {
        return skip("real clients need redis-tools, python3 and npm");
    }
    if !install_clients() {
        return;
    }
    let is_special = |name: &String| name.contains("cluster") || name.contains("survives");
    let (special, plain): (Vec<_>, Vec<_>) = programs().into_iter().partition(is_special);
    let alone = Server::start(&["--redis-port", "0"]);
    succeed(run_clients(&plain, &[redis_address(&alone).to_string()]));
    drop(alone);

    let cluster = Setup::of(3).with_servers(&["--redis-port", "0"]).start();
    succeed(run_clients(&plain, &[redis_address(&cluster.servers[0]).to_string()]));
    let cluster_clients: Vec<_> =
        special.iter().filter(|name| name.contains("cluster")).cloned().collect();
    succeed(run_clients(&cluster_clients, &cluster.addresses()));
    outlive_a_server(cluster, &special);
}

/// Kills a server while clients of another one write.
fn outlive_a_server(mut cluster: Cluster, programs: &[String]) {
    let survivors: Vec<_> =
        programs.iter().filter(|name| name.contains("survives")).cloned().collect();
    let address = redis_address(&cluster.servers[0]).to_string();
    let mut kill_count = 0;
    thread::scope(|scope| {
        let running = scope.spawn(|| succeed(run_clients(&survivors, &[address])));
        let mut index = 1;
        while !running.is_finished() {
            // Returns when the programs have written some more, or have ended.
            let go_on = |server: &Server| {
                let count = || Resp::connect(server.address()).number("DBSIZE").unwrap_or_default();
                let before = count();
                eventually("programs write", || running.is_finished() || count() > before + 50);
            };
            go_on(&cluster.servers[0]);
            cluster.servers[index].kill();
            kill_count += 1;
            go_on(&cluster.servers[0]);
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
