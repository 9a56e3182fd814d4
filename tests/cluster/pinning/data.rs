//! Tests that the data of a pinned database stays correct through backups, failovers, joins,
//! flushes and eviction.

use harness::binaries::folder;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Launch, Server, Setup, eventually, kvclient};

use super::{change, client_of, pinned};

/// Stores keys of all types in databases 0 and 1.
pub(super) fn fill(server: &Server) {
    for database in [0, 1] {
        let client = &mut client_of(server, database);
        let elements: String = (0..3000).map(|it| format!(" element{it}")).collect();
        let strings: String = (0..300).map(|it| format!(" key{it} {it}")).collect();
        let others = "HSET hash f v,HPEXPIREAT hash 5000000000000 FIELDS 1 f,XADD log 1-1 f v,SETRANGE large 100000 x";
        client.last_of(&format!(
            "MSET{strings},RPUSH list{elements},{others},PEXPIREAT list 5000000000000"
        ));
        assert_eq!(client.ask(&["SET", "", "empty"]), b"+OK\r\n");
    }
}

pub(super) fn assert_filled(server: &Server) {
    for database in [0, 1] {
        let client = &mut client_of(server, database);
        for (request, expected) in [
            ("DBSIZE", ":305"),
            ("MGET key1 key299", "1 299"),
            ("LINDEX list 2000", "element2000"),
            ("XRANGE log - +", "1-1 f v"),
            ("STRLEN large", ":100001"),
            ("KEYS lis?", "list"),
        ] {
            assert_eq!(client.last_of(request), expected, "{request} in {database}");
        }
        // A restore sets each key's remaining time to live, so the expiry time shifts by the
        // duration of the transfer.
        for request in ["PEXPIRETIME list", "HPEXPIRETIME hash FIELDS 1 f"] {
            let end_ms: u64 = client.last_of(request)[1..].parse().unwrap();
            assert!(end_ms.abs_diff(5_000_000_000_000) < 60_000, "{request}: {end_ms}");
        }
        assert_eq!(client.ask(&["GET", ""]), b"$5\r\nempty\r\n");
    }
}

fn flush_all(cluster: &Cluster) {
    assert_eq!(client_of(&cluster.servers[0], 0).last_of("FLUSHALL,DBSIZE"), ":0");
}

#[test]
fn a_backup_of_either_kind_is_restored_into_either_placement_r105() {
    let (cluster, place) = (pinned(5, "0"), folder());
    let server = &cluster.servers[0];
    fill(server);
    let [file, copies] = ["file", "copies"].map(|it| place.path().join(it).display().to_string());
    kvclient_succeeds(server, &["backup", "--to", &file]);
    kvclient_succeeds(server, &["backup", "--cluster", &copies]);
    for verbs in [["unpin", "pin"], ["pin", "unpin"]] {
        for backup in [&file, &copies] {
            flush_all(&cluster);
            change(&cluster, verbs[0], 0);
            change(&cluster, verbs[1], 1);
            kvclient_succeeds(server, &["restore", "--cluster", backup]);
            assert_filled(&cluster.servers[1]);
        }
    }
    let standalone = Server::start(&["--sync=never"]);
    kvclient_succeeds(&standalone, &["restore", "--cluster", &copies]);
    assert_filled(&standalone);
}

#[test]
fn a_cluster_client_is_not_redirected_by_any_server_r105() {
    let setup = Setup::steady(5).with_servers(&["--sync=never", "--redis-mode=cluster"]);
    let cluster = setup.with_ecs(&["--pin=0"]).start();
    cluster.wait_until_settled();
    for (number, server) in cluster.servers.iter().enumerate() {
        let client = &mut client_of(server, 0);
        let slots = client.words("CLUSTER SLOTS");
        assert!(cluster.servers.iter().all(|it| slots.contains(&it.address().port().to_string())));
        assert_eq!(client.last_of("CLUSTER KEYSLOT foo"), ":12182");
        assert_eq!(client.last_of("INCR foo"), format!(":{}", number + 1));
        assert_eq!(client.last_of(&format!("MSET a {number} b v,MGET a b")), format!("{number} v"));
    }
}

