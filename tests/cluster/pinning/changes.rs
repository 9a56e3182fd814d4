//! Tests `cluster pin` and `cluster unpin` while clients use the database.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use harness::binaries::{binary, folder};
use harness::resp::Resp;
use harness::tool::{kvclient_succeeds, run};
use harness::{Cluster, Launch, Setup, eventually, kvclient};

use super::{change, client_of, pinned, pinned_databases};

#[test]
fn an_empty_database_changes_its_placement_and_one_with_keys_is_refused_r106() {
    let cluster = pinned(3, "0,3");
    assert_eq!(pinned_databases(&cluster), [0, 3]);
    for _ in 0..2 {
        assert_eq!(change(&cluster, "pin", 1), "database 1 is pinned\n");
        assert_eq!(change(&cluster, "unpin", 3), "database 3 is spread\n");
    }
    assert_eq!(pinned_databases(&cluster), [0, 1]);
    let status = kvclient_succeeds(&cluster.servers[0], &["cluster", "status"]).stdout;
    assert!(status.contains("pinned database"), "{status}");

    for (database, verb) in [(1, "unpin"), (3, "pin")] {
        let client = &mut client_of(&cluster.servers[1], database);
        assert_eq!(client.last_of("SET k v,RPUSH list a,DBSIZE"), ":2");
        let refused = kvclient(&cluster.servers[0], &["cluster", verb, &database.to_string()]);
        assert!(refused.code() == 1 && refused.stderr.contains("has keys (2)"), "{refused:?}");
        assert!(refused.stderr.contains("backup --to"), "{refused:?}");
        assert_eq!(client.last_of("GET k"), "v");
        assert_eq!(client.last_of("FLUSHDB"), "+OK");
        change(&cluster, verb, database);
        assert_eq!(client.last_of("EXISTS k list"), ":0");
        assert_eq!(client.last_of("SET k new,GET k"), "new");
    }
    for wrong in ["64", "x"] {
        assert!(cluster.ask(&cluster.ecs, &format!("pin {wrong}")).contains("are 0 to 63"));
    }
}

#[test]
fn placements_survive_a_full_restart_and_the_pin_flag_changes_no_existing_cluster_r106() {
    let mut cluster = Setup::of(3).start();
    change(&cluster, "pin", 2);
    assert_eq!(client_of(&cluster.servers[0], 2).last_of("MSET a 1 b 2"), "+OK");
    cluster.ecs.kill();
    cluster.servers.iter_mut().for_each(harness::Server::kill);
    cluster.ecs.start_again();
    cluster.servers.iter_mut().for_each(harness::Server::start_again);
    cluster.wait_until_settled();
    assert_eq!(pinned_databases(&cluster), [2]);
    assert_eq!(client_of(&cluster.servers[1], 2).last_of("MGET a b"), "1 2");

    let mut late = Setup::of(1).start();
    let launch = harness::Launch::new(&["--pin=1"]).of("ecs").at(late.ecs.address());
    late.ecs.kill();
    late.ecs.start_again_as(launch);
    assert_eq!(pinned_databases(&late), [0_u8; 0]);
    assert!(late.status().hints.iter().any(|hint| hint.contains("--pin had no effect")));
}

#[test]
fn a_rebuilt_ecs_takes_the_placements_from_the_servers_maps_r106() {
    let mut cluster = pinned(3, "0,1");
    change(&cluster, "unpin", 1);
    change(&cluster, "pin", 2);
    for database in 0..3 {
        assert_eq!(client_of(&cluster.servers[0], database).last_of("MSET a 1 b 2"), "+OK");
    }
    let home = folder();
    let rebuilt = home.path().join("rebuilt");
    cluster.ecs.kill();
    let mut rebuild = Command::new(binary("ecs"));
    rebuild.args(["rebuild", "--from", &cluster.addresses().join(","), "--dir"]).arg(&rebuilt);
    eventually("the servers have lost the old ECS", || run(&mut rebuild).code() == 0);
    let address = cluster.ecs.given_address();
    cluster.ecs = Launch::new(&[]).of("ecs").at(address).on(&rebuilt).start();
    cluster.wait_until_settled();

    assert_eq!(pinned_databases(&cluster), [0, 2]);
    change(&cluster, "pin", 3);
    for database in 0..3 {
        assert_eq!(client_of(&cluster.servers[1], database).last_of("MGET a b"), "1 2");
    }
}

