//! Tests that flushes and exports which begin right after a server's death miss no acknowledged key
//! (R77).
//!
//! At that time, the dead primary's last writes are still pending at its replicas.

use std::collections::BTreeSet;

use harness::resp::Resp;
use harness::{Cluster, Setup, eventually, eventually_some, kvclient};

const KEY_COUNT: usize = 2000;

/// Stores keys in a database with `command`, and kills a server as soon as all are acknowledged.
/// Returns the cluster, and a connection to that database.
fn store_and_kill(database: u8, command: &str) -> (Cluster, Resp) {
    let mut cluster = Setup::of(3).with_many_slots().start();
    let mut client = Resp::connect(cluster.servers[1].address());
    assert_eq!(client.last_of(&format!("SELECT {database}")), "+OK");
    let writes: Vec<_> = (0..KEY_COUNT).map(|number| format!("{command} k{number} v")).collect();
    // Retry until no copy is missing. On a busy machine a slot may lose its replicas, and then no
    // server could take it over.
    eventually("all keys have all copies", || {
        client.send_together(&writes);
        let refused_count = writes.iter().filter(|_| client.gist().starts_with('-')).count();
        refused_count == 0 && cluster.status().slots.short_of_copies == 0
    });
    cluster.servers[0].kill();
    (cluster, client)
}

#[test]
fn a_flush_in_a_failover_leaves_no_acknowledged_key_r77() {
    for (database, flush) in [(0, "FLUSHALL"), (1, "FLUSHDB")] {
        let (_cluster, mut client) = store_and_kill(database, "SET");
        eventually(flush, || client.last_of(flush) == "+OK");
        // Read each key by name, so that the check does not depend on a listing.
        let reads: Vec<_> = (0..KEY_COUNT).map(|number| format!("EXISTS k{number}")).collect();
        eventually("all keys are read", || {
            client.send_together(&reads);
            let replies: BTreeSet<_> = reads.iter().map(|_| client.gist()).collect();
            assert!(!replies.contains(":1"), "{flush} has left a key");
            replies.iter().all(|reply| reply == ":0")
        });
    }
}

#[test]
fn an_export_in_a_failover_has_every_acknowledged_key_r77() {
    // Without a snapshot, an export lists the strings of database 0 in the line protocol, and all
    // other keys in Redis's protocol. Test both.
    let live = &["--without", "snapshot"][..];
    for (database, command, options) in [(0, "SET", live), (1, "SADD", live), (1, "SADD", &[])] {
        let (cluster, _) = store_and_kill(database, command);
        let export = eventually_some("an export succeeds", || {
            let words = [&["export", "-", "--format", "jsonl"], options].concat();
            let ended = kvclient(&cluster.servers[2], &words);
            ended.status.success().then_some(ended.stdout)
        });
        let key_of =
            |line| serde_json::from_str::<serde_json::Value>(line).unwrap()["key"].to_string();
        let keys: BTreeSet<_> = export.lines().map(key_of).collect();
        assert_eq!(keys.len(), KEY_COUNT, "{command}");
    }
}
