//! Tests released folders, backups and exports with all Redis types, and a released ECS of three
//! nodes.
//!
//! A release's file `redis-reads` has requests that read every key in full. Each folder's
//! `redis-replies` has the bytes that the old servers replied. Today's servers must reply the same,
//! and accept further writes.

use super::{RELEASED, assert_replies, copy_of};
use cluster::Level;
use cluster::coordinator::Status;
use harness::binaries::top;
use harness::resp::{Resp, scored};
use harness::tool::kvclient_succeeds;
use harness::wait::DEADLINE;
use harness::{Cluster, Launch, Server, eventually, eventually_some, kvclient};
use std::fs;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Writes that depend on what `make.sh` has stored, with their replies.
const WRITES: [(&str, &str); 8] = [
    ("INCR counter", ":42\r\n"),
    ("RPUSH paged:list new", ":100\r\n"),
    ("HSET paged:hash field50 changed new 1", ":1\r\n"),
    ("SADD paged:set new", ":1\r\n"),
    ("ZREMRANGEBYSCORE paged:zset 10 60", ":50\r\n"),
    ("XACK paged:stream workers 1-1 2-1 3-1", ":2\r\n"),
    ("XADD paged:stream 100-* job new", "$5\r\n100-2\r\n"),
    ("DEL paged:list paged:hash paged:set paged:zset paged:stream", ":5\r\n"),
];

/// Returns the folders of the releases that have collections.
fn releases() -> impl Iterator<Item = PathBuf> {
    RELEASED[2..].iter().map(|commit| top().join("tests/released").join(commit))
}

/// Sends a request, and retries it on `TRYAGAIN`, because servers may still be waiting for their
/// leases.
pub(super) fn ask(client: &mut Resp, request: &str) -> Vec<u8> {
    ask_words(client, &request.split(' ').collect::<Vec<_>>())
}

/// Like `ask`, for words that may contain spaces.
pub(super) fn ask_words(client: &mut Resp, words: &[&str]) -> Vec<u8> {
    eventually_some(&words.join(" "), || {
        let reply = client.ask(words);
        (!reply.starts_with(b"-TRYAGAIN")).then_some(reply)
    })
}

/// Returns the time since 1970 in `reply`, if `request` asks for an expiry and the key has one.
pub(super) fn expiry(request: &str, reply: &[u8]) -> Option<Duration> {
    if !request.starts_with("PEXPIRETIME ") {
        return None;
    }
    let ms = str::from_utf8(reply).ok()?.strip_prefix(':')?.strip_suffix("\r\n")?;
    ms.parse().ok().map(Duration::from_millis)
}

/// Asserts that `server` answers as the old servers of the release's folder `kind` did, and that
/// the keys can be changed. Keys may expire up to `drift_max` earlier or later.
pub(super) fn assert_all_types(release: &Path, kind: &str, server: &Server, drift_max: Duration) {
    let reads = fs::read_to_string(release.join("redis-reads")).unwrap();
    let replies = fs::read(release.join(kind).join("redis-replies")).unwrap();
    let mut replies = replies.as_slice();
    let mut client = Resp::connect(server.address());
    for request in reads.lines() {
        let reply = ask(&mut client, request);
        let (old, rest) = replies.split_at(resp::read_reply(replies).unwrap().unwrap().1);
        replies = rest;
        if request.ends_with("WITHSCORES") {
            let [new, old] = [&reply[..], old].map(|it| scored(&String::from_utf8_lossy(it)));
            assert_eq!(new, old, "{kind}: {request}");
            continue;
        }
        if let Some((new, old)) = expiry(request, &reply).zip(expiry(request, old)) {
            assert!(new.abs_diff(old) <= drift_max, "{kind}: {request}: {new:?}, not {old:?}");
            continue;
        }
        assert_eq!(
            reply.escape_ascii().to_string(),
            old.escape_ascii().to_string(),
            "{kind}: {request}"
        );
    }
    assert!(replies.is_empty(), "{kind}: {}", replies.escape_ascii());
    let mut client = Resp::connect(server.address());
    for (request, expected) in WRITES {
        assert_eq!(
            String::from_utf8_lossy(&ask(&mut client, request)),
            expected,
            "{kind}: {request}"
        );
    }
}

