//! A cluster of ac3a1e01 with applications is upgraded while it serves, held at level 8, taken back,
//! and raised.
//!
//! While the level is held, the cluster goes through what leaves marks at level 9: servers stop and
//! return, applications change, and backups are made. The old programs must still read every folder,
//! every message and every backup.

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
use super::types::ask;
use super::upgrades::{
    Process, programs_of, released_group, restart_servers, take_back, upgrade_held,
    upgrade_some_held,
};
use super::{LAST_RELEASE, wait_for_format_level};

const HELD: Level = Level::VERDICTS;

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

/// Asserts that each server has all applications with their jobs, and pushes one more there.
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
fn a_cluster_that_is_held_at_level_8_is_used_taken_back_and_then_raised_to_level_9_r48() {
    let Some(old) = programs_of(LAST_RELEASE) else { return };
    let cluster = &mut released_group(&old);
    write_values(cluster);
    let kinds = [("mail", "--queue"), ("shop", "--store"), ("pages", "--cache")];
    let mut applications =
        Vec::from(kinds.map(|(name, kind)| add(&old.join("kvclient"), cluster, name, kind)));
    use_applications(cluster, &mut applications);

    let mut crowd = Crowd::new(DEADLINE);
    crowd.run(cluster, |cluster, progress| {
        upgrade_some_held(cluster, [0, 1, 2].map(Process::Server), HELD, progress);
        use_applications(cluster, &mut applications);
        upgrade_some_held(cluster, [0, 1, 2].map(Process::Node), HELD, progress);
        restart_servers(cluster);
        applications.push(add(binary("kvclient"), cluster, "later", "--queue"));
        kvclient_succeeds(&cluster.servers[0], &["app", "set", "shop", "--maxmemory=64MiB"]);
        use_applications(cluster, &mut applications);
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
        use_applications(cluster, &mut applications);
        assert_eq!(settings_at(&cluster.servers[0]), settings);
        assert_values_at_level(cluster, Level::SAFE_DEFAULTS);
    });
    crowd.assert_all_done();
    crowd.judge(cluster);
    assert_equal(cluster);
}
