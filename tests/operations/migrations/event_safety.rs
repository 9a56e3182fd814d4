//! Tests what a migration by keyspace events must never do: expose half a key, empty its target, or
//! finish while the two sides differ (R86, R111).

use super::events::{HOSTED, Migration};
use super::{Redis, ask, standalone};
use harness::resp::Resp;
use harness::{Server, eventually, folder};
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

fn hosted() -> Option<Redis> {
    Redis::start(&format!("{HOSTED} --notify-keyspace-events EA"))
}

/// Appends `count` jobs of 200 bytes to a list, atomically.
fn push_jobs(redis: &mut Redis, count: usize) {
    let script =
        format!("for n = 1, {count} do redis.call('RPUSH', 'jobs', n .. ('v'):rep(200)) end");
    assert_eq!(redis.connection.ask(&["EVAL", &script, "0"]), b"$-1\r\n");
}

#[test]
pub(super) fn a_large_key_appears_whole_and_a_killed_follower_leaves_no_part_of_it_r111() {
    const JOB_COUNT: i64 = 60_000;
    let Some(mut redis) = hosted() else { return };
    let server = standalone();
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    let follower = way.follow();
    let target = &mut Resp::connect(server.address());
    push_jobs(&mut redis, 60_000);
    loop {
        // Poll without sleeping, so that no intermediate state is missed.
        match target.number("LLEN jobs") {
            Some(0) => thread::yield_now(),
            len => break assert_eq!(len, Some(JOB_COUNT), "a part of the key is seen"),
        }
    }

    drop(follower);
    redis.write("LPOP jobs");
    let follower = way.start("import --follow");
    while target.number("LLEN jobs") == Some(JOB_COUNT) && target.number("DBSIZE") == Some(2) {
        thread::yield_now();
    }
    drop(follower);
    way.start("import --finish --without-source").ends(0, "not a snapshot");
    assert_eq!(target.last_of("KEYS *"), "jobs");
    assert!(target.number("LLEN jobs") >= Some(JOB_COUNT - 1));
}

#[test]
pub(super) fn a_lost_subscription_means_a_new_scan_which_deletes_nothing_r111() {
    let Some(mut redis) = hosted() else { return };
    let server = standalone();
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    redis.write("SET deleted 1");
    let follower = way.follow();
    redis.write("MULTI, CLIENT KILL TYPE pubsub, DEL deleted, SET unheard 1, EXEC");
    let _follower = follower.says("scanning again");
    redis.write("SET heard 1");
    eventually("the change is copied", || ask(server.address(), "EXISTS heard") == ":1");
    // With so few keys, the scan finishes in the same round that handles the first event.
    redis.write("SET later 1");
    eventually("the change is copied", || ask(server.address(), "EXISTS later") == ":1");
    assert_eq!(ask(server.address(), "EXISTS deleted unheard"), ":2", "the new scan has failed");
    way.start("import --finish").ends(0, "deleted 1;");
}

/// Kills a Redis and restarts it at the same address, either with the dump in its `home` or empty.
fn restart(redis: Redis, keeps_dump: bool) -> Redis {
    let Redis { address, _process: process, home, .. } = redis;
    drop(process);
    let flags = format!("{HOSTED} --notify-keyspace-events EA");
    Redis::at(address, "redis-server".as_ref(), &flags, if keeps_dump { home } else { folder() })
}

#[test]
pub(super) fn a_source_that_comes_back_empty_neither_empties_nor_overwrites_the_target_r86() {
    let Some(mut redis) = hosted() else { return };
    let server = standalone();
    let target = server.address();
    let way = Migration { nodes: &[redis.address], target, options: "" };
    redis.fill(100, 10);
    redis.write("RPUSH jobs a b c");
    let follower = way.follow();
    let mut redis = restart(redis, false);
    redis.write("RPUSH jobs new, SET 1 new, DEL 1, SET fresh 1");
    eventually("a new key is copied", || ask(target, "EXISTS fresh") == ":1");
    assert_eq!(ask(target, "LRANGE jobs 0 -1"), "a b c", "the only copy is overwritten");
    drop(follower.says("Ringcask may have the only copy"));

    drop(way.start("import --follow").says("scanned for new keys"));
    way.start("import --finish").says("--finish --without-source").ends(1, "--trust-source");
    assert_eq!(ask(target, "DBSIZE"), ":103");
    way.start("import --finish --trust-source").ends(0, "copied 1 key again, and deleted 100");
    way.wait_until_equal();
}

