//! Tests that a migration harms neither its source Redis nor the keys that Ringcask already has.

use super::{Redis, ask, kvclient, standalone, versions};
use harness::{eventually, folder, run, run_fed};

/// Returns a field of the Redis's `INFO`, up to the end of its line.
fn info(redis: &mut Redis, name: &str) -> String {
    let text = String::from_utf8(redis.connection.ask(&["INFO"])).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().to_owned()
}

#[test]
pub(super) fn a_failover_never_picks_the_follower_and_wait_counts_it_r86() {
    for program in versions() {
        // Pings must not advance the replication offset, so that it stays 0 until the first write.
        let mut redis = Redis::of(&program, "--repl-ping-replica-period 3600", folder());
        let server = standalone();
        let mut follower = redis.follow(server.address());
        for has_written in [false, true] {
            if has_written {
                redis.write("SET a 1");
                redis.wait_for_follower(&mut follower);
                assert_eq!(ask(server.address(), "GET a"), "1");
            }
            redis.write("FAILOVER TIMEOUT 1000");
            eventually("the failover is given up", || {
                assert_eq!(
                    info(&mut redis, "role:"),
                    "master",
                    "{program:?}: the follower is picked"
                );
                info(&mut redis, "master_failover_state:") == "no-failover"
            });
        }
    }
}

#[test]
fn a_migration_continues_after_a_failover_to_a_real_replica_r86() {
    let Some(mut old) = Redis::start("") else { return };
    let server = standalone();
    let mut follower = old.follow(server.address());
    let mut new = old.replica("redis-server".as_ref());
    old.write("INCR n");
    eventually("both have the write", || old.connection.number("WAIT 2 10000") == Some(2));
    old.write("FAILOVER");
    eventually("the replica is the primary", || info(&mut new, "role:") == "master");
    follower = follower.says("the Redis is a replica now");
    new.write("INCR n");
    new.finish(server.address());
    follower.ends(0, "stopped");
}

#[test]
pub(super) fn only_start_over_deletes_what_was_written_after_a_failed_first_copy_r86() {
    let Some(mut redis) = Redis::start("") else { return };
    let server = standalone();
    let target = server.address();
    redis.write("SET a 1 EX 9000, SELECT 1, SET far 1 EXAT 40000000000");
    redis.kvclient(target, "import --follow").ends(1, "an expiry time in the years");
    redis.write("FLUSHDB");
    redis.kvclient(target, "import").ends(0, "a migration from a Redis is not finished");
    ask(target, "SET order 1");
    let said = redis.kvclient(target, "import --follow").failure();
    assert!(said.find("--without-source").unwrap() < said.find("--start-over").unwrap(), "{said}");
    assert_eq!(ask(target, "EXISTS a order"), ":2");

    redis.kvclient(target, "import --finish --without-source").ends(1, "keys may be missing");
    assert_eq!([ask(target, "DBSIZE"), ask(target, "EXISTS a order")], [":2", ":2"]);
    redis.kvclient(target, "import --follow --start-over").ends(1, "has keys");
}

#[test]
pub(super) fn an_import_stores_nothing_in_a_move_that_can_continue_r86() {
    let Some(mut redis) = Redis::start("") else { return };
    let server = standalone();
    let target = server.address();
    drop(redis.kvclient(target, "import --follow --map-db 0:0").says("caught up"));
    redis.write("INCR n");
    redis.kvclient(target, "import").ends(1, "database 0 belongs to a migration");
    redis.kvclient(target, "import --map-db 0:1").ends(0, "stored 1 record");
    let _follower = redis.kvclient(target, "import --follow --map-db 0:0").says("caught up");
    assert_eq!(ask(target, "GET n"), "1");
}

#[test]
pub(super) fn the_advice_for_a_redis_that_has_lost_its_data_keeps_the_copy_r86() {
    let Some(mut redis) = Redis::start("") else { return };
    let server = standalone();
    let target = server.address();
    redis.write("SET a 1 EX 9000");
    drop(redis.follow(target));
    let mut restarted = Redis::start("").unwrap();
    let said = restarted.kvclient(target, "import --follow").failure();
    assert!(said.contains("may have the only copy") && !said.contains("--start-over"), "{said}");
    restarted.write("SET new 1");
    let said = restarted.kvclient(target, "import --follow").failure();
    assert!(said.find("--without-source").unwrap() < said.find("--start-over").unwrap(), "{said}");
    assert!(said.contains("deletes all keys"), "{said}");
    restarted.kvclient(target, "import --finish --without-source").ends(0, "1 expiry time");
    assert_eq!(ask(target, "KEYS *"), "a");
}

