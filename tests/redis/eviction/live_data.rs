//! Tests that eviction counts only live data, so that no key is evicted needlessly (R93, R94).

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use bitcask::{Lsn, SlotId};
use harness::resp::Resp;
use harness::{Server, eventually, figure, records};

use super::{client_of, cluster_of, count_existing, everywhere, for_all, info_number, store};

/// Waits for several eviction rounds on all servers. This works because a change of the settings is
/// only answered after a round.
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
fn a_nearly_full_database_takes_overwrites_while_a_server_fails_and_returns_r93() {
    let mut cluster = cluster_of(4);
    let client = &mut client_of(&cluster.servers[0], 0);
    store(client, "SET session# <value>", 0..5000);
    limit(client, "5500kb", "noeviction");
    eventually("it is nearly full", || info_number(client, "used_memory") > 5_000_000);
    thread::scope(|scope| {
        let restart = scope.spawn(|| {
            cluster.servers[1].kill();
            eventually("all keys are served", || {
                client_of(&cluster.servers[0], 0).number("DBSIZE").is_some()
            });
            cluster.servers[1].start_again();
            cluster.wait_until_level();
        });
        let value = "v".repeat(900);
        for key in (0..100).cycle().take_while(|_| !restart.is_finished()) {
            let reply = client.last_of(&format!("SET session{key} {value}"));
            assert!(!reply.starts_with("-OOM"), "{reply}");
        }
    });
}

