//! Tests opening what release 6522e09 added to folders and backups: hashes with expiring fields,
//! the keyspace notification setting, and the file of `backup --to`.

use std::path::PathBuf;
use std::time::Duration;

use harness::binaries::top;
use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Cluster, Launch, Server, eventually, kvclient};

use super::types::{ask, assert_all_types};
use super::{RELEASED, cluster_on, copy_of, wait_for_format_level};

/// The fields that expire, with the expiry times that `make.sh` gave them, in milliseconds
/// since 1970.
const DEADLINES: [(&str, &str, u64); 3] = [
    ("fields:small", "token", 5_000_000_000_004),
    ("fields:paged", "field7", 5_000_000_000_005),
    ("fields:paged", "field77", 5_000_000_000_006),
];

/// Returns the folders of the releases that have expiring fields.
fn releases() -> impl Iterator<Item = PathBuf> {
    RELEASED[3..].iter().map(|commit| top().join("tests/released").join(commit))
}

fn text(client: &mut Resp, request: &str) -> String {
    String::from_utf8(ask(client, request)).unwrap()
}

/// Asserts that the fields have their expiry times, within `drift_max`, and that the fields that
/// have expired since the release wrote them are gone.
fn assert_expiring_fields(server: &Server, drift_max: Duration) {
    let client = &mut Resp::connect(server.address());
    for (key, field, expected_ms) in DEADLINES {
        let reply = text(client, &format!("HPEXPIRETIME {key} FIELDS 1 {field}"));
        let found_ms = reply.strip_prefix("*1\r\n:").and_then(|ms| ms.trim().parse::<u64>().ok());
        let drift = found_ms.map(|ms| Duration::from_millis(ms.abs_diff(expected_ms)));
        assert!(drift.is_some_and(|drift| drift <= drift_max), "{key} {field}: {reply}");
    }
    for (request, expected) in [
        ("HMGET fields:small name token due", "*3\r\n$3\r\nAda\r\n$6\r\nsecret\r\n$-1\r\n"),
        ("HTTL fields:small FIELDS 2 name due", "*2\r\n:-1\r\n:-2\r\n"),
        ("HLEN fields:paged", ":98\r\n"),
        ("EXISTS fields:due", ":0\r\n"),
        ("HPERSIST fields:paged FIELDS 2 field7 field8", "*2\r\n:1\r\n:-1\r\n"),
    ] {
        assert_eq!(text(client, request), expected, "{request}");
    }
}

/// Asserts that the stored notification setting is in effect: a subscriber gets the event of an
/// expiring field.
pub(super) fn assert_notifies(server: &Server) {
    let client = &mut Resp::connect(server.address());
    assert!(client.last_of("CONFIG GET notify-keyspace-events").ends_with(" hE"));
    // A hand-over or a restart may disconnect the subscriber (R70).
    eventually("the subscriber hears the event", || {
        let mut subscriber = Resp::connect(server.address());
        subscriber.last_of("SUBSCRIBE __keyevent@0__:hexpired");
        ask(client, "HSET notified kept 1 brief 1");
        assert_eq!(text(client, "HPEXPIRE notified 200 FIELDS 1 brief"), "*1\r\n:1\r\n");
        let mut messages = std::iter::from_fn(|| subscriber.try_reply().ok());
        messages.any(|message| message.ends_with(b"\r\nnotified\r\n"))
    });
}

#[test]
fn released_folders_open_with_expiring_fields_and_their_notifications() {
    let assert_both = |server: &Server| {
        assert_expiring_fields(server, Duration::ZERO);
        assert_notifies(server);
    };
    for release in releases() {
        for end in ["stopped", "killed"] {
            let copy = copy_of(&release.join(end));
            assert_both(&Launch::new(&[]).on(&copy.path().join("alone/server")).start());
            assert_both(&cluster_on(&copy.path().join("cluster")).servers[0]);
        }
    }
}

#[test]
fn a_released_backup_file_verifies_and_restores_all_types_and_expiring_fields() {
    for release in releases() {
        let file = release.join("all.backup");
        let file = file.to_str().unwrap();
        let cluster = Cluster::steady(2);
        wait_for_format_level(&cluster);
        kvclient(&cluster.servers[0], &["verify", file]).succeeded();
        kvclient(&cluster.servers[0], &["restore", "--cluster", file]).succeeded();
        assert_expiring_fields(&cluster.servers[1], DEADLINE);
        assert_all_types(&release, "stopped/cluster", &cluster.servers[1], DEADLINE);
    }
}