#[test]
fn a_restarted_source_needs_trust_source_only_if_its_data_differs_r86() {
    let library = "#!lua name=late\nredis.register_function('f', function() return 1 end)";
    for (unsaved, said) in [
        (&["PING"][..], None),
        (&["SET", "unsaved", "1"], Some("differs in the key unsaved")),
        (&["RPUSH", "jobs", "b"], Some("differs in the key jobs")),
        (&["FUNCTION", "LOAD", library], Some("lacks the library late")),
    ] {
        let Some(mut redis) = hosted() else { return };
        let server = standalone();
        let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
        redis.write("RPUSH jobs a, SAVE");
        redis.connection.ask(unsaved);
        let follower = way.follow();
        let _redis = restart(redis, true);
        let _follower = follower.says("scanned for new keys");
        if let Some(said) = said {
            way.start("import --finish").ends(1, said);
            way.start("import --finish --trust-source").ends(0, "finished");
            way.wait_until_equal();
        } else {
            way.finish();
        }
    }
}

#[test]
fn a_source_whose_data_a_synchronization_has_replaced_does_not_empty_the_target_r86() {
    let (Some(mut redis), Some(empty)) = (hosted(), Redis::start("--repl-diskless-sync no")) else {
        return;
    };
    let server = standalone();
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    redis.fill(100, 10);
    drop(way.follow());
    redis.write(&format!("REPLICAOF {} {}", empty.address.ip(), empty.address.port()));
    eventually("it is empty", || redis.connection.number("DBSIZE") == Some(0));
    redis.write("REPLICAOF NO ONE");
    way.start("import --finish").ends(1, "--trust-source");
    assert_eq!(ask(server.address(), "DBSIZE"), ":101");
}

#[test]
fn a_first_copy_that_a_restart_has_interrupted_stays_incomplete_r86() {
    let Some(mut redis) = hosted() else { return };
    let server = standalone();
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    redis.fill(200_000, 1);
    let follower = way.start("import --follow");
    eventually("the copy has begun", || ask(server.address(), "DBSIZE") != ":0");
    let _redis = restart(redis, false);
    drop(follower.says("scanned for new keys"));
    way.start("import --finish --without-source").ends(1, "first copy was not complete");
}

#[test]
fn a_migration_keeps_the_keys_of_a_database_that_its_source_has_not_used_r86() {
    for is_used_later in [false, true] {
        let Some(mut redis) = hosted() else { return };
        let server = standalone();
        let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
        redis.fill(10, 10);
        drop(way.follow());
        ask(server.address(), "SELECT 1,SET other 1");
        if is_used_later {
            redis.write("SELECT 1, SET other 2");
            way.start("import --finish").ends(1, "not of this migration");
        } else {
            way.start("import --finish")
                .says("database 1 are not of this migration")
                .ends(0, "finished");
        }
        assert_eq!(ask(server.address(), "SELECT 1,GET other"), "1");
    }
}

#[test]
fn finishing_fails_if_databases_or_functions_change_meanwhile_r111() {
    let library = "#!lua name=late\nredis.register_function('f', function() return 1 end)";
    for change in [&["SWAPDB", "0", "1"], &["FUNCTION", "LOAD", library]] {
        let Some(mut redis) = Redis::start("--notify-keyspace-events EA") else { return };
        redis.write("ACL SETUSER default -psync, SELECT 1");
        // Comparing these keys takes long enough for the test to make its change.
        redis.fill(20_000, 1);
        let server = standalone();
        let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
        drop(way.follow());
        let finish = way.start("import --finish").says("comparing");
        redis.connection.ask(change);
        finish.ends(1, "a client still changes the source");
        way.finish();
    }
}

