//! Tests replication with three copies: an acknowledged write is on all copies, and survives
//! whichever processes are killed.

use harness::copies::{assert_equal, held};
use harness::{Cluster, Crowd, Line, Server, Setup, eventually};
use rustix::process::Signal;
use std::time::Duration;

/// A timeout that no failover exceeds, even on a machine that is busy with other tests.
const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn a_put_is_on_three_servers_before_it_is_acknowledged_r10() {
    let mut cluster = Cluster::of(3);
    for (round, key) in cluster.keys().into_iter().enumerate() {
        let primary = cluster.primary(&key);
        let done = format!("put_success {key}");
        cluster.wait_for(primary, &format!("put {key} {round}"), |said| said == done);
        cluster.servers.iter_mut().for_each(Server::kill);
        for server in &cluster.servers {
            assert_eq!(held(server.dir(), &key), Some(round.to_string()), "{:?}", server.dir());
        }
        cluster.servers.iter_mut().for_each(Server::start_again);
        cluster.wait_until_level();
    }
}

#[test]
fn one_of_three_servers_has_all_acknowledged_writes_and_serves_after_the_others_leave_p8() {
    let mut cluster = Cluster::of(3);
    let mut client = cluster.client(PATIENCE);
    for n in 0..100 {
        let outcome = client.put(format!("key{n}").as_bytes(), format!("{n}").as_bytes());
        assert!(outcome.is_done(), "{outcome:?}");
    }
    let gone = [cluster.servers[0].address(), cluster.servers[2].address()];
    cluster.servers[0].kill();
    cluster.servers[2].kill();
    for address in gone {
        cluster.order("leave", address);
    }
    for n in 0..100 {
        let found = format!("get_success key{n} {n}");
        cluster.wait_for(1, &format!("get key{n}"), |said| said == found);
    }
    cluster.wait_for(1, "put key0 again", |said| said == "put_update key0");
}

#[test]
fn all_acknowledged_writes_survive_killing_all_servers_at_once_p2() {
    let mut cluster = Cluster::of(3);
    let mut crowd = Crowd::new(Duration::from_millis(500));
    for is_ecs_killed in [false, true] {
        crowd.run(&mut cluster, |cluster, progress| {
            progress.wait_for(300);
            if is_ecs_killed {
                cluster.ecs.kill();
            }
            for server in &mut cluster.servers {
                server.signal(Signal::KILL);
            }
        });
        if is_ecs_killed {
            cluster.ecs.start_again();
        }
        for server in &mut cluster.servers {
            server.kill();
            server.start_again();
        }
        cluster.wait_until_level();
        crowd.judge(&cluster);
    }
    assert_equal(&mut cluster);
}

#[test]
fn a_read_at_any_copy_sees_every_acknowledged_write_r14() {
    let mut cluster = Cluster::steady(3);
    let keys = cluster.keys();
    let mut lines: Vec<Line> = cluster.servers.iter().map(Server::connect).collect();
    for round in 0..20 {
        for (primary, key) in keys.iter().enumerate() {
            eventually("the put is done", || {
                let reply = lines[primary].ask(&format!("put {key} {round}"));
                reply.starts_with("put_success") || reply.starts_with("put_update")
            });
        }
        for line in &mut lines {
            keys.iter().for_each(|key| assert_read(line, key, round));
        }
    }
    assert_equal(&mut cluster);
}

/// Reads a key until this copy returns its newest value. Until then, the copy may only refuse or
/// redirect the read.
fn assert_read(line: &mut Line, key: &str, newest: usize) {
    eventually("every copy answers", || {
        let read = line.ask(&format!("get {key}"));
        let is_read = read == format!("get_success {key} {newest}");
        assert!(is_read || read.starts_with("server_"), "after write {newest}: {read}");
        is_read
    });
}

#[test]
fn a_write_repeated_with_its_id_is_executed_once_even_by_the_next_primary_r24() {
    let mut cluster = Cluster::of(3);
    let key = cluster.keys().remove(0);
    let primary = cluster.primary(&key);
    let request = format!("with id=77:1 if=absent put {key} first");
    let done = format!("put_success {key}");
    cluster.wait_for(primary, &request, |said| said == done);
    cluster.servers[primary].kill();
    let others = [0, 1, 2].into_iter().filter(|other| *other != primary);
    let backups: Vec<_> = others.collect();
    // One of the two replicas takes over. It must remember the request, or the condition would fail
    // because the key exists.
    let mut said = String::new();
    eventually("the next primary answers", || {
        backups.iter().any(|&index| {
            said = cluster.servers[index].ask(&request);
            assert!(!said.contains("condition"), "it was done again: {said}");
            said == done
        })
    });
}

#[test]
fn sync_never_does_not_weaken_the_guarantees_of_three_copies() {
    let mut cluster = Setup::of(3).with_servers(&["--sync", "never"]).start();
    let mut crowd = Crowd::new(PATIENCE);
    crowd.run(&mut cluster, |cluster, progress| {
        progress.wait_for(300);
        cluster.servers[1].kill();
        progress.wait_for(300);
    });
    crowd.judge(&cluster);
}
