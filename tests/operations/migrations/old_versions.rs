//! Tests that data is correct after a migration even where older versions of Redis send their
//! replicas incomplete information.

use super::relay::Relay;
use super::{Redis, ask, standalone, versions};
use harness::resp::Resp;
use harness::{Setup, eventually, folder, peer};
use std::net::SocketAddr;

const TTL_MS: i64 = 9_000_000;

/// How long changes are delayed before they are applied.
const LAG_MS: i64 = 3000;

fn ttl_ms(address: SocketAddr, key: &str) -> i64 {
    Resp::connect(address).number(&format!("PTTL {key}")).unwrap()
}

fn wait_for_lag(redis: &Redis) {
    eventually("the changes are old", || ttl_ms(redis.address, "set") < TTL_MS - LAG_MS);
}

/// Checks that no key has a much longer TTL in Ringcask than in the Redis.
fn assert_no_longer(redis: &Redis, target: SocketAddr, keys: &[&str]) {
    for key in keys {
        let expected_ms = ttl_ms(redis.address, key);
        let found_ms = ttl_ms(target, key);
        assert!(
            (1..expected_ms + LAG_MS / 2).contains(&found_ms),
            "{key}: {found_ms} {expected_ms}"
        );
    }
}

#[test]
fn ttls_from_redis_6_count_from_their_arrival() {
    let Some(program) = peer("redis6") else { return };
    let mut redis = Redis::of(&program, "", folder());
    let server = standalone();
    let relay = Relay::to(server.address());
    let mut follower = redis.follow(relay.address);
    let (held, ()) = relay.hold("INCR", "EXEC", || redis.write("INCR n"));
    redis.write("SET set 1 EX 9000, EXPIRE n 9000");
    wait_for_lag(&redis);
    held.release();
    redis.wait_for_follower(&mut follower);
    redis.kvclient(server.address(), "import --finish --without-source").ends(0, "finished");
    assert_no_longer(&redis, server.address(), &["set", "n"]);
}

#[test]
fn finishing_asks_redis_6_for_the_ttls_that_waited_in_its_backlog() {
    let Some(program) = peer("redis6") else { return };
    let mut redis = Redis::of(&program, "", folder());
    let server = standalone();
    let target = server.address();
    drop(redis.follow(target));
    redis.write("DEBUG SET-ACTIVE-EXPIRE 0, SET over 1 PX 2900, SET set 1 EX 9000");
    redis.write("RPUSH old a, EXPIRE old 9000, RENAME old renamed");
    wait_for_lag(&redis);
    let _follower = redis.follow(target);
    redis.kvclient(target, "import --finish").ends(0, "finished");
    assert_eq!(ask(target, "EXISTS over"), ":0");
    assert_no_longer(&redis, target, &["set", "renamed"]);
}

#[test]
fn a_flush_of_redis_6_while_finishing_is_not_mistaken_for_expiry() {
    let Some(program) = peer("redis6") else { return };
    let mut redis = Redis::of(&program, "", folder());
    let server = standalone();
    let relay = Relay::to(server.address());
    redis.write("SET a 1 EX 9000");
    drop(redis.follow(server.address()));
    let (held, finish) =
        relay.hold("PEXPIRETIME", "a", || redis.kvclient(relay.address, "import --finish"));
    redis.write("FLUSHALL");
    held.release();
    finish.ends(1, "a client wrote to the Redis meanwhile (FLUSHDB)");
    assert!((1..=TTL_MS).contains(&ttl_ms(server.address(), "a")));
}

#[test]
fn a_consumer_group_has_the_lag_that_it_has_in_the_redis() {
    let cluster = Setup::steady(3).with_servers(&["--sync", "never"]).start();
    let target = cluster.servers[0].address();
    for program in versions() {
        let mut redis = Redis::of(&program, "", folder());
        (1..=60).for_each(|id| redis.write(&format!("XADD s {id} f v")));
        redis.write("XGROUP CREATE s g 0, XREADGROUP GROUP g ann COUNT 1 STREAMS s >");
        let mut follower = redis.follow(target);
        // Redis 6 has no read counter to copy, so only a group that was created after the snapshot
        // has a lag.
        redis.write("XGROUP CREATE s new 0, XREADGROUP GROUP new ann COUNT 1 STREAMS s >");
        let counts_reads = ask(redis.address, "XINFO GROUPS s").contains("entries-read");
        for (read, lag) in [("COUNT 1 ", 58), ("COUNT 40 ", 18), ("", 0)] {
            for group in ["g", "new"] {
                redis.write(&format!("XREADGROUP GROUP {group} ann {read}STREAMS s >"));
                redis.write(&format!("XAUTOCLAIM s {group} bob 0 0"));
            }
            redis.wait_for_follower(&mut follower);
            let groups = ask(target, "XINFO GROUPS s");
            assert!(groups.ends_with(&format!("lag :{lag}")), "{program:?}: {groups}");
            assert!(!counts_reads || groups == ask(redis.address, "XINFO GROUPS s"), "{groups}");
        }
        redis.finish(target);
        ask(target, "DEL s");
    }
}
