//! Upgrades a cluster of release 7c9437f9 with applications while it serves, holds it at format
//! level 9, rolls it back, and finally raises its level.
//!
//! While the level is held, the cluster does everything that would write new formats at level 10:
//! servers stop and return, applications change and are swapped, scripts list keys and write, and
//! backups are made. The old programs must still be able to read every folder, every message and
//! every backup.

use std::path::Path;
use std::process::Command;

use cluster::Level;
use harness::applications::log_in;
use harness::binaries::binary;
use harness::copies::assert_equal;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::wait::DEADLINE;
use harness::{Cluster, Crowd, Ended, Launch, Server, eventually, folder, run};
use serde_json::Value;

use super::applications::settings_at;
use super::held_values::{assert_values_at_level, write_values};
use super::types::{ask, ask_words};
use super::upgrades::{
    Process, programs_of, released_group, restart_servers, take_back, upgrade_held,
    upgrade_some_held,
};
use super::{LAST_RELEASE, wait_for_format_level};

const HELD: Level = Level::OLDEST;

/// Writes `lock:ID` if no lock exists, and returns how many locks there were.
const TAKE_LOCK: &str = "
    local count = #redis.call('keys', 'lock:*')
    if count == 0 then redis.call('set', 'lock:' .. ARGV[1], 1) end
    return count";

/// An application, and how many jobs the test has pushed into its list.
struct Application {
    name: &'static str,
    password: String,
    job_count: usize,
}

/// Runs a `kvclient` of any version, which must succeed.
fn run_kvclient(program: &Path, server: &Server, words: &[&str]) -> Ended {
    let mut command = Command::new(program);
    command.args(["-s", &server.address().to_string()]);
    run(command.args(["--timeout", &DEADLINE.as_secs().to_string()]).args(words)).succeeded()
}

fn add(program: &Path, cluster: &Cluster, name: &'static str, kind: &str) -> Application {
    let added = run_kvclient(program, &cluster.servers[0], &["app", "add", name, kind, "--json"]);
    let added: Value = serde_json::from_str(&added.stdout).unwrap();
    Application { name, password: added["password"].as_str().unwrap().to_owned(), job_count: 0 }
}

/// Asserts that each server has all applications with their jobs, and pushes one more job through
/// each server.
fn use_applications(cluster: &Cluster, applications: &mut [Application]) {
    for server in &cluster.servers {
        for Application { name, password, job_count } in applications.iter_mut() {
            let client = &mut Resp::connect(server.address());
            eventually("the password works", || {
                client.last_of(&format!("AUTH {password}")) == "+OK"
            });
            *job_count += 1;
            let reply = ask(client, "RPUSH jobs next");
            assert_eq!(String::from_utf8_lossy(&reply), format!(":{job_count}\r\n"), "{name}");
        }
    }
}

/// Swaps the second application and the third, with the `kvclient` at `program`.
fn swap(program: &Path, server: &Server, applications: &mut [Application]) {
    let [_, one, other, ..] = applications else { panic!("there are too few applications") };
    run_kvclient(program, server, &["app", "swap", one.name, other.name]);
    std::mem::swap(&mut one.job_count, &mut other.job_count);
}

/// At each server, runs a script that lists keys and writes, and then waits for the replicas.
fn list_and_wait(cluster: &Cluster) {
    for server in &cluster.servers {
        let client = &mut Resp::connect(server.address());
        for (id, expected) in [("first", ":0\r\n"), ("second", ":1\r\n")] {
            let reply = ask_words(client, &["EVAL", TAKE_LOCK, "0", id]);
            assert_eq!(String::from_utf8_lossy(&reply), expected, "{id}");
        }
        assert_eq!(ask(client, "DEL lock:first lock:second"), b":1\r\n");
        eventually("two replicas have the writes", || client.last_of("WAIT 2 100") == ":2");
    }
}

/// Uses the features whose messages differ at level 10, both through an upgraded server and through
/// the one that is upgraded last.
fn use_gated_features(cluster: &Cluster, old: &Path, applications: &mut [Application]) {
    for (program, index) in [(binary("kvclient"), 0), (&old.join("kvclient"), 2)] {
        swap(program, &cluster.servers[index], applications);
        use_applications(cluster, applications);
    }
    list_and_wait(cluster);
}

/// Makes both kinds of backups with today's `kvclient`, and restores them with the programs in `old`.
fn assert_old_programs_restore_backups(cluster: &Cluster, old: &Path, application: &Application) {
    let home = folder();
    for (how, name) in [("--to", "file"), ("--cluster", "copies")] {
        let path = home.path().join(name);
        let path = path.to_str().unwrap();
        kvclient_succeeds(&cluster.servers[0], &["backup", how, path]);
        let target = Launch::new(&["--sync=never"]).of_version(old).start();
        run_kvclient(&old.join("kvclient"), &target, &["restore", "--cluster", path]);
        let client = &mut log_in(target.address(), &application.password);
        assert_eq!(client.last_of("LLEN jobs"), format!(":{}", application.job_count));
    }
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_cluster_held_at_level_9_is_used_rolled_back_and_then_raised_to_level_10_r48() {
    let Some(old) = programs_of(LAST_RELEASE) else { return };
    let cluster = &mut released_group(&old);
    write_values(cluster);
    let kinds =
        [("mail", "--queue"), ("shop", "--store"), ("stock", "--store"), ("pages", "--cache")];
    let mut applications =
        Vec::from(kinds.map(|(name, kind)| add(&old.join("kvclient"), cluster, name, kind)));
    // Gives one list an extra job, so that a swap shows in the lengths.
    let shop = &mut log_in(cluster.servers[0].address(), &applications[1].password);
    assert_eq!(ask(shop, "RPUSH jobs first"), b":1\r\n");
    applications[1].job_count = 1;
    use_applications(cluster, &mut applications);

    let mut crowd = Crowd::new(DEADLINE);
    crowd.run(cluster, |cluster, progress| {
        for index in 0..3 {
            upgrade_some_held(cluster, [Process::Server(index)], HELD, progress);
            use_gated_features(cluster, &old, &mut applications);
        }
        upgrade_some_held(cluster, [0, 1, 2].map(Process::Node), HELD, progress);
        restart_servers(cluster);
        applications.push(add(binary("kvclient"), cluster, "later", "--queue"));
        kvclient_succeeds(&cluster.servers[0], &["app", "set", "shop", "--maxmemory=64MiB"]);
        use_gated_features(cluster, &old, &mut applications);
        assert_old_programs_restore_backups(cluster, &old, &applications[0]);
        assert_values_at_level(cluster, HELD);
        let settings = settings_at(&cluster.servers[0]);

        take_back(cluster, &old, progress);
        use_applications(cluster, &mut applications);
        assert_eq!(settings_at(&cluster.servers[0]), settings);
        assert_values_at_level(cluster, HELD);

        upgrade_held(cluster, HELD, progress);
        assert_eq!(cluster.status().level, Some(HELD));
        kvclient_succeeds(&cluster.servers[0], &["cluster", "raise-level"]);
        wait_for_format_level(cluster);
        progress.wait_for(20);
        swap(binary("kvclient"), &cluster.servers[0], &mut applications);
        use_applications(cluster, &mut applications);
        list_and_wait(cluster);
        assert_eq!(settings_at(&cluster.servers[0]), settings);
        assert_values_at_level(cluster, Level::OWN);
    });
    crowd.assert_all_done();
    crowd.judge(cluster);
    assert_equal(cluster);
}
