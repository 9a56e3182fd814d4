//! Tests lost replies, late requests and killed processes in each phase of a migration.

use super::relay::Relay;
use super::{Redis, ask, standalone};
use harness::{Setup, eventually};
use std::net::TcpListener;

#[test]
fn a_change_is_applied_once_whatever_happens_to_its_batch_r74() {
    let Some(mut redis) = Redis::start("") else { return };
    let server = standalone();
    let relay = Relay::to(server.address());
    let mut follower = redis.follow(relay.address);
    redis.write("SELECT 3");
    let cases = ["lost reply", "late", "kill, lost reply", "kill, late"];
    for (case, count) in cases.into_iter().zip(1..) {
        let (held, ()) = relay.hold("INCR", "EXEC", || redis.write("MULTI, INCR a, INCR b, EXEC"));
        let is_killed = case.starts_with("kill");
        if is_killed {
            follower.group.kill();
        }
        held.cut();
        let mut late = Some(held);
        if case.ends_with("lost reply") {
            late.take().unwrap().deliver();
        }
        if is_killed {
            follower = redis.follow(relay.address);
        }
        redis.wait_for_follower(&mut follower);
        if let Some(held) = late {
            held.deliver();
        }
        assert_eq!(
            ask(server.address(), "SELECT 3,MGET a b"),
            format!("{count} {count}"),
            "{case}"
        );
    }
    redis.write("CLIENT KILL TYPE replica, INCR a");
    redis.wait_for_follower(&mut follower);
    let second = redis.follow(server.address());
    follower.ends(1, "another kvclient has taken over");
    redis.write("INCR a");
    redis.finish(server.address());
    second.ends(0, "stopped");
}

#[test]
fn a_killed_copy_flush_or_finish_is_repeated_and_its_late_batch_does_nothing_r74() {
    let Some(mut redis) = Redis::start("") else { return };
    let server = standalone();
    let target = server.address();
    let relay = Relay::to(target);
    let kill_at = |redis: &Redis, word, flag| {
        relay.hold(word, "EXEC", || redis.kvclient(relay.address, &format!("import {flag}"))).0
    };
    redis.write("RPUSH gone a, RPUSH jobs a");
    kill_at(&redis, "RPUSH", "--follow").deliver();
    assert_eq!(ask(target, "LLEN gone"), ":1");
    redis.kvclient(target, "import --finish").ends(1, "the first copy is not complete");
    Redis::start("").unwrap().kvclient(target, "import --follow").ends(1, "--start-over");
    redis.write("DEL gone");
    let late = kill_at(&redis, "RPUSH", "--follow --start-over");
    redis.write("RPUSH jobs b");
    drop(redis.follow(target));
    late.deliver();
    redis.kvclient(target, "compare").ends(0, "the migration is not finished");

    redis.write("FLUSHALL, SET jobs new EX 86400");
    let late = kill_at(&redis, "DEL", "--follow");
    drop(redis.follow(target));
    late.deliver();

    let late = kill_at(&redis, "PEXPIREAT", "--finish");
    redis.kvclient(target, "import --follow").ends(1, "run --finish again");
    kill_at(&redis, "PEXPIREAT", "--finish").deliver();
    redis.finish(target);
    assert_eq!(ask(target, "PERSIST jobs"), ":1");
    late.deliver();
    assert_eq!([ask(target, "TTL jobs"), ask(target, "KEYS *")], [":-1", "jobs"]);
}

#[test]
fn a_follower_that_is_killed_after_its_first_change_under_a_new_replication_id_continues() {
    let Some(mut redis) = Redis::start("") else { return };
    let server = standalone();
    let relay = Relay::to(server.address());
    drop(redis.follow(server.address()));
    // A promotion gives the Redis a new replication id, whose history continues the old one.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = silent.local_addr().unwrap().port();
    redis.write(&format!("REPLICAOF 127.0.0.1 {port}, REPLICAOF NO ONE"));
    redis.write("INCR n");
    let (held, follower) =
        relay.hold("INCR", "EXEC", || redis.kvclient(relay.address, "import --follow"));
    drop(follower);
    held.deliver();
    redis.write("INCR n");
    let _follower = redis.follow(server.address());
    redis.finish(server.address());
}

#[test]
fn the_redis_buffers_no_changes_for_a_stalled_first_copy() {
    let Some(mut redis) = Redis::start("--repl-backlog-size 16kb") else { return };
    let server = standalone();
    let relay = Relay::to(server.address());
    redis.write("RPUSH jobs a");
    let (held, mut follower) =
        relay.hold("RPUSH", "EXEC", || redis.kvclient(relay.address, "import --follow"));
    // Publishes more data than the socket buffers hold.
    for _ in 0..48 {
        redis.connection.ask(&["PUBLISH", "news", &"m".repeat(1 << 20)]);
    }
    redis.write("RPUSH jobs b");
    eventually("the Redis has sent all", || {
        let list = redis.connection.words("CLIENT LIST TYPE replica");
        list.contains(" oll=1 ") || list.contains(" oll=0 ")
    });
    held.release();
    redis.wait_for_follower(&mut follower);
    redis.finish(server.address());
}

#[test]
fn finishing_reports_a_client_that_still_writes() {
    let Some(mut redis) = Redis::start("") else { return };
    let server = standalone();
    let relay = Relay::to(server.address());
    drop(redis.follow(server.address()));
    redis.write("SET a 1 EX 86400");
    let finish = redis.kvclient(server.address(), "import --finish").says("waiting for --follow");
    redis.write("INCR early");
    let _follower = redis.follow(server.address());
    finish.ends(1, "not finished: a client still writes to the Redis (INCR early)");

    let (held, finish) =
        relay.hold("PEXPIREAT", "EXEC", || redis.kvclient(relay.address, "import --finish"));
    redis.write("INCR late");
    held.release();
    finish.ends(1, "a client wrote to the Redis meanwhile (INCR late)");
}

#[test]
fn a_follower_continues_at_another_server_when_its_own_is_killed() {
    let Some(mut redis) = Redis::start("") else { return };
    let mut cluster = Setup::of(3).with_servers(&["--sync", "never"]).start();
    let mut follower = redis.follow(cluster.servers[0].address());
    for round in 0..100 {
        redis.write(&format!("MULTI, INCR count, RPUSH jobs{} a, EXEC", round % 10));
        if round == 50 {
            cluster.servers[0].kill();
        }
    }
    redis.wait_for_follower(&mut follower);
    let other = cluster.servers[1].address();
    eventually("each change is there once", || {
        ask(other, "MULTI,GET count,LLEN jobs0,EXEC") == "100 :10"
    });
}
