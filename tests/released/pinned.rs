//! Tests opening what release 965368d5 added to folders and backups: pinned databases, and a
//! database's own channels.
//!
//! The release's file `redis-reads` also reads the keys of the pinned databases, so the module
//! `types` checks their whole contents.

use std::path::PathBuf;

use harness::binaries::top;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::wait::DEADLINE;
use harness::{Cluster, Launch, Server, Setup, eventually, kvclient};

use super::types::{ask, assert_all_types};
use super::{RELEASED, cluster_on, copy_of, wait_for_format_level};

/// The databases that `make.sh` pins. The first has its own channels.
const PINNED: [u8; 2] = [3, 4];

/// Requests in database 3 that depend on what `make.sh` has stored, with their replies.
const REQUESTS: [(&str, &str); 6] = [
    ("INCR counter", ":8\r\n"),
    ("MSETNX {a}tagged 0 new 0", ":0\r\n"),
    ("APPEND long:string !", ":16509\r\n"),
    ("RPUSH paged:list new", ":101\r\n"),
    ("XACK jobs workers 1-1", ":1\r\n"),
    ("DEL paged:list paged:hash paged:set paged:zset gone", ":4\r\n"),
];

/// Returns the folders of the releases that have pinned databases.
fn releases() -> impl Iterator<Item = PathBuf> {
    RELEASED[5..].iter().map(|commit| top().join("tests/released").join(commit))
}

/// Returns the shared databases that are pinned.
pub(super) fn pinned_databases(cluster: &Cluster) -> Vec<u8> {
    let all = cluster.status().pinned.into_iter().map(|pinned| pinned.database);
    all.filter(|database| *database < 16).collect()
}

fn assert_keys_can_be_changed(server: &Server) {
    let client = &mut Resp::connect(server.address());
    ask(client, "SELECT 3");
    for (request, expected) in REQUESTS {
        assert_eq!(String::from_utf8_lossy(&ask(client, request)), expected, "{request}");
    }
}

/// Asserts that a subscriber in database 3 receives the messages of that database, and no others.
pub(super) fn assert_own_channels(server: &Server) {
    let publisher = &mut Resp::connect(server.address());
    eventually("the setting is in force", || {
        publisher.last_of("CONFIG GET own-channels-databases") == "own-channels-databases 3"
    });
    // Retried, because a server that has missed messages during a restart disconnects its
    // subscribers (R56).
    eventually("the subscriber hears a message", || {
        let mut subscriber = Resp::connect(server.address());
        subscriber.last_of("SELECT 3,SUBSCRIBE news");
        publisher.last_of("SELECT 0,PUBLISH news other,SELECT 3,PUBLISH news own");
        let Ok(message) = subscriber.try_reply() else { return false };
        assert!(message.ends_with(b"\r\nown\r\n"), "{}", message.escape_ascii());
        true
    });
}

#[test]
fn released_folders_open_with_their_pinned_databases_and_own_channels() {
    for release in releases() {
        for end in ["stopped", "killed"] {
            let copy = copy_of(&release.join(end));
            assert_own_channels(&Launch::new(&[]).on(&copy.path().join("alone/server")).start());

            let cluster = cluster_on(&copy.path().join("cluster"));
            let server = &cluster.servers[0];
            assert_eq!(pinned_databases(&cluster), PINNED);
            assert_keys_can_be_changed(server);
            assert_own_channels(server);
            let refused = kvclient(server, &["cluster", "unpin", "3"]);
            assert_eq!((refused.code(), pinned_databases(&cluster)), (1, PINNED.into()));
        }
    }
}

/// The module `fields` restores the same file into spread databases.
#[test]
fn a_released_backup_file_restores_pinned_keys_into_pinned_databases() {
    for release in releases() {
        let file = release.join("all.backup");
        let cluster = Setup::steady(2).with_ecs(&["--pin=3,4"]).start();
        wait_for_format_level(&cluster);
        kvclient_succeeds(&cluster.servers[0], &["restore", "--cluster", file.to_str().unwrap()]);
        assert_all_types(&release, "stopped/cluster", &cluster.servers[1], DEADLINE);
        assert_keys_can_be_changed(&cluster.servers[1]);
        assert_eq!(pinned_databases(&cluster), PINNED);
    }
}