#[test]
fn released_folders_open_with_all_types_databases_and_expiries() {
    for release in releases() {
        for kind in ["stopped/alone", "killed/alone"] {
            let copy = copy_of(&release.join(kind));
            let server = Launch::new(&[]).on(&copy.path().join("server")).start();
            assert_all_types(&release, kind, &server, Duration::ZERO);
        }
        for kind in ["stopped/cluster", "killed/cluster"] {
            let copy = copy_of(&release.join(kind));
            let cluster = super::cluster_on(copy.path());
            assert_all_types(&release, kind, &cluster.servers[0], Duration::ZERO);
        }
    }
}

#[test]
fn a_released_backup_and_a_released_export_restore_all_types() {
    for release in releases() {
        let backup = copy_of(&release.join("backup"));
        let cluster = Cluster::steady(2);
        super::wait_for_format_level(&cluster);
        let restore = ["restore", "--cluster", backup.path().to_str().unwrap()];
        kvclient_succeeds(&cluster.servers[0], &restore);
        // Some drift is allowed. A restore and an import send the remaining TTL, which counts from
        // its arrival.
        assert_all_types(&release, "stopped/cluster", &cluster.servers[1], DEADLINE);

        let server = Server::start(&[]);
        kvclient_succeeds(&server, &["import", release.join("export.jsonl").to_str().unwrap()]);
        assert_all_types(&release, "stopped/cluster", &server, DEADLINE);
    }
}

#[test]
fn a_released_ecs_of_three_opens_and_decides_without_its_first_node() {
    for release in releases() {
        let folder = release.join("killed/group");
        let copy = copy_of(&folder);
        // Nodes look for each other at the addresses stored in their folders. Binding the port
        // after the first one serves as a lock, which keeps other runs of this test off those
        // addresses.
        let list = fs::read_to_string(folder.join("nodes")).unwrap();
        let addresses: Vec<SocketAddr> =
            list.trim().split(',').map(|it| it.parse().unwrap()).collect();
        let lock = (addresses[0].ip(), addresses[0].port() + 1);
        let _lock = eventually_some("the addresses are free", || TcpListener::bind(lock).ok());
        let mut nodes = [1, 2, 3].map(|n| {
            let launch = Launch::new(&["--moved"]).of("ecs").at(addresses[n - 1]);
            launch.on(&copy.path().join(format!("ecs{n}"))).start()
        });
        let mut servers = [1, 2, 3].map(|n| {
            let launch = Launch::new(&["--stay", "--bootstrap", list.trim()]);
            launch.on(&copy.path().join(format!("server{n}"))).start()
        });
        kvclient(&servers[0], &["cluster", "health", "--settled", "--wait", "50"]).succeeded();
        assert_replies(&folder, servers.iter());
        wait_for_status(&servers[0], "three nodes vote at today's level", |status| {
            status.level == Some(Level::OWN) && status.group.is_some_and(|it| it.spare_count == 1)
        });

        nodes[0].kill();
        servers[2].kill();
        wait_for_status(&servers[0], "the other nodes remove the server", |status| {
            status.slots.short_of_copies == usize::from(status.slot_count)
        });
        assert_all_types(&release, "killed/group", &servers[0], Duration::ZERO);
    }
}

fn wait_for_status(server: &Server, what: &str, is_it: impl Fn(Status) -> bool) {
    eventually(what, || {
        let status = kvclient(server, &["cluster", "status", "--json"]);
        serde_json::from_str(&status.stdout).is_ok_and(&is_it)
    });
}