#[test]
fn finishing_detects_a_writer_even_if_only_expiry_events_are_enabled_r111() {
    for options in ["", " --map-db 0:0"] {
        let flags = format!("{HOSTED} --notify-keyspace-events Ex");
        let Some(mut redis) = Redis::start(&flags) else { return };
        redis.write("SET n 0, SELECT 1, SET other 1");
        let server = standalone();
        let way = Migration { nodes: &[redis.address], target: server.address(), options };
        let follower = way.follow();
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                let mut client = Resp::connect(redis.address);
                for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    client.words(&format!("SET brief{number} 1 PX 5"));
                    client.words("INCR n");
                    client.words("BLPOP nothing 0.02");
                }
            });
            let finish = std::panic::catch_unwind(AssertUnwindSafe(|| {
                drop(follower.says("sends no events"));
                way.start("import --finish").ends(1, "a client still");
            }));
            is_over.store(true, Ordering::Relaxed);
            finish.unwrap();
        });
    }
}

#[test]
fn finishing_repairs_all_changes_that_caused_no_events_r111() {
    let Some(mut redis) = hosted() else { return };
    let server = standalone();
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    redis.write(
        "XADD s 1 a 1, XADD s 2 a 2, XGROUP CREATE s g 0, XREADGROUP GROUP g ann STREAMS s >",
    );
    redis.write("SELECT 1, SET one 1, SELECT 2, SET two 2 EX 9000, SELECT 3, SET three 3");
    let _follower = way.follow();
    redis.write("FLUSHDB, SWAPDB 1 2, SELECT 0, XACK s g 1, XREADGROUP GROUP g ann STREAMS s 0");
    way.finish();
    // Checked here because `compare` ignores the number of deliveries.
    assert!(ask(server.address(), "XPENDING s g - + 9").ends_with(" :2"));
}

#[test]
fn finishing_fails_while_a_client_writes_with_or_without_events_r111() {
    let delivery = "XREADGROUP GROUP g ann COUNT 1 STREAMS s >";
    for (write, said) in
        [("INCR n", "still writes to the source (incrby n)"), (delivery, "still changes")]
    {
        let Some(mut redis) = Redis::start("--notify-keyspace-events EA") else { return };
        if write == delivery {
            let script = "for n = 1, 10000 do redis.call('XADD', 's', n, 'a', 1) end";
            redis.connection.ask(&["EVAL", script, "0"]);
            redis.write("XGROUP CREATE s g 0, XGROUP CREATECONSUMER s g ann");
        }
        redis.write("ACL SETUSER default -psync");
        let server = standalone();
        let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
        let _follower = way.follow();
        let is_over = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                let mut client = Resp::connect(redis.address);
                while !is_over.load(Ordering::Relaxed) {
                    client.words(write);
                    // Slows the client down, so that the entries last until the end of the test.
                    client.words("BLPOP nothing 0.02");
                }
            });
            let finish = std::panic::catch_unwind(|| way.start("import --finish").ends(1, said));
            is_over.store(true, Ordering::Relaxed);
            finish.unwrap();
        });
        way.finish();
    }
}

#[test]
fn a_migration_pauses_eviction_only_in_its_target_database_r93() {
    let server = Server::start(&["--sync", "never"]);
    let address = server.address();
    let value = "v".repeat(1000);
    let fill = |database: u8| {
        let mut client = Resp::connect(address);
        client.words(&format!("SELECT {database}"));
        (0..2000)
            .for_each(|number| assert_eq!(client.last_of(&format!("SET {number} {value}")), "+OK"));
    };
    ask(address, "CONFIG SET notify-keyspace-events EA,CACHE SET 1 0 noeviction");
    ask(address, "CONFIG SET maxmemory 1mb maxmemory-policy allkeys-lru");
    fill(1);
    let way = Migration { nodes: &[address], target: address, options: " --map-db 1:2" };
    let _follower = way.start("import --follow --accept-risks").says("caught up");
    fill(3);
    let key_count = |database: u8| {
        ask(address, &format!("SELECT {database},DBSIZE"))[1..].parse::<u32>().unwrap()
    };
    eventually("the cache keeps its limit", || key_count(3) < 1100);
    assert!(key_count(3) > 500, "the cache has made room for the move");
    assert_eq!(key_count(2), 2001);
}
