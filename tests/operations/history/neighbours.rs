//! Tests that a history contains every database that is not a cache, and that neither a cache nor
//! network latency stops it (R128, R131, R132).

use std::fs;
use std::time::Duration;

use harness::resp::Resp;
use harness::throttle::Throttle;
use harness::{Launch, Server, Setup, eventually, figure};

use super::site::{FLAGS, FOLLOW, Site, execute, stop, text};

#[test]
fn only_databases_that_are_relaxed_and_may_evict_any_key_are_left_out_r131() {
    let cluster = Setup::steady(1).with_servers(&FLAGS).start_with_past();
    let server = &cluster.servers[0];
    let site = Site::new();
    for (database, policy, durability) in [
        (2, "volatile-lru", "relaxed"),
        (3, "allkeys-lru", "synced"),
        (4, "allkeys-lru", "relaxed"),
        (5, "volatile-lru", "relaxed"),
    ] {
        let settings = format!("--maxmemory 9MiB --policy {policy} --durability {durability}");
        site.run(server, &format!("cache --database {database} {settings}"));
    }
    let adopted = format!("AUTH {}", site.add(server, "old --adopt 5"));
    let sessions = format!("AUTH {}", site.add(server, "sessions --cache --durability synced"));
    let places = ["SELECT 2", "SELECT 3", "SELECT 4", &adopted, &sessions];
    let recorder = site.record(server, FOLLOW);
    for place in places {
        execute(server, &format!("{place}, SET text kept"));
    }
    site.restore_point(server);
    stop(recorder);

    let target = &Server::start(&FLAGS);
    let said = site.run(target, "restore --cluster past").stderr;
    assert!(said.contains("lacks the keys of database 4, which is a cache"), "{said}");
    let is_there = places.map(|place| text(target, &format!("{place}, GET text")).is_some());
    assert_eq!(is_there, [true, true, false, true, true]);
}

#[test]
fn the_pages_of_a_cache_are_left_out_until_their_key_is_moved_to_another_database_r131() {
    let cluster = Setup::steady(3).with_servers(&FLAGS).start_with_past();
    let server = &cluster.servers[0];
    let site = Site::new();
    site.run(
        server,
        "cache --database 4 --maxmemory 99MiB --policy allkeys-lru --durability relaxed",
    );
    let fill = |database: u8, key: &str| {
        let fields: String = (0..300).map(|field| format!(" {field} text-of-{key}")).collect();
        execute(server, &format!("SELECT {database}, HSET {key}{fields}"));
    };

    let recorder = site.record(server, FOLLOW);
    site.restore_point(server);
    fill(4, "cached");
    fill(4, "moved");
    fill(5, "returned");
    site.restore_point(server);
    execute(server, "SELECT 4, MOVE moved 5, RENAME cached renamed, SELECT 5, MOVE returned 4");
    site.restore_point(server);
    execute(server, "SELECT 4, HSET returned last text, MOVE returned 5");
    site.restore_point(server);
    stop(recorder);

    for file in site.files("") {
        let bytes = fs::read(site.path("past").join(&file)).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("text-of-cached"), "{file}");
    }
    site.run(server, "verify past");
    let target = &Server::start(&FLAGS);
    site.run(target, "restore --cluster past");
    let reads = "SELECT 5, HGETALL moved, HGETALL returned";
    assert_eq!(execute(target, reads), execute(server, reads));
}

#[test]
#[ignore = "heavy: a cache evicts through several ages of its tombstones"]
fn evictions_from_a_cache_for_lack_of_memory_do_not_end_the_chain_r132() {
    let server = &Server::start(&["--sync", "never", "--max-memory", "64MiB"]);
    let site = Site::new();
    site.run(server, "cache --database 4 --policy allkeys-lru --durability relaxed");
    let _recorder = site.record(server, "backup --to past --follow --every 4s");
    site.restore_point(server);
    let mut cache = Resp::connect(server.address());
    cache.words("SELECT 4");
    let mut keys = (0..).map(|number| format!(" {number:0200} 1"));
    let mut write_until = |is_enough: &dyn Fn() -> bool| {
        eventually("the cache has evicted for long enough", || {
            for _ in 0..20 {
                cache.words(&format!("MSET{}", keys.by_ref().take(100).collect::<String>()));
            }
            is_enough()
        });
    };
    write_until(&|| figure(&server.ask("info"), "tombstones") > 1_000);
    let count = site.files(".moment").len();
    write_until(&|| site.files(".moment").len() >= count + 4 || site.log().contains("has ended"));
    assert_eq!(site.files(".base").len(), 1, "{}", site.log());
    assert!(!site.log().contains("has ended"), "{}", site.log());
}

#[test]
fn servers_with_a_60_ms_round_trip_still_get_restore_points_r128() {
    let mut cluster = Setup::steady(0).start_only();
    for _ in 0..2 {
        let relay = Throttle::with_round_trip(Duration::from_millis(60));
        let index = cluster.start_server(Launch::new(&FLAGS).with_flags(relay.flags()));
        relay.forward_to(cluster.servers[index].address());
    }
    eventually("both servers lead slots", || {
        let status = cluster.status();
        status.servers.len() == 2 && status.servers.iter().all(|it| it.primary > 0)
    });
    let site = Site::new();
    let _recorder = site.record(&cluster.servers[0], FOLLOW);
    for _ in 0..2 {
        site.restore_point(&cluster.servers[0]);
    }
}
