//! Tests that a migration puts little load on its source (R112).

use super::events::{HOSTED, Migration};
use super::relay::Relay;
use super::{Redis, ask, standalone};
use harness::eventually;
use std::time::{Duration, Instant};

fn hosted(flags: &str) -> Option<Redis> {
    Redis::start(&format!("{HOSTED} --notify-keyspace-events EA --rdbcompression no {flags}"))
}

/// Returns a number from the Redis's `INFO`, or 0 if it is absent. `name` includes the trailing `:`
/// or `=`.
fn figure(redis: &mut Redis, name: &str) -> u64 {
    let info = redis.connection.words("INFO everything");
    let rest = info.split_once(&format!("\n{name}")).map_or("0", |(_, rest)| rest);
    rest.split(|it: char| !it.is_ascii_digit()).next().unwrap().parse().unwrap()
}

#[test]
fn large_values_behind_small_ones_do_not_fill_the_memory_of_the_source_r112() {
    const LEN_MAX: u64 = 32 << 20;
    for (write, more) in [("SET", ""), ("RPUSH", ""), ("SET", "--rename-command MEMORY hidden")] {
        let flags = format!("--maxmemory {LEN_MAX} --maxmemory-policy allkeys-lru {more}");
        let Some(mut redis) = hosted(&flags) else { return };
        let script = format!(
            "for n = 1, 1000 do redis.call('INCR', 'counter' .. n) end
            for n = 1, 80 do redis.call('{write}', 'value' .. n, ('v'):rep(250000)) end"
        );
        assert_eq!(redis.connection.ask(&["EVAL", &script, "0"]), b"$-1\r\n");
        let used_len = figure(&mut redis, "used_memory:");
        let server = standalone();
        let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
        let _follower = way.follow();
        way.finish();
        way.start("import").ends(0, "stored 1,080 records");
        assert_eq!(figure(&mut redis, "evicted_keys:"), 0, "{write} {more}");
        // With `noeviction`, the application's writes would be refused above the limit.
        let peak_len = figure(&mut redis, "used_memory_peak:");
        assert!(peak_len < used_len + (5 << 20), "{write} {more}: {used_len} {peak_len}");
    }
}

#[test]
fn a_key_that_is_large_for_the_free_memory_of_the_source_is_read_in_pieces_r112() {
    let Some(mut redis) = hosted("--maxmemory 24mb") else { return };
    let script = "for n = 1, 160 do redis.call('RPUSH', 'jobs', n .. ('v'):rep(100000)) end";
    assert_eq!(redis.connection.ask(&["EVAL", script, "0"]), b"$-1\r\n");
    let server = standalone();
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    let _follower = way.follow();
    way.finish();
    assert_eq!(figure(&mut redis, "cmdstat_dump:calls="), 0);
    assert!(figure(&mut redis, "used_memory_peak:") < 24 << 20);
}

#[test]
fn a_source_that_evicts_causes_a_warning_and_the_migration_continues_r112() {
    let Some(mut redis) = hosted("--maxmemory 3mb --maxmemory-policy allkeys-lru") else { return };
    let server = standalone();
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    let follower = way.follow();
    let mut numbers = 0..;
    eventually("the follower sees evictions", || {
        for number in numbers.by_ref().take(10) {
            redis.write(&format!("SETRANGE {number} 20000 v"));
        }
        follower.output().contains("warning: the source is evicting keys")
    });
    redis.write("SET last 1");
    eventually("the move goes on", || ask(server.address(), "EXISTS last") == ":1");
    assert_eq!(follower.output().matches("is evicting keys").count(), 1);
}

#[test]
fn a_dump_that_outlasts_the_timeout_is_awaited_and_never_repeated_r112() {
    const TIMEOUT: Duration = Duration::from_secs(3);
    let Some(mut redis) = hosted("") else { return };
    redis.write("RPUSH slow a");
    let server = standalone();
    let relay = Relay::to(redis.address);
    let way = Migration { nodes: &[relay.address], target: server.address(), options: "" };
    let words = format!("import --follow --timeout {}", TIMEOUT.as_secs());
    let (held, follower) = relay.hold("DUMP", "slow", || way.start(&words));
    let held_at = Instant::now();
    eventually("the timeout is over", || held_at.elapsed() > TIMEOUT * 3 / 2);
    assert_eq!(figure(&mut redis, "cmdstat_dump:calls="), 0, "the DUMP is repeated");
    held.release();
    let _follower = follower.says("caught up");
    redis.write("RPUSH slow b");
    eventually("the change is copied", || ask(server.address(), "LLEN slow") == ":2");
    assert_eq!(figure(&mut redis, "cmdstat_dump:calls="), 1);
}
