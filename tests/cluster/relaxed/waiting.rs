//! Tests which requests are answered before a sync, and which wait for one.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::Instant;

use harness::{eventually, figure};
use hashring::Token;

use super::{CACHE, Site, assert_waits};

#[test]
fn a_relaxed_write_is_answered_and_read_at_every_server_while_no_sync_ends_r140_r141() {
    let site = Site::start();
    let mut clients: Vec<_> = (0..3).map(|server| site.client(server, CACHE)).collect();
    for writer in 0..3 {
        let writes = [format!("SET key {writer}"), format!("HSET hash field {writer}")];
        site.answer_without_syncs(&mut clients[writer], &writes);
        for reader in &mut clients {
            assert_eq!(reader.last_of("GET key"), writer.to_string());
            assert_eq!(reader.last_of("HGET hash field"), writer.to_string());
            assert_eq!(reader.last_of("MGET key absent"), format!("{writer} $-1"));
        }
        site.hold_syncs(false);
        assert_eq!(clients[writer].last_of("WAITAOF 1 2 0"), ":1 :2");
    }
}

#[test]
fn a_thousand_relaxed_writes_share_one_sync_in_25_ms_r170() {
    let site = Site::start();
    let client = &mut site.client(0, CACHE);
    let sync_counts = || -> Vec<u64> {
        site.cluster.servers.iter().map(|server| figure(&server.ask("info"), "syncs")).collect()
    };
    let counts_before = sync_counts();
    let begun_at = Instant::now();
    for number in 0..1000 {
        assert_eq!(client.last_of(&format!("SETEX {{tag}}{number} 100 value")), "+OK");
    }
    let counts_after = sync_counts();
    // Allow some extra syncs, for messages that arrive in two pieces and for the upkeep of files.
    let count_max = u64::try_from(begun_at.elapsed().as_millis() / 25).unwrap() + 50;
    for (before, after) in counts_before.into_iter().zip(counts_after) {
        assert!(after - before <= count_max, "{} syncs, and not {count_max}", after - before);
    }
}

#[test]
fn a_group_of_relaxed_pushes_is_answered_while_no_sync_ends_r138() {
    let site = Site::start();
    // Repeated edits of one string make a pipeline execute as a group (R68).
    let pipeline = ["LPUSH {tag}list a", "APPEND {tag}text b"].repeat(4);
    let pushes: Vec<_> = pipeline.into_iter().map(str::to_owned).collect();
    for (index, server) in site.cluster.servers.iter().enumerate() {
        let client = &mut site.client(index, CACHE);
        site.answer_without_syncs(client, &pushes);
        assert!(figure(&server.ask("info"), "groups") > 0);
        site.hold_syncs(false);
        client.words("WAITAOF 1 2 0");
    }
}

#[test]
fn a_count_and_waitaof_wait_for_the_syncs_of_answered_writes_r141_r145() {
    let site = Site::start();
    let writer = &mut site.client(0, CACHE);
    let counter = &mut site.client(1, CACHE);
    site.answer_without_syncs(writer, &["SET key value".to_owned()]);
    assert_eq!(writer.last_of("WAITAOF 1 2 50"), ":0 :0");
    assert_eq!(writer.last_of("WAIT 2 0"), ":2");
    assert_eq!(counter.last_of("WAITAOF 1 2 4000"), ":1 :2", "this connection has not written");
    assert_waits(counter, "DBSIZE");
    assert_waits(writer, "WAITAOF 1 2 0");
    site.hold_syncs(false);
    assert_eq!(counter.gist(), ":1");
    assert_eq!(writer.gist(), ":1 :2");
}

#[test]
fn a_request_that_touches_another_database_or_several_slots_waits_for_its_syncs_r138() {
    let site = Site::start();
    let script = "EVAL redis.call('select',1);return(redis.call('set',KEYS[1],'v')) 1 key";
    let [one, other, _] = &site.cluster.keys()[..] else { panic!("three servers") };
    for (database, request, reply) in [
        (0, "SET key value", "+OK"),
        (CACHE, "MOVE key 2", ":1"),
        (CACHE, script, "+OK"),
        (CACHE, &format!("MSET {one} 1 {other} 2"), "+OK"),
        (CACHE, "FLUSHDB", "+OK"),
    ] {
        let client = &mut site.client(0, database);
        assert_eq!(client.last_of("SET key value,WAITAOF 1 2 0"), ":1 :2");
        site.hold_syncs(true);
        assert_waits(client, request);
        site.hold_syncs(false);
        assert_eq!(client.gist(), reply, "{request}");
    }
}

#[test]
fn early_replies_stop_on_a_hanging_disk_r143() {
    for held in 0..3 {
        let site = Site::start();
        let client = &mut site.client(0, CACHE);
        site.answer_without_syncs(client, &["SET key first".to_owned()]);
        let is_held = |index| index == held;
        site.shims.iter().enumerate().for_each(|(index, it)| it.hold_syncs(is_held(index)));
        // This wait is longer than a disk may be late, so early replies stop.
        assert_eq!(client.last_of("WAITAOF 1 2 300"), ":0 :0");
        assert_waits(client, "SET key second");
        site.hold_syncs(false);
        assert_eq!(client.gist(), "+OK");
    }
}

#[test]
fn relaxed_writes_do_not_queue_behind_the_syncs_of_a_busy_synced_writer_r144() {
    let site = Site::start();
    // Choose a key with the same primary as `queue`, in a different slot.
    let slot_of = |key: &str| Token::of_key(key.as_bytes()).0 >> 124;
    let is_beside = |key: &String| {
        site.cluster.primary(key) == site.cluster.primary("queue")
            && slot_of(key) != slot_of("queue")
    };
    let key = (0..1000).map(|number| format!("page{number}")).find(is_beside).unwrap();
    site.delay_syncs(50);
    for server in 0..3 {
        let synced_count = AtomicU64::new(0);
        let is_done = AtomicBool::new(false);
        thread::scope(|scope| {
            // A server forwards each class of requests (lane) over two links, so two connections
            // use both.
            for _ in 0..2 {
                scope.spawn(|| {
                    let client = &mut site.client(server, 0);
                    while !is_done.load(Relaxed) {
                        assert_eq!(client.last_of("SET queue job"), "+OK");
                        synced_count.fetch_add(1, Relaxed);
                    }
                });
            }
            eventually("the synced writers write", || synced_count.load(Relaxed) > 1);
            let client = &mut site.client(server, CACHE);
            // If each of these writes waited for a sync, they would take as long as 20 rounds of
            // the synced writers.
            let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                eventually("20 relaxed writes end within 5 rounds of the synced ones", || {
                    let before = synced_count.load(Relaxed);
                    (0..20)
                        .for_each(|_| assert_eq!(client.last_of(&format!("SET {key} v")), "+OK"));
                    synced_count.load(Relaxed) - before <= 2 * 5
                });
            }));
            is_done.store(true, Relaxed);
            outcome.unwrap();
        });
    }
}
