//! Tests that a migrated key keeps its remaining TTL, even if the clocks of source and target
//! differ.

use super::events::Migration;
use super::{Redis, ask, kvclient, standalone};
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::shim::Shim;
use harness::{Server, folder, peer, run};
use std::net::SocketAddr;

/// The difference between the clocks, which exceeds the keys' TTL.
const SKEW_S: i64 = 12_000;
const TTL_S: i64 = 10_000;

const LATEST: &str = "9223372036854775807";

/// A server whose clock is wrong.
struct Skewed {
    server: Server,
    _shim: Shim,
}

fn skewed(ahead_s: i64) -> Skewed {
    let shim = Shim::new();
    shim.set_clock_ahead(ahead_s);
    let server = shim.launch().with_flags(["--sync=never".to_owned()]).start();
    Skewed { server, _shim: shim }
}

fn assert_time_left(target: SocketAddr, requests: &[&str], way: &str) {
    for request in requests {
        let reply = ask(target, request);
        let left_s: i64 = reply.trim_start_matches(':').parse().expect(&reply);
        assert!((TTL_S - 1000..=TTL_S + 1).contains(&left_s), "{way}: {request}: {left_s}");
    }
}

#[test]
fn every_kind_of_import_from_a_redis_translates_expiry_times_to_the_targets_clock_r113() {
    let Some(program) = peer("redis74") else { return };
    let writes = |suffix: &str| {
        format!(
            "SET text{suffix} 1 EX {TTL_S}, HSET hash{suffix} a 1, HEXPIRE hash{suffix} {TTL_S} FIELDS 1 a"
        )
    };
    let probes = ["TTL text1", "HTTL hash1 FIELDS 1 a", "TTL text2", "HTTL hash2 FIELDS 1 a"];
    for (ahead_s, words, finish) in [
        (SKEW_S, "import", ""),
        (SKEW_S, "import --follow", "import --finish"),
        (-SKEW_S, "import --follow", "import --finish --without-source"),
        (SKEW_S, "import --follow --by-events", "import --finish"),
    ] {
        let mut redis = Redis::of(&program, "--notify-keyspace-events EA", folder());
        let skewed = skewed(ahead_s);
        let target = skewed.server.address();
        ask(target, "CONFIG SET notify-keyspace-events EA");
        redis.write(&format!("{}, SET far 1 PXAT {LATEST}", writes("1")));
        let note = if ahead_s > 0 { "s behind Ringcask's" } else { "s ahead of Ringcask's" };
        if finish.is_empty() {
            redis.write(&writes("2"));
            redis.kvclient(target, words).says(note).ends(0, "stored 5 records");
        } else {
            let _follower = redis.kvclient(target, words).says(note).says("caught up");
            redis.write(&writes("2"));
            Migration { nodes: &[redis.address], target, options: "" }.wait_until_near();
            redis.kvclient(target, finish).ends(0, "finished");
        }
        assert_time_left(target, &probes, words);
        assert_eq!(ask(target, "PEXPIRETIME far"), format!(":{LATEST}"), "{words}");
        redis.kvclient(target, "compare").ends(0, ": 0 differences");
    }
}

#[test]
fn a_source_whose_clock_is_behind_keeps_its_expiring_keys_r113() {
    let source = skewed(-SKEW_S);
    let address = source.server.address();
    ask(address, "CONFIG SET notify-keyspace-events EA");
    let sets: Vec<_> = (0..600).map(|number| format!("SET {number} 1 EX {TTL_S}")).collect();
    ask(address, &sets.join(","));
    let server = standalone();
    let way = Migration { nodes: &[address], target: server.address(), options: "" };
    let _follower = way.follow();
    way.start("import --finish").ends(0, "copied 0 keys again");
    assert_eq!(ask(server.address(), "DBSIZE"), ":600");
    assert_time_left(server.address(), &["TTL 0", "TTL 599"], "events");
}

#[test]
fn a_backup_and_a_dump_restore_each_expiry_time_exactly_even_the_largest() {
    let source = standalone();
    let mut probes = Vec::new();
    for database in [0, 1] {
        for (key, at_ms) in [("far", LATEST), ("near", "4000000000123")] {
            let writes =
                format!("SET {key} 1 PXAT {at_ms},RPUSH {key}s a,PEXPIREAT {key}s {at_ms}");
            assert_eq!(ask(source.address(), &format!("SELECT {database},{writes}")), ":1");
            let probe = |suffix| (format!("SELECT {database},PEXPIRETIME {key}{suffix}"), at_ms);
            probes.extend(["", "s"].map(probe));
        }
    }
    let home = folder();
    let run_at =
        |address, words: &str| run(kvclient(address, words).current_dir(&home)).succeeded();
    run_at(source.address(), "backup --to all.backup");
    run_at(source.address(), "export all.rdb");
    let skewed = skewed(SKEW_S);
    let target = skewed.server.address();
    for words in [
        "restore --cluster all.backup",
        "restore --cluster --keep-existing all.backup",
        "import all.rdb",
    ] {
        Resp::connect(target).words("FLUSHALL");
        assert_eq!(run_at(target, words).stdout, "stored 8 records\n");
        for (probe, at_ms) in &probes {
            assert_eq!(ask(target, probe), format!(":{at_ms}"), "{words}: {probe}");
        }
    }
}

#[test]
fn a_user_who_may_only_write_imports_strings_that_expire() {
    let Some(mut redis) = Redis::start("") else { return };
    redis.write(&format!("SET text 1 EX {TTL_S}"));
    let secrets = Secrets::new(&["writer write"]);
    let server = secrets.server("USERS");
    let line =
        format!("kvclient -s {} --user writer import redis://{}", server.address(), redis.address);
    run(secrets.command(&line).env("RINGCASK_PASSWORD", "writer-word")).succeeded();
    assert_time_left(server.address(), &["AUTH root root-word,TTL text"], "a writer");
}

#[test]
fn the_clock_of_the_server_decides_whether_a_key_of_a_file_has_expired() {
    let source = skewed(-SKEW_S);
    let target = skewed(-SKEW_S);
    let writes = format!("SET text 1 EX {TTL_S},RPUSH jobs a,EXPIRE jobs {TTL_S}");
    ask(source.server.address(), &writes);
    let home = folder();
    for (server, words) in [(&source, "export all.jsonl"), (&target, "import all.jsonl")] {
        run(kvclient(server.server.address(), words).current_dir(&home)).succeeded();
    }
    assert_time_left(target.server.address(), &["TTL text", "TTL jobs"], "a text");
}
