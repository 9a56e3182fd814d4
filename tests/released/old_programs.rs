//! Tests today's programs next to running older ones below format level 9 (R155). Today's programs
//! must exit and explain how to upgrade, while the older ones keep running.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Cluster, Launch, Server, Setup, assert_serves_while};

use super::types::ask;
use super::upgrades::{programs_of, wait_until_healthy};
use super::{LAST_RELEASE, RELEASED};

/// A small reserve, because the test reads whole folders.
const RESERVE: &str = "--reserve-bytes=1MiB";

/// Returns the bytes of all files below `folder`.
fn contents(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            files.append(&mut contents(&path));
        } else {
            files.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    files
}

/// Starts today's program on the folder of a stopped process, and asserts that it refuses to run.
fn assert_refuses(launch: Launch, ended: &Server) {
    let mut refused = launch.on(ended.dir()).start_refused();
    let status = refused.ended();
    let log = refused.log();
    assert_eq!(status.code(), Some(1), "{log}");
    for text in [
        "runs an older program",
        "upgrade the cluster to 0.1.16 and run `kvclient cluster raise-level`",
        "stop all its servers and nodes and then start the new programs",
    ] {
        assert!(log.contains(text), "{log}");
    }
}

/// Asserts that upgrading a stopped server is refused, and then restarts its old program.
fn assert_server_refuses(cluster: &mut Cluster, index: usize) {
    let server = &cluster.servers[index];
    let before = contents(server.dir());
    assert_refuses(cluster.launch(), server);
    assert!(contents(server.dir()) == before, "the folder has changed");
    cluster.servers[index].start_again();
    wait_until_healthy(cluster);
}

/// Asserts that upgrading an ECS node is refused, and then restarts its old program.
fn assert_node_refuses(cluster: &mut Cluster, index: usize) {
    let launch = Launch::new(&[]).of("ecs").at(cluster.node(index).given_address());
    assert_eq!(cluster.node_mut(index).terminate().code(), Some(0));
    assert_refuses(launch, cluster.node(index));
    cluster.node_mut(index).start_again();
    cluster.wait_for_group(cluster.nodes().count(), 0);
    wait_until_healthy(cluster);
}

fn assert_no_process_is_upgraded(old: &Path, ecs_flags: &[&str]) {
    // A single ECS node only gets to talk to old servers. One of three nodes talks to old nodes
    // first.
    for node_count in [1, 3] {
        let setup = Setup::of(3).of_version(old).with_servers(&[RESERVE]);
        let cluster = &mut setup.with_ecs(ecs_flags).with_nodes(node_count).start();
        let level = cluster.status().level;
        ask(&mut Resp::connect(cluster.servers[0].address()), "RPUSH jobs first");
        assert_serves_while(cluster, DEADLINE, |cluster, progress| {
            progress.wait_for(20);
            assert_eq!(cluster.servers[0].terminate().code(), Some(0));
            assert_server_refuses(cluster, 0);
            cluster.servers[1].kill();
            assert_server_refuses(cluster, 1);
            assert_node_refuses(cluster, node_count - 1);
            progress.wait_for(20);

            assert_eq!(cluster.status().level, level);
            let client = &mut Resp::connect(cluster.servers[0].address());
            assert_eq!(ask(client, "RPUSH jobs second"), b":2\r\n");
        });
    }
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_server_and_a_node_exit_beside_running_programs_of_an_older_release_r155() {
    let Some(old) = programs_of(RELEASED[6]) else { return };
    assert_no_process_is_upgraded(&old, &[]);
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_server_and_a_node_exit_beside_the_last_release_while_it_is_held_at_level_8_r155() {
    let Some(old) = programs_of(LAST_RELEASE) else { return };
    assert_no_process_is_upgraded(&old, &["--max-format-level=8"]);
}