#[test]
fn a_change_of_placement_fails_watches_and_keeps_blocked_clients_and_caches_right_r106() {
    let cluster = pinned(5, "1");
    for (verb, database) in [("pin", 0), ("unpin", 1)] {
        let at = |index: usize| client_of(&cluster.servers[index], database);
        let [mut watcher, mut worker, mut reader, mut tracker, mut writer] =
            [0, 1, 2, 3, 4].map(at);
        assert_eq!(watcher.last_of("WATCH k"), "+OK");
        worker.send(&["BRPOP", "jobs", "0"]);
        reader.send(&["XREAD", "BLOCK", "0", "STREAMS", "log", "$"]);
        assert_eq!(tracker.last_of("HELLO 3,CLIENT TRACKING ON,GET cached"), "_");
        for index in [1, 2] {
            eventually("it blocks", || {
                at(index).words("INFO clients").contains("blocked_clients:1")
            });
        }

        change(&cluster, verb, database);
        assert_eq!(watcher.last_of("MULTI,SET k v,EXEC"), "*-1");
        assert_eq!(writer.last_of("LPUSH jobs job,XADD log 1-1 f v,SET cached v"), "+OK");
        assert_eq!(worker.gist(), "jobs job");
        assert_eq!(reader.gist(), "log 1-1 f v");
        assert_eq!(tracker.gist(), "invalidate cached");
        assert_eq!(watcher.last_of("WATCH k,MULTI,SET k v,EXEC"), "+OK");
    }
}

/// Writes two keys with a kind of request that depends on `round`, reads them at another server,
/// and deletes them.
fn write_and_delete(writer: &mut Resp, reader: &mut Resp, own: usize, round: usize) {
    let [a, b] = ["a", "b"].map(|it| format!("{it}{own}"));
    let script = "return(redis.call(unpack(ARGV)))";
    let (write, reply) = match round % 4 {
        0 => (format!("SET {a} 0,INCRBY {a} {round},SET {b} {round}"), "+OK".to_owned()),
        1 => (format!("MSET {a} {round} {b} {round}"), "+OK".to_owned()),
        2 => (format!("MULTI,INCRBY {a} {round},SET {b} {round},EXEC"), format!(":{round} +OK")),
        _ => (format!("SET {a} {round},EVAL {script} 0 INCRBY {b} {round}"), format!(":{round}")),
    };
    assert_eq!(writer.last_of(&write), reply, "{write}");
    assert_eq!(reader.last_of(&format!("MGET {a} {b}")), format!("{round} {round}"), "{write}");
    assert_eq!(writer.last_of(&format!("DEL {a} {b}")), ":2", "{write}");
}

/// Changes the placement of database 0 `count` times. Most tries fail, because the database
/// contains a key at that moment.
fn change_often(cluster: &Cluster, count: usize) {
    for verb in ["pin", "unpin"].into_iter().cycle().take(count) {
        eventually("the database is empty at the right moment", || {
            cluster.ask(&cluster.ecs, &format!("{verb} 0")).contains("_success")
        });
    }
}

#[test]
fn clients_get_no_error_and_lose_no_write_while_the_placement_changes_repeatedly_r106() {
    let cluster = pinned(5, "9");
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        for own in 0..2 {
            let (cluster, is_over) = (&cluster, &is_over);
            scope.spawn(move || {
                let mut clients: Vec<_> =
                    cluster.servers.iter().map(|it| client_of(it, 0)).collect();
                for round in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                    clients.rotate_left(1);
                    let [writer, reader, ..] = &mut clients[..] else { unreachable!() };
                    write_and_delete(writer, reader, own, round);
                    // These reads keep requests in flight while the database is empty.
                    (0..60).for_each(|_| assert_eq!(reader.last_of("GET none"), "$-1"));
                }
            });
        }
        let changed = scope.spawn(|| change_often(&cluster, 20)).join();
        is_over.store(true, Ordering::Relaxed);
        changed.unwrap();
    });
    assert_eq!(client_of(&cluster.servers[0], 0).last_of("DBSIZE"), ":0");
}
