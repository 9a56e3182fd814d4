//! Tests large pinned databases, and large requests in them (R108 to R110).

use std::collections::BTreeSet;

use harness::resp::Resp;
use harness::{Cluster, Launch, Setup, eventually, kvclient};

use super::{client_of, pinned, sum_of};

/// Enough keys to fill several parts of a key table, and more than a flush deletes one by one.
const KEY_COUNT: usize = 60_000;

fn fill(client: &mut Resp) {
    for first in (0..KEY_COUNT).step_by(1000) {
        let strings: String = (first..first + 1000).map(|it| format!(" key{it} v")).collect();
        assert_eq!(client.last_of(&format!("MSET{strings}")), "+OK");
    }
}

/// Runs one step of a scan, and returns the next cursor and the keys. `$` in the request stands for
/// the cursor.
fn step(client: &mut Resp, request: &str, cursor: &str) -> Option<(String, Vec<String>)> {
    let page = client.last_of(&request.replace('$', cursor));
    let mut words = page.split(' ').map(str::to_owned);
    let next = words.next().filter(|next| next.parse::<u64>().is_ok())?;
    Some((next, words.collect()))
}

fn await_equal_copies(cluster: &Cluster) {
    eventually("all copies are equal", || {
        kvclient(&cluster.servers[0], &["cluster", "verify"]).code() == 0
    });
}

#[test]
fn a_scan_returns_count_keys_and_each_once_through_writes_and_a_failover_r108() {
    let mut cluster = Setup::of(3).with_servers(&["--sync=never"]).with_ecs(&["--pin=0"]).start();
    let primary = cluster.primary("any");
    let client = &mut client_of(&cluster.servers[(primary + 1) % 3], 0);
    fill(client);
    assert_eq!(step(client, "SCAN $", "0").unwrap().1.len(), 250);

    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    for turn in 0.. {
        if turn == 20 {
            cluster.servers[primary].kill();
        }
        // A scan accepts the same cursors inside and outside a transaction.
        let request = ["SCAN $ COUNT 500", "MULTI,SCAN $ COUNT 500,EXEC"][turn % 2];
        let mut page = None;
        eventually("the step is answered", || {
            page = step(client, request, &cursor);
            page.is_some()
        });
        let keys;
        (cursor, keys) = page.unwrap();
        assert!(keys.len() <= 501, "{} keys", keys.len());
        found.extend(keys.into_iter().filter(|key| key.starts_with("key")));
        if cursor == "0" {
            break;
        }
        // Add keys during the scan, so that the table's parts split.
        let strings: String = (0..200).map(|it| format!(" new{turn}-{it} v")).collect();
        eventually("it is written", || client.last_of(&format!("MSET{strings}")) == "+OK");
    }
    assert_eq!((found.len(), BTreeSet::from_iter(&found).len()), (KEY_COUNT, KEY_COUNT));

    for request in ["RANDOMKEY", "MULTI,RANDOMKEY,EXEC"] {
        let drawn: BTreeSet<String> = (0..20).map(|_| client.last_of(request)).collect();
        assert!(drawn.len() >= 18, "{request}: {drawn:?}");
    }
}

#[test]
fn a_large_slot_is_copied_compared_and_flushed_and_its_key_count_is_right_at_once_r108() {
    let mut cluster = Setup::of(2).with_servers(&["--sync=never"]).with_ecs(&["--pin=0"]).start();
    let client = &mut client_of(&cluster.servers[0], 0);
    fill(client);
    cluster.start_server(Launch::new(&[]));
    cluster.wait_until_settled();
    await_equal_copies(&cluster);
    assert_eq!(sum_of(&cluster, "keys"), 3 * KEY_COUNT as u64);

    assert_eq!(client.last_of("FLUSHDB"), "+OK");
    assert_eq!(client.last_of("EXISTS key1 key59999"), ":0");
    assert_eq!(client.last_of("SET key1 again NX"), "+OK");
    assert_eq!(client.number("DBSIZE"), Some(1));
    await_equal_copies(&cluster);
    eventually("the memory of the keys is free", || {
        sum_of(&cluster, "key_memory_bytes") < 3 * KEY_COUNT as u64
    });
}

#[test]
fn a_request_may_change_as_much_in_a_pinned_database_as_in_a_spread_one_r110() {
    let cluster = pinned(4, "1");
    let [large, largest] = [vec![b'l'; 1 << 20], vec![b'L'; 16 << 20]];
    for (server, database) in cluster.servers.iter().zip([1, 2, 1]) {
        let client = &mut client_of(server, database);
        let keys: Vec<String> = (0..20).map(|it| format!("key{it}")).collect();
        let pairs = keys.iter().flat_map(|key| [key.as_bytes(), &large]);
        let mset: Vec<&[u8]> = [&b"MSET"[..]].into_iter().chain(pairs).collect();
        assert_eq!(client.ask(&mset), b"+OK\r\n");
        assert_eq!(client.number("STRLEN key19"), Some(1 << 20));

        assert_eq!(client.ask(&[&b"SET"[..], b"first", &largest]), b"+OK\r\n");
        assert_eq!(client.last_of("RENAME first second"), "+OK");
        assert_eq!(client.last_of("COPY second third REPLACE"), ":1");
        assert_eq!(client.last_of("EXISTS first second third"), ":2");
        assert!(client.ask(&["GET", "third"]).ends_with(&[&largest[..], b"\r\n"].concat()));
    }
    eventually("all votes are resolved", || sum_of(&cluster, "votes_open") == 0);
    await_equal_copies(&cluster);
}
