//! Tests servers that pause, join, leave and restart while clients write and read.

use harness::{Cluster, Crowd, Launch, assert_serves_while, eventually};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(30);

#[test]
fn a_paused_primary_serves_no_stale_read_loses_no_write_and_rejoins_r13() {
    let mut cluster = Cluster::of(3);
    let key = cluster.keys().remove(0);
    assert_serves_while(&mut cluster, PATIENCE, |cluster, progress| {
        progress.wait_for(200);
        let done = format!("put_success {key}");
        cluster.wait_for(0, &format!("put {key} old"), |said| said == done);
        let mut old = cluster.servers[0].connect();
        cluster.servers[0].pause();
        // The server receives this request while it is paused. When it resumes, it must not answer
        // with its stale value.
        old.send(format!("get {key}\n"));
        let mut client = cluster.client(PATIENCE);
        let outcome = client.put(key.as_bytes(), b"new");
        assert!(outcome.is_done(), "somebody else takes over: {outcome:?}");
        progress.wait_for(200);
        cluster.servers[0].signal(Signal::CONT);
        let answer = old.line();
        assert_ne!(answer, format!("get_success {key} old"), "a stale read");
        cluster.wait_until_level();
        progress.wait_for(200);
    });
}

#[test]
fn a_fourth_server_joins_under_writes_without_an_error_and_takes_its_share_p6() {
    let mut cluster = Cluster::of(3);
    assert_serves_while(&mut cluster, PATIENCE, |cluster, progress| {
        progress.wait_for(400);
        let index = cluster.start_server(Launch::new(&[]));
        cluster.wait_until_level();
        let address = cluster.servers[index].address().to_string();
        let status = cluster.status();
        let server = status.servers.iter().find(|server| server.address == address);
        assert!(server.is_some_and(|server| server.primary >= 2), "{status:?}");
        progress.wait_for(200);
    });
}

/// Returns how many distinct keys a full scan finds.
fn scanned_count(client: &mut client::Client) -> usize {
    let (mut found, mut cursor) = (BTreeSet::new(), None);
    loop {
        let page = client.scan(cursor.as_ref(), 100).unwrap();
        found.extend(page.entries.into_iter().map(|(key, _)| key));
        match page.next {
            Some(next) => cursor = Some(next),
            None => return found.len(),
        }
    }
}

#[test]
fn a_scan_misses_nothing_while_a_server_joins_and_another_dies_p6() {
    let mut cluster = Cluster::of(3);
    let mut client = cluster.client(PATIENCE);
    let entries: Vec<(String, String)> =
        (0..2000).map(|number| (format!("scanned-{number}"), "v".repeat(100))).collect();
    let refused = client.mput(&entries).into_iter().find(|outcome| !outcome.is_done());
    assert!(refused.is_none(), "{refused:?}");
    cluster.start_server(Launch::new(&[]));
    let mut count = 0;
    while cluster.status().slots.complete < usize::from(cluster.status().slot_count) || count == 0 {
        assert_eq!(scanned_count(&mut client), entries.len(), "scan {count} of the join");
        count += 1;
    }
    cluster.servers[0].kill();
    assert_eq!(scanned_count(&mut client), entries.len(), "after a kill");
}

#[test]
fn a_server_that_gets_sigterm_hands_everything_over_and_exits_with_0_p6() {
    // Without `--stay`, SIGTERM makes a server leave the ring.
    let mut cluster = Cluster::of(3);
    cluster.leave_on_sigterm();
    let index = cluster.start_server(Launch::new(&[]));
    cluster.wait_until_level();
    assert_serves_while(&mut cluster, PATIENCE, |cluster, progress| {
        progress.wait_for(300);
        assert_eq!(cluster.servers[index].terminate().code(), Some(0));
        progress.wait_for(300);
        cluster.wait_until_level();
    });
}

/// Returns a cluster whose first server has received SIGTERM, and cannot hand its slots over
/// because the ECS is paused.
fn stuck_while_leaving() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.leave_on_sigterm();
    let index = cluster.start_server(Launch::new(&[]));
    cluster.wait_until_level();
    cluster.servers.swap(0, index);
    cluster.ecs.pause();
    cluster.servers[0].signal(Signal::TERM);
    eventually("it hands over", || cluster.servers[0].log().contains("handing over"));
    cluster
}

#[test]
fn a_server_that_loses_its_ecs_during_a_hand_over_stops_soon_and_stays_a_member() {
    let mut cluster = stuck_while_leaving();
    let begun_at = Instant::now();
    cluster.ecs.kill();
    assert_eq!(cluster.servers[0].ended().code(), Some(0));
    assert!(begun_at.elapsed() >= Duration::from_secs(4), "an ECS may be restarted meanwhile");
    let log = cluster.servers[0].log();
    assert!(log.contains("stopping without leaving the ring: the ECS cannot be reached"), "{log}");
    assert!(log.trim_end().ends_with(" s"), "it stopped in good order: {log}");
    cluster.ecs.start_again();
    cluster.servers[0].start_again();
    cluster.wait_until_level();
}

#[test]
fn a_second_signal_stops_a_server_at_once_during_its_hand_over() {
    let mut cluster = stuck_while_leaving();
    cluster.servers[0].signal(Signal::INT);
    assert_eq!(cluster.servers[0].ended().code(), Some(0));
    let log = cluster.servers[0].log();
    assert!(log.contains("second signal"), "{log}");
}

#[test]
fn the_leave_command_empties_a_server() {
    let mut cluster = Cluster::of(4);
    let mut crowd = Crowd::new(PATIENCE);
    crowd.run(&mut cluster, |cluster, progress| {
        progress.wait_for(200);
        let address = cluster.servers[1].address();
        cluster.order("leave", address);
        eventually("it has nothing", || {
            let status = cluster.status();
            let server = status.servers.iter().find(|server| server.address == address.to_string());
            let server = server.expect("the ECS remembers it");
            server.owned + server.primary + server.backup + server.learner == 0
        });
        progress.wait_for(200);
    });
    crowd.assert_all_done();
    crowd.judge(&cluster);
}

#[test]
fn servers_killed_in_the_middle_of_a_join_lose_nothing_p6() {
    let mut cluster = Cluster::of(3);
    assert_serves_while(&mut cluster, PATIENCE, |cluster, progress| {
        progress.wait_for(300);
        let index = cluster.start_server(Launch::new(&[]));
        cluster.servers[index].kill();
        progress.wait_for(100);
        cluster.servers[index].start_again();
        cluster.servers[0].kill();
        progress.wait_for(100);
        cluster.servers[0].start_again();
        cluster.wait_until_level();
    });
}