#[test]
fn the_pages_of_a_replaced_collection_cause_no_other_key_to_be_evicted_r93() {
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
fn the_pages_of_trimmed_and_overwritten_collections_cause_no_write_to_be_refused_r93() {
    let server = Server::start(&["--sync", "never"]);
    let client = &mut client_of(&server, 0);
    limit(client, "7mb", "noeviction");
    for (add, remove) in [
        ("RPUSH list <value>", "LTRIM list 0 0"),
        ("XADD stream * f <value>", "XTRIM stream MAXLEN 1"),
        ("ZADD ranked # #<value>", "ZREMRANGEBYSCORE ranked 1 +inf"),
        ("RPUSH list <value>", "SET list v"),
        ("HSET hash f# <value>", "SORT none STORE hash"),
    ] {
        // A sorted set stores each member twice.
        store(client, add, 0..if add.starts_with("ZADD") { 2000 } else { 4000 });
        assert!(!client.last_of(remove).starts_with('-'), "{remove}");
        await_rounds(client);
        assert!(info_number(client, "used_memory") < 100_000, "{remove}");
    }
}

#[test]
fn a_large_idle_collection_is_evicted_before_fresh_keys_r94() {
    everywhere(|servers| {
        let client = &mut client_of(&servers[0], 0);
        store(client, "HSET hash f# <value>", 0..20_000);
        await_idle_time(client, "hash", 3);
        // With more keys, the sample taken by the hash's primary would not include them all.
        store(client, "SET k# <value>", 0..200);
        limit(client, "10mb", "allkeys-lru");
        eventually("the hash is evicted", || client.number("EXISTS hash") == Some(0));
        await_rounds(client);
        assert_eq!(client.number("DBSIZE"), Some(200));
    });
}

#[test]
fn small_locks_are_not_evicted_beside_a_queue_that_uses_most_of_the_key_memory_r93() {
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
fn expired_values_stop_counting_before_the_limit_is_reached_r93() {
    let server = Server::start(&["--sync", "never"]);
    let client = &mut client_of(&server, 0);
    limit(client, "12mb", "noeviction");
    store(client, "RPUSH list <value>", 0..500);
    store(client, "SET k# <value> PX 1", 0..4000);
    client.last_of("PEXPIRE list 1");
    // Without eviction, the engine would keep an expired value for a minute and write no tombstone
    // for it.
    eventually("they are deleted", || figure(&server.ask("info"), "tombstones") > 4000);
    eventually("nothing counts", || info_number(client, "used_memory") < 100_000);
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
fn probing_an_uncached_record_does_not_reset_its_idle_time_r94() {
    let mut server = Server::start(&["--sync", "never"]);
    store(&mut client_of(&server, 0), "SET k# <value> EX 1000", 0..21);
    // The read cache is empty after a restart, and each probe uses a different key.
    server.kill();
    server.start_again();
    let client = &mut client_of(&server, 0);
    await_idle_time(client, "k20", 2);
    let mut numbers = 0..;
    let script = "EVAL redis.call(unpack({[1]=ARGV[1];[2]=KEYS[1]})) 1 @";
    for look in ["EXISTS", "TTL", "TYPE", "GET"] {
        client.last_of(if look == "GET" { "CLIENT NO-TOUCH on" } else { "PING" });
        for form in ["#", "SET other v,#", "MULTI,#,#,EXEC", "MULTI,GET other,#,EXEC", script] {
            let key = format!("k{}", numbers.next().unwrap());
            let requests =
                form.replace('#', &format!("{look} {key}")).replace('@', &format!("{key} {look}"));
            assert!(!client.last_of(&requests).starts_with('-'), "{requests}");
            assert!(client.number(&format!("OBJECT IDLETIME {key}")) >= Some(2), "{requests}");
        }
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

/// The TTLs determine the order of eviction here, so the test need not wait for idle times to grow.
#[test]
fn a_primary_that_has_only_values_worth_keeping_evicts_none_r94() {
    let cluster = cluster_of(4);
    let client = &mut client_of(&cluster.servers[0], 0);
    let value = "<value>".repeat(200);
    limit(client, "2100000", "volatile-ttl");
    store(client, &format!("SET hot# {value} EX 9000"), 0..8);
    for number in 0..15 {
        store(client, &format!("SET cold# {value} EX 1000"), number..number + 1);
        eventually("a key goes", || client.number("DBSIZE") <= Some(10));
        assert_eq!(count_existing(client, "hot#", 0..8), 8);
    }
}

#[test]
fn a_policy_that_is_set_during_a_pause_evicts_nothing_r93() {
    let cluster = cluster_of(3);
    let client = &mut client_of(&cluster.servers[0], 0);
    store(client, "SET k# <value>", 0..500);
    assert_eq!(client.last_of("CACHE PAUSE 60000"), "+OK");
    let other = &mut client_of(&cluster.servers[1], 0);
    limit(other, "100kb", "allkeys-lru");
    await_rounds(other);
    assert_eq!(client.number("DBSIZE"), Some(500));
}

/// Adds up the sizes of the live records in a copy of a server's folder. Returns `None` if the copy
/// cannot be opened.
fn recount(server: &Server) -> Option<u64> {
    let copy = harness::folder();
    records::copy_files(server.dir(), copy.path()).ok()?;
    let store = records::open(copy.path()).ok()?;
    let mut len = 0;
    for slot in (0..4096).filter_map(SlotId::new) {
        let listed = store.list(slot, Lsn(0), usize::MAX);
        let entries = listed.iter().filter_map(|it| store.entry(slot, &it.key));
        len +=
            entries.filter(|it| !it.is_tombstone).map(|it| u64::from(it.record_len)).sum::<u64>();
    }
    Some(len)
}

#[test]
fn used_memory_equals_a_recount_after_random_commands_of_all_types_r93() {
    let requests = [
        "SET @ <value>",
        "SET @ v EX 1000",
        "APPEND @ <value>",
        "SETRANGE @ 90000 x",
        "PFADD @ #",
        "RPUSH @ <value>",
        "LPOP @ 3",
        "LTRIM @ 0 5",
        "HSET @ f# <value>",
        "HDEL @ f#",
        "HEXPIRE @ 1000 FIELDS 1 f#",
        "SADD @ #<value>",
        "SPOP @ 3",
        "ZADD @ # #<value>",
        "ZREMRANGEBYRANK @ 2 -1",
        "XADD @ * f <value>",
        "XTRIM @ MAXLEN 2",
        "RENAME @ {a}0",
        "COPY @ {a}1 REPLACE",
        "SUNIONSTORE {a}2 @",
        "DEL @",
        "EXPIRE @ 1000",
        "MOVE @ 1",
    ];
    let mut server = Server::start(&["--sync", "never"]);
    let client = &mut client_of(&server, 0);
    limit(client, "1gb", "allkeys-lru");
    let mut rng = fastrand::Rng::with_seed(93);
    for _ in 0..600 {
        let request = rng.choice(requests).unwrap().replace('@', &format!("{{a}}{}", rng.u8(..60)));
        // The key may have another type, so errors are acceptable.
        for_all(client, &request, 0..rng.usize(1..40));
    }
    await_rounds(client);
    let early_len = info_number(client, "used_memory");

    // The files also contain dead pages until those are swept, so the counts only agree eventually.
    let settings_len_max = 300;
    let mut used_len = 0;
    eventually("both counts agree", || {
        used_len = info_number(client, "used_memory");
        recount(&server).is_some_and(|len| len.abs_diff(used_len) < settings_len_max)
    });
    assert!(
        used_len > 200_000 && early_len.abs_diff(used_len) < used_len / 50,
        "{early_len} {used_len}"
    );
    server.kill();
    server.start_again();
    let client = &mut client_of(&server, 0);
    eventually("a new ledger has the same", || info_number(client, "used_memory") == used_len);
}
