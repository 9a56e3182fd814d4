//! Tests the checks with which a migration, or an import from a running Redis, is refused before
//! its first write (R113).

use super::events::{HOSTED, Migration};
use super::{Redis, Running, ask, kvclient, standalone};
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Server, Setup, eventually, run};
use std::net::SocketAddr;

/// Stores `count` values of 1,000 bytes in a database.
fn fill(address: SocketAddr, database: u8, count: usize) {
    let mut client = Resp::connect(address);
    client.words(&format!("SELECT {database}"));
    let sets: Vec<_> = (0..count).map(|number| format!("SET {number} {number:01000}")).collect();
    for sets in sets.chunks(100) {
        client.send_together(sets);
        sets.iter().for_each(|_| assert_eq!(client.gist(), "+OK"));
    }
}

fn key_count(address: SocketAddr, database: u8) -> usize {
    ask(address, &format!("SELECT {database},DBSIZE"))[1..].parse().unwrap()
}

/// Runs the first command that a message suggests.
fn follow_advice(target: SocketAddr, message: &str) {
    let (_, rest) = message.split_once("`kvclient ").expect(message);
    run(&mut kvclient(target, rest.split('`').next().unwrap())).succeeded();
}

/// Waits until at least `len_min` bytes count towards the memory limit of a database.
fn wait_for_data(address: SocketAddr, database: u8, len_min: u64) {
    eventually("the data is measured", || {
        let info = ask(address, &format!("SELECT {database},INFO memory"));
        let len = info.split(' ').find_map(|line| line.strip_prefix("used_memory_dataset:"));
        len.is_some_and(|len| len.parse::<u64>().unwrap() >= len_min)
    });
}

#[test]
fn a_queue_is_not_migrated_into_a_database_that_would_evict_it_r113() {
    let cluster =
        Setup::steady(3).with_servers(&["--sync", "never"]).with_ecs(&["--pin=2"]).start();
    let address = cluster.servers[0].address();
    ask(address, "CONFIG SET notify-keyspace-events EA,CACHE SET 1 0 noeviction");
    ask(address, "CONFIG SET maxmemory 500kb maxmemory-policy allkeys-lru");
    fill(address, 1, 200);
    fill(address, 3, 600);
    let way = Migration { nodes: &[address], target: address, options: " --map-db 1:2" };
    let refusal = way.start("import --follow").failure();
    assert!(refusal.contains("`kvclient cache --database 2 --policy noeviction`"), "{refusal}");
    assert_eq!(key_count(address, 2), 0, "nothing was written");

    // The policy may also change during the migration.
    follow_advice(address, &refusal);
    let follower = way.follow();
    assert!(!follower.output().contains("warning"), "{}", follower.output());
    ask(address, "CACHE RESET 2");
    let refusal = way.start("import --finish").failure();
    assert!(refusal.contains("not finished"), "{refusal}");
    follow_advice(address, &refusal);
    way.finish();
    follower.ends(0, "stopped");

    fill(address, 3, 2000);
    eventually("the cache keeps its limit", || key_count(address, 3) < 600);
    assert_eq!(key_count(address, 2), 200);
}

#[test]
fn a_copy_that_would_exceed_a_shared_limit_is_refused_unless_the_risk_is_accepted_r113() {
    for (policy, said) in
        [("allkeys-lru", "keys would be evicted"), ("noeviction", "writes would be refused")]
    {
        let server = standalone();
        let address = server.address();
        ask(address, "CONFIG SET notify-keyspace-events EA");
        ask(address, &format!("CONFIG SET maxmemory 1mb maxmemory-policy {policy}"));
        fill(address, 1, 640);
        wait_for_data(address, 1, 640_000);
        let way = Migration { nodes: &[address], target: address, options: " --map-db 1:2" };
        let mut refusal = way.start("import --follow").failure();
        assert!(refusal.contains(said) && refusal.contains("--accept-risks"), "{refusal}");
        assert_eq!(key_count(address, 2), 0, "nothing was written");

        if policy == "allkeys-lru" {
            drop(way.start("import --follow --accept-risks").says(said).says("caught up"));
            wait_for_data(address, 1, 2 * 640_000);
            refusal = way.start("import --finish").failure();
        }
        follow_advice(address, &refusal);
        let _follower = way.follow();
        way.finish();
        assert_eq!([1, 2].map(|database| key_count(address, database)), [640; 2]);
    }
}