#[test]
fn keys_of_all_types_are_copied_and_moved_between_placements_r105() {
    let cluster = pinned(5, "0,3");
    fill(&cluster.servers[0]);
    for (from, to) in [(0, 2), (1, 3)] {
        let [source, target] = &mut [from, to].map(|it| client_of(&cluster.servers[4], it));
        for key in ["key1", "list", "hash", "log", "large"] {
            let read = |client: &mut Resp, name| {
                (client.ask(&["DUMP", name]), client.number(&format!("PEXPIRETIME {name}")))
            };
            let original = read(source, key);
            assert_eq!(source.last_of(&format!("COPY {key} copy DB {to} REPLACE")), ":1");
            assert_eq!(source.last_of(&format!("MOVE {key} {to}")), ":1");
            assert_eq!(source.last_of(&format!("EXISTS {key}")), ":0");
            assert!(read(target, "copy") == original && read(target, key) == original, "{key}");
        }
        assert_eq!([source, target].map(|it| it.last_of("DBSIZE")), [":300", ":6"]);
    }
}

#[test]
fn a_pinned_database_is_complete_after_a_failover_a_join_and_a_rejoin_r105() {
    let mut cluster = Setup::of(3).with_ecs(&["--pin=0,1"]).start();
    fill(&cluster.servers[0]);
    let primary = cluster.primary("any");
    cluster.servers[primary].kill();
    let other = (primary + 1) % 3;
    for database in [0, 1] {
        eventually("it takes writes", || {
            client_of(&cluster.servers[other], database).last_of("SET key1 1") == "+OK"
        });
    }
    cluster.servers[primary].start_again();
    cluster.start_server(Launch::new(&[]));
    cluster.wait_until_settled();
    cluster.servers.iter().for_each(assert_filled);
    eventually("all copies are equal", || {
        kvclient(&cluster.servers[0], &["cluster", "verify"]).code() == 0
    });
}

#[test]
fn a_flush_of_a_large_pinned_database_reaches_every_copy_and_spares_other_databases_r105() {
    let mut cluster = Setup::of(3).with_ecs(&["--pin=0,1,2"]).start();
    for database in [0, 1, 2] {
        let client = &mut client_of(&cluster.servers[0], database);
        for part in 0..20 {
            let strings: String = (0..1000).map(|it| format!(" key{part}-{it} v")).collect();
            assert_eq!(client.last_of(&format!("MSET{strings}")), "+OK");
        }
    }
    cluster.servers[2].kill();
    for database in [0, 1] {
        eventually("it is flushed", || {
            client_of(&cluster.servers[0], database).last_of("FLUSHDB") == "+OK"
        });
    }
    cluster.servers[2].start_again();
    cluster.wait_until_settled();
    eventually("all copies are equal", || {
        kvclient(&cluster.servers[0], &["cluster", "verify"]).code() == 0
    });
    let counts = [0, 1, 2].map(|it| client_of(&cluster.servers[2], it).last_of("DBSIZE"));
    assert_eq!(counts, [":0", ":0", ":20000"]);
    assert_eq!(scan(&mut client_of(&cluster.servers[1], 2), "SCAN $"), 20_000);
    assert_eq!(
        scan(&mut client_of(&cluster.servers[1], 2), "MULTI,SCAN $ COUNT 5000,EXEC"),
        20_000
    );
}

/// Returns how many keys a full scan finds. `$` in the request stands for the cursor.
fn scan(client: &mut Resp, request: &str) -> usize {
    let (mut cursor, mut count) = ("0".to_owned(), 0);
    loop {
        let page = client.last_of(&request.replace('$', &cursor));
        count += page.split(' ').count() - 1;
        cursor = page.split(' ').next().unwrap().to_owned();
        if cursor == "0" {
            return count;
        }
    }
}

#[test]
fn a_pinned_cache_is_evicted_and_its_values_and_fields_expire_with_their_events_r105() {
    let cluster = pinned(3, "1");
    let client = &mut client_of(&cluster.servers[0], 1);
    let subscriber = &mut client_of(&cluster.servers[1], 0);
    subscriber.last_of("CONFIG SET notify-keyspace-events Exh,PSUBSCRIBE __keyevent@1__:*expired");
    client.last_of("SET brief v PX 50");
    assert!(subscriber.gist().ends_with(":expired brief"));
    client.last_of("HSET hash f v g v,HPEXPIRE hash 50 FIELDS 1 f");
    assert!(subscriber.gist().ends_with(":hexpired hash"));

    assert_eq!(client.last_of("CACHE SET 1 1000000 allkeys-lru"), "+OK");
    for key in 0..3000 {
        assert_eq!(client.last_of(&format!("SET {key} {key:01000}")), "+OK");
    }
    eventually("it keeps its limit", || client.number("DBSIZE") < Some(1100));
    assert!(client.number("DBSIZE") > Some(500));
}