#[test]
fn a_follower_that_redis_drops_at_its_buffer_limit_reports_that_limit() {
    for program in versions() {
        // The snapshot takes ten seconds, and the Redis buffers changes meanwhile.
        let flags = "--repl-backlog-size 16384 --rdb-key-save-delay 100000";
        let mut redis = Redis::of(&program, flags, folder());
        redis.fill(100, 1);
        let limit = ["CONFIG", "SET", "client-output-buffer-limit", "replica 65536 0 0"];
        assert_eq!(redis.connection.ask(&limit), b"+OK\r\n");
        let server = standalone();
        let follower = redis.kvclient(server.address(), "import --follow");
        eventually("the snapshot begins", || info(&mut redis, "rdb_bgsave_in_progress:") == "1");
        redis.fill(100, 20_000);
        follower.ends(1, "client-output-buffer-limit");

        let mut redis = Redis::of(&program, "--repl-backlog-size 16384", folder());
        assert_eq!(redis.connection.ask(&limit), b"+OK\r\n");
        let follower = redis.follow(server.address());
        redis.fill(100, 20_000);
        drop(follower.says("client-output-buffer-limit"));
    }
}

#[test]
fn exports_and_restores_of_an_unfinished_migration_have_the_real_expiry_times() {
    let Some(program) = harness::peer("redis74") else { return };
    let mut redis = Redis::of(&program, "", folder());
    redis.write("SET a 1 PXAT 4000000000000, HSET h f 1, HPEXPIREAT h 4000000000000 FIELDS 1 f");
    redis.write("SELECT 2, RPUSH l a, PEXPIREAT l 4000000000000");
    let server = standalone();
    let _follower = redis.follow(server.address());
    let home = folder();
    let in_home = |target, words: &str| run(kvclient(target, words).current_dir(&home));
    for (export, file) in [("export", "all.jsonl"), ("export", "dump.rdb")] {
        let said = in_home(server.address(), &format!("{export} {file}")).succeeded().stderr;
        assert!(said.contains("is not finished") && said.contains("exported 3 records"), "{said}");
        let other = standalone();
        in_home(other.address(), &format!("import {file}")).succeeded();
        redis.kvclient(other.address(), "compare --ttl-tolerance 10m").ends(0, ": 0 differences");
        assert_eq!(ask(other.address(), "EXISTS ringcask:follow"), ":0");
    }

    let copies = format!("--cluster {}", home.path().join("copies").display());
    for (how, name) in [("--to file", "file"), (&copies, "copies")] {
        let said = in_home(server.address(), &format!("backup {how}")).succeeded().stderr;
        assert!(said.contains("is not finished"), "{said}");
        let other = standalone();
        // The migration's checkpoint is stored in database 0.
        for options in ["--database 2", "--keep-existing"] {
            let said = in_home(other.address(), &format!("restore {name} {options}")).succeeded();
            assert!(said.stderr.contains("made during a migration from a Redis"), "{said:?}");
        }
        redis.kvclient(other.address(), "compare --ttl-tolerance 10m").ends(0, ": 0 differences");
        assert_eq!(ask(other.address(), "EXISTS ringcask:follow"), ":0");
    }
}

#[test]
fn a_piped_backup_of_a_migration_into_an_application_restores_the_real_expiry_times() {
    let Some(program) = harness::peer("redis74") else { return };
    let mut redis = Redis::of(&program, "", folder());
    (0..50).for_each(|number| redis.write(&format!("SET s{number} 1 PXAT 4000000000000")));
    redis.write("SELECT 1, RPUSH l a, PEXPIREAT l 4000000000000");
    let server = standalone();
    run(&mut kvclient(server.address(), "app add shop --store --databases 2")).succeeded();
    // A client has set this expiry time, although it looks like one that a migration has shifted.
    assert_eq!(ask(server.address(), "SET far 1 PXAT 40000000000000"), "+OK");
    let _follower =
        redis.kvclient(server.address(), "import --follow --app shop").says("caught up");
    let home = folder();
    run(kvclient(server.address(), "backup --to file").current_dir(&home)).succeeded();

    let other = standalone();
    let file = std::fs::read(home.path().join("file")).unwrap();
    run_fed(&mut kvclient(other.address(), "restore -"), &file).succeeded();
    let compare = "compare --app shop --ttl-tolerance 10m";
    redis.kvclient(other.address(), compare).ends(0, ": 0 differences");
    assert_eq!(ask(other.address(), "APP USE shop,DBSIZE"), ":50");
    assert_eq!(ask(other.address(), "APP USE shop,PEXPIRETIME s0"), ":4000000000000");
    assert_eq!(ask(other.address(), "PEXPIRETIME far"), ":40000000000000");
}