#[test]
fn a_migration_by_replication_is_checked_too_even_for_a_user_without_admin_r113() {
    let Some(mut redis) = Redis::start("") else { return };
    redis.fill(2000, 1000);
    let secrets = Secrets::new(&["mover read write"]);
    let server = secrets.server("USERS");
    let start = |user: &str, words: &str| {
        let line = format!("kvclient -s {} --timeout 180 --user {user} {words}", server.address());
        Running::start(secrets.command(&line).env("RINGCASK_PASSWORD", format!("{user}-word")))
    };
    let follow = format!("import --follow redis://{}", redis.address);
    for (rule, said) in [
        ("--maxmemory 1MiB --policy noeviction", "writes would be refused"),
        ("--maxmemory 0 --policy volatile-lru", "--database 0 --policy noeviction`"),
    ] {
        start("root", &format!("cache --database 0 {rule}")).ends(0, "");
        let policy = rule.rsplit(' ').next().unwrap();
        eventually("INFO has the rule", || {
            let info = ask(server.address(), "AUTH root root-word,INFO memory");
            info.contains(policy) && info.contains("used_memory_dataset")
        });
        start("mover", &follow).ends(1, said);
    }
    let _follower = start("mover", &format!("{follow} --accept-risks")).says("caught up");
    start("mover", &format!("import --finish --accept-risks redis://{}", redis.address))
        .says("warning: database 0")
        .ends(0, "finished");
}

#[test]
fn a_copy_that_exceeds_the_memory_for_keys_is_refused_r113() {
    let Some(mut redis) = Redis::start("") else { return };
    let script = "for n = 1, 25000 do redis.call('SET', n .. ('k'):rep(1000), 1) end";
    redis.connection.ask(&["EVAL", script, "0"]);
    let server = Server::start(&["--sync", "never", "--max-memory", "64MiB"]);
    redis
        .kvclient(server.address(), "import --follow")
        .says("--max-memory")
        .ends(1, "memory for keys");
    assert_eq!(key_count(server.address(), 0), 0);
}

#[test]
fn a_backlog_that_does_not_fit_into_the_memory_of_the_redis_is_refused_r113() {
    let Some(mut redis) = Redis::start("--maxmemory 20mb --repl-backlog-size 256mb") else {
        return;
    };
    let server = standalone();
    let refusal = redis.kvclient(server.address(), "import --follow").failure();
    assert!(redis.connection.words("INFO replication").contains("repl_backlog_active:0"));
    redis.write(refusal.split('`').nth(1).expect(&refusal));
    drop(redis.follow(server.address()));
}

#[test]
fn sizes_that_a_source_hides_only_cause_a_warning_r113() {
    let flags = format!("{HOSTED} --notify-keyspace-events EA --rename-command MEMORY hidden");
    let Some(mut redis) = Redis::start(&flags) else { return };
    redis.write("RPUSH jobs a, SET a 1");
    let server = standalone();
    ask(server.address(), "CONFIG SET maxmemory 1mb");
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    let _follower = way.follow().says("warning: not all sizes are known");
    way.finish();
}

#[test]
fn an_import_from_a_redis_has_the_checks_of_a_migration_unless_the_redis_is_a_cache_r113() {
    let Some(mut redis) = Redis::start("") else { return };
    redis.fill(2000, 1000);
    let import = format!("import redis://{}", redis.address);
    let server = standalone();
    ask(server.address(), "CONFIG SET maxmemory 1mb maxmemory-policy allkeys-lru");
    let refusal = redis.kvclient(server.address(), "import").failure();
    for said in ["--database 0 --policy noeviction`", "for the limit of 1.00 MiB", "--accept-risks"]
    {
        assert_eq!(refusal.matches(said).count(), 1, "{refusal}");
    }
    assert_eq!(key_count(server.address(), 0), 0, "nothing was written");
    redis.kvclient(server.address(), "import --accept-risks").ends(0, "exceed the limit");
    let roomy = standalone();
    assert_eq!(run(&mut kvclient(roomy.address(), &import)).succeeded().stderr, "");

    redis.write("CONFIG SET maxmemory-policy allkeys-lfu");
    redis.kvclient(server.address(), "import").ends(0, "stored 2,000 records");
}

#[test]
fn the_size_forecast_of_a_migration_counts_the_elements_of_packed_collections_r113() {
    for (key_count, element_count, write) in [
        (300, 100, "'ZADD', key, n, n"),
        (150, 500, "'SADD', key, n"),
        (20, 1000, "'XADD', key, '*', 'temperature_in_celsius', n % 40, 'humidity_in_percent', 1"),
    ] {
        let Some(mut redis) = Redis::start("") else { return };
        let script = format!(
            "for key = 1, {key_count} do for n = 1, {element_count} do redis.call({write}) end end"
        );
        assert_eq!(redis.connection.ask(&["EVAL", &script, "0"]), b"$-1\r\n");
        let server = standalone();
        ask(server.address(), "CONFIG SET maxmemory 800kb");
        let refusal = redis.kvclient(server.address(), "import --follow").failure();
        assert!(refusal.contains("writes would be refused"), "{write}: {refusal}");

        // The suggested limit is large enough for the copy, but not much larger.
        follow_advice(server.address(), &refusal);
        assert!(refusal.contains("--maxmemory 2MiB") || refusal.contains("--maxmemory 3MiB"));
        let _follower = redis.follow(server.address());
        wait_for_data(server.address(), 0, 800 << 10);
        redis.finish(server.address());
    }
}
