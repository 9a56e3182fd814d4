//! Tests that restarts under load need no failover.

use std::time::Duration;

use harness::cluster::free_address;
use harness::shim::Shim;
use harness::wait::DEADLINE;
use harness::workers::ACCUSATION;
use harness::{Cluster, Crowd, Server, Setup, assert_serves_while, kvclient};
use rustix::process::Signal;

use crate::cluster::restarts::{assert_orderly, setup_of, workers_at};

/// Restarts each server `count` times as the manual describes, while queue workers and line
/// protocol clients run.
fn roll(mut cluster: Cluster, count: usize) {
    let workers = workers_at(&cluster.servers);
    let mut crowd = Crowd::new(DEADLINE);
    crowd.run(&mut cluster, |cluster, _| {
        let server_count = cluster.servers.len();
        for index in (0..count).flat_map(|_| 0..server_count) {
            assert_eq!(cluster.servers[index].terminate().code(), Some(0));
            workers.wait_for(10);
            cluster.servers[index].start_again();
            kvclient(&cluster.servers[index], &["cluster", "health", "--wait", "60"]).succeeded();
            workers.wait_for(30);
        }
    });
    workers.assert_nothing_lost(cluster.servers[0].address());
    crowd.assert_all_done();
    crowd.judge(&cluster);
    assert_orderly(&cluster);
}

#[test]
fn a_server_that_stops_under_load_answers_its_clients_and_accuses_no_other() {
    let mut cluster = setup_of(3).start();
    let workers = workers_at(&cluster.servers[..1]);
    assert_eq!(cluster.servers[0].terminate().code(), Some(0));
    assert!(!cluster.servers[0].log().contains(ACCUSATION));
    workers.assert_nothing_lost(cluster.servers[1].address());
}

#[test]
fn a_rolling_restart_loses_no_job_and_needs_no_failover_r58() {
    roll(setup_of(3).start(), 1);
}

#[test]
#[ignore = "heavy: sixty restarts"]
fn twenty_rolling_restarts_under_thirty_workers_lose_no_job() {
    roll(setup_of(3).start(), 20);
}

#[test]
#[ignore = "heavy: six servers"]
fn six_servers_on_slow_disks_are_restarted_and_lose_no_job() {
    let shim = Shim::new();
    shim.delay_syncs(10);
    let slow = |setup: Setup, index| setup.with_launch(index, shim.launch().at(free_address()));
    roll((0..6).fold(Setup::of(6), slow).start(), 1);
}

#[test]
fn servers_that_stop_together_lose_no_job_with_the_ecs_or_without() {
    for has_ecs in [true, false] {
        let mut cluster = setup_of(3).start();
        // The third server has no clients, so it could be the first to exit.
        let mut workers = workers_at(&cluster.servers[..2]);
        if !has_ecs {
            cluster.ecs.kill();
        }
        cluster.servers.iter().for_each(|server| server.signal(Signal::TERM));
        for server in &mut cluster.servers {
            assert_eq!(server.ended().code(), Some(0));
        }
        workers.stop();
        assert_orderly(&cluster);
        if !has_ecs {
            cluster.ecs.start_again();
        }
        cluster.servers.iter_mut().rev().for_each(Server::start_again);
        workers.assert_nothing_lost(cluster.servers[0].address());
    }
}

#[test]
fn a_rolling_restart_causes_no_error_for_a_client_with_a_five_second_timeout() {
    let mut cluster = Cluster::of(3);
    assert_serves_while(&mut cluster, Duration::from_secs(5), |cluster, progress| {
        for index in 0..3 {
            progress.wait_for(100);
            assert_eq!(cluster.servers[index].terminate().code(), Some(0));
            cluster.servers[index].start_again();
            cluster.wait_until_level();
        }
        progress.wait_for(100);
    });
}
