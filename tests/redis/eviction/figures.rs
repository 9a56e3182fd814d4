//! Eviction goes by the live data, so no key goes without need (R93, R94).

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use harness::resp::Resp;
use harness::{Server, eventually};

use super::{client_of, cluster_of, count_existing, everywhere, for_all, info_number, store};

/// Waits for some rounds of all servers. A change of the settings is answered after a round.
fn await_rounds(client: &mut Resp) {
    for gigabytes in 1..=5 {
        assert_eq!(client.last_of(&format!("CACHE SET 15 {gigabytes}gb noeviction")), "+OK");
    }
}

fn limit(client: &mut Resp, len: &str, policy: &str) {
    let request = format!("CONFIG SET maxmemory {len} maxmemory-policy {policy}");
    assert_eq!(client.last_of(&request), "+OK");
}

fn await_idle_time(client: &mut Resp, key: &str, seconds: i64) {
    let request = format!("OBJECT IDLETIME {key}");
    eventually("time passes", || client.number(&request) >= Some(seconds));
}

#[test]
fn a_nearly_full_cache_keeps_its_keys_when_servers_fail_and_return_r93() {
    let mut cluster = cluster_of(4);
    let client = &mut client_of(&cluster.servers[0], 0);
    store(client, "SET session# <value> EX 1000", 0..5000);
    limit(client, "5500kb", "volatile-lru");
    eventually("it is nearly full", || info_number(client, "used_memory") > 5_000_000);
    for index in [1, 2] {
        cluster.servers[index].kill();
        eventually("all keys are served", || client.number("DBSIZE").is_some());
        cluster.servers[index].start_again();
        cluster.wait_until_level();
    }
    await_rounds(client);
    assert_eq!(client.number("DBSIZE"), Some(5000));
}

#[test]
fn the_pages_of_a_replaced_collection_cost_no_other_key_r93() {
    everywhere(|servers| {
        let client = &mut client_of(&servers[0], 0);
        limit(client, "12mb", "allkeys-lru");
        store(client, "SET k# <value>", 0..2000);
        for _ in 0..5 {
            store(client, "HSET {h}new f# <value>", 0..3000);
            assert_eq!(client.last_of("RENAME {h}new {h}"), "+OK");
            await_rounds(client);
        }
        assert_eq!(client.number("DBSIZE"), Some(2001));
    });
}

#[test]
fn the_pages_of_trimmed_and_overwritten_collections_refuse_no_write_r93() {
    let server = Server::start(&["--sync", "never"]);
    let client = &mut client_of(&server, 0);
    limit(client, "7mb", "noeviction");
    for (add, remove) in [
        ("RPUSH list <value>", "LTRIM list 0 0"),
        ("XADD stream * f <value>", "XTRIM stream MAXLEN 1"),
        ("RPUSH list <value>", "SET list v"),
        ("HSET hash f# <value>", "SORT none STORE hash"),
    ] {
        store(client, add, 0..4000);
        assert!(!client.last_of(remove).starts_with('-'), "{remove}");
        await_rounds(client);
        assert!(info_number(client, "used_memory") < 100_000, "{remove}");
    }
}

#[test]
fn a_large_idle_collection_goes_before_fresh_keys_r94() {
    everywhere(|servers| {
        let client = &mut client_of(&servers[0], 0);
        store(client, "HSET hash f# <value>", 0..20_000);
        await_idle_time(client, "hash", 3);
        store(client, "SET k# <value>", 0..3000);
        limit(client, "10mb", "allkeys-lru");
        eventually("the hash is evicted", || client.number("EXISTS hash") == Some(0));
        await_rounds(client);
        assert_eq!(client.number("DBSIZE"), Some(3000));
    });
}

