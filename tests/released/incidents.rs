//! Upgrades a cluster of the last release, holds it at its format level, and puts it through
//! incidents meanwhile.
//!
//! There are two incidents: a server sets a wrong copy aside, and a server restarts alone and waits
//! for the others. Both happen with old ECS nodes and with new ones. The old programs must still be
//! able to read every folder and every message.

use std::time::{Duration, Instant};

use cluster::Level;
use harness::cluster::SLOT_COUNT;
use harness::copies::assert_equal;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::wait::DEADLINE;
use harness::{Cluster, Crowd, Server, eventually, kvclient};
use rustix::process::Signal;

use super::LAST_RELEASE;
use super::held_values::{assert_values_at_level, write_values};
use super::upgrades::{
    Process, programs_of, released_group, restart_servers, take_back, upgrade_some_held,
    wait_until_healthy,
};
use crate::cluster::differing_copies::lose_key;

const HELD: Level = Level::OLDEST;

/// The default of `ecs --rejoin-grace-ms`.
const REJOIN_GRACE: Duration = Duration::from_secs(10);

/// Kills all servers at the same instant. Restarts one, and lets it wait out the rejoin timeout
/// before the others start (R100).
fn restart_one_alone(cluster: &mut Cluster) {
    cluster.servers.iter().for_each(|server| server.signal(Signal::STOP));
    cluster.servers.iter_mut().for_each(Server::kill);
    let began_at = Instant::now();
    cluster.servers[0].start_again();
    let client = &mut Resp::connect(cluster.servers[0].address());
    eventually("the server serves alone", || {
        cluster.status().slots.without_backup == usize::from(SLOT_COUNT)
            && client.last_of("GET victim") == "again"
    });
    assert!(began_at.elapsed() >= REJOIN_GRACE, "it has not waited");
    cluster.servers[1..].iter_mut().for_each(Server::start_again);
    wait_until_healthy(cluster);
}

/// Makes a server's copy wrong, and lets the server set it aside.
fn discard_wrong_copy(cluster: &mut Cluster) {
    let wrong = *cluster.members("victim").last().unwrap();
    lose_key(&mut cluster.servers[wrong], "victim");
    cluster.wait_until_level();
    let server = &cluster.servers[wrong];
    eventually("the ECS knows of the difference", || {
        kvclient(server, &["cluster", "verify"]);
        !cluster.status().differences.is_empty()
    });
    kvclient_succeeds(server, &["cluster", "discard", "--yes", &server.address().to_string()]);
    wait_until_healthy(cluster);
    let mut names = server.dir().read_dir().unwrap().map(|entry| entry.unwrap().file_name());
    assert!(names.any(|name| name.to_string_lossy().starts_with("aside-")));
}

#[test]
#[ignore = "heavy: builds the released version"]
fn a_cluster_held_at_level_9_goes_through_incidents_and_is_rolled_back_r48() {
    let Some(old) = programs_of(LAST_RELEASE) else { return };
    let cluster = &mut released_group(&old);
    write_values(cluster);
    // The clients only pause while all servers are down.
    let mut crowd = Crowd::new(DEADLINE);

    crowd.run(cluster, |cluster, progress| {
        upgrade_some_held(cluster, [0, 1, 2].map(Process::Server), HELD, progress);
        discard_wrong_copy(cluster);
    });
    restart_one_alone(cluster);
    assert_values_at_level(cluster, HELD);

    crowd.run(cluster, |cluster, progress| {
        upgrade_some_held(cluster, [0, 1, 2].map(Process::Node), HELD, progress);
        restart_servers(cluster);
        discard_wrong_copy(cluster);
    });
    restart_one_alone(cluster);
    assert_values_at_level(cluster, HELD);

    crowd.run(cluster, |cluster, progress| {
        take_back(cluster, &old, progress);
        assert_values_at_level(cluster, HELD);
    });
    crowd.assert_all_done();
    crowd.judge(cluster);
    assert_equal(cluster);
}