#[test]
fn small_locks_stay_beside_a_queue_that_has_most_of_the_memory_for_keys_r93() {
    let server = Server::start(&["--sync", "never", "--max-memory", "64MiB"]);
    let client = &mut client_of(&server, 0);
    let figure = |name| harness::figure(&server.ask("info"), name);
    store(client, "SET lock# v EX 1000", 0..1000);
    while figure("key_memory_bytes") < figure("key_memory_max_bytes") / 3 * 2 {
        store(client, "RPUSH queue <value>", 0..2000);
    }
    limit(client, "0", "volatile-lru");
    await_rounds(client);
    assert_eq!(count_existing(client, "lock#", 0..1000), 1000);
}

#[test]
fn a_volatile_policy_keeps_hashes_of_which_only_the_fields_expire_r93() {
    everywhere(|servers| {
        let client = &mut client_of(&servers[0], 0);
        store(client, "HSET h# f <value>", 0..200);
        store(client, "HEXPIRE h# 1000 FIELDS 1 f", 0..200);
        store(client, "EXPIRE h# 2000", 0..10);
        limit(client, "70kb", "volatile-lru");
        eventually("expiring keys go", || count_existing(client, "h#", 0..10) == 0);
        await_rounds(client);
        assert_eq!(client.number("DBSIZE"), Some(190));
        assert!(client.last_of("SET k v").starts_with("-OOM"));
    });
}

#[test]
fn a_busy_expiring_key_does_not_turn_the_limit_off_r93() {
    let server = Server::start(&["--sync", "never"]);
    let client = &mut client_of(&server, 0);
    limit(client, "2500kb", "volatile-lru");
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let counter = &mut client_of(&server, 0);
            while !is_done.load(Ordering::Relaxed) {
                for_all(counter, "SET counter # EX 1000", 0..100);
            }
        });
        for first in (0..6000).step_by(1000) {
            for_all(client, "SET k# <value>", first..first + 1000);
            await_rounds(client);
        }
        is_done.store(true, Ordering::Relaxed);
    });
    assert!(client.number("DBSIZE") <= Some(3001));
}

#[test]
fn hot_values_stay_in_a_cluster_with_room_for_ten_r94() {
    let cluster = cluster_of(4);
    let client = &mut client_of(&cluster.servers[0], 0);
    let value = "<value>".repeat(1000);
    limit(client, "10500000", "allkeys-lru");
    store(client, &format!("SET cold# {value}"), 0..5);
    await_idle_time(client, "cold4", 3);
    store(client, &format!("SET hot# {value}"), 0..5);
    for number in 0..4 {
        store(client, &format!("SET new# {value}"), number..number + 1);
        eventually("a key goes", || client.number("DBSIZE") <= Some(10));
        assert_eq!(count_existing(client, "hot#", 0..5), 5);
        assert_eq!(count_existing(client, "new#", 0..5), number + 1);
    }
}

#[test]
fn a_look_at_a_record_that_is_not_cached_is_no_use_r94() {
    let server = Server::start(&["--sync", "never", "--cache-bytes", "0"]);
    let client = &mut client_of(&server, 0);
    store(client, "SET k# <value>", 0..1);
    await_idle_time(client, "k0", 2);
    for looks in ["EXISTS k0", "TTL k0", "TYPE k0", "GET k0"] {
        client.last_of(if looks == "GET k0" { "CLIENT NO-TOUCH on" } else { "PING" });
        client.last_of(&format!("SET other v,{looks},SET other v,MULTI,{looks},EXEC"));
        assert!(client.number("OBJECT IDLETIME k0") >= Some(2), "{looks}");
    }
}

#[test]
fn a_repeated_change_that_protects_keys_waits_like_the_first_r93() {
    let server = Server::start(&["--sync", "never"]);
    let [first, second] = &mut [0, 0].map(|database| client_of(&server, database));
    limit(first, "1mb", "allkeys-lru");
    let begun_at = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| limit(first, "1mb", "noeviction"));
        eventually("the first change is stored", || {
            second.last_of("CONFIG GET maxmemory-policy").ends_with("noeviction")
        });
        limit(second, "1mb", "noeviction");
        assert!(begun_at.elapsed().as_secs() >= 1);
    });
}
