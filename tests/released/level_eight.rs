//! A cluster of 965368d5 is upgraded while it serves, held at level 7, taken back, and raised.
//!
//! At level 8 servers report the slots that wait, and the copies that they have set aside. So below
//! it the cluster goes through both, with old nodes and with new ones. The old programs must still
//! read every folder and every message.

use std::time::{Duration, Instant};

use cluster::Level;
use harness::binaries::released;
use harness::cluster::SLOT_COUNT;
use harness::copies::assert_equal;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::wait::{DEADLINE, skip};
use harness::{Cluster, Crowd, Server, eventually, kvclient};
use rustix::process::Signal;

use super::level_seven::{assert_values_at_level, restart_servers, write_values};
use super::level_six::{
    Process, released_group, take_back, upgrade_held, upgrade_some_held, wait_until_healthy,
};
use super::pinned::{assert_own_channels, pinned_databases};
use super::types::ask;
use super::{RELEASED, wait_for_format_level};
use crate::cluster::differing_copies::lose_key;

const HELD: Level = Level::COPY_MARKS;

/// The default of `ecs --rejoin-grace-ms`.
const REJOIN_GRACE: Duration = Duration::from_secs(10);

/// What programs log when they cannot read a message.
const COMPLAINTS: [&str; 3] = ["invalid message", "sent invalid", "unknown variant"];

/// Stores what needs level 7, and all that the older levels allow.
pub(super) fn write_pinned_values(cluster: &Cluster) {
    let server = &cluster.servers[0];
    write_values(cluster);
    eventually("the database is pinned", || kvclient(server, &["cluster", "pin", "3"]).code() == 0);
    let client = &mut Resp::connect(server.address());
    for request in ["SET victim again", "CONFIG SET own-channels-databases 3", "SELECT 3"] {
        assert_eq!(ask(client, request), b"+OK\r\n", "{request}");
    }
    for number in 0..50 {
        ask(client, &format!("LPUSH jobs {number:0100}"));
    }
}

pub(super) fn assert_all_at_level(cluster: &Cluster, level: Level) {
    assert_values_at_level(cluster, level);
    assert_eq!(pinned_databases(cluster), [3]);
    for server in &cluster.servers {
        let client = &mut Resp::connect(server.address());
        ask(client, "SELECT 3");
        assert_eq!(ask(client, "LLEN jobs"), b":50\r\n");
        assert_own_channels(server);
    }
    for log in cluster.nodes().chain(&cluster.servers).map(Server::log) {
        let complaint = log.lines().find(|line| COMPLAINTS.iter().any(|it| line.contains(it)));
        assert_eq!(complaint, None);
    }
}

/// Kills all servers at one moment, and has one wait out the rejoin grace before the others start (R100).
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

/// Has a server set a wrong copy aside.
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
fn a_cluster_that_is_held_at_level_7_is_used_taken_back_and_then_raised_to_level_8_r48() {
    let Some(old) = released(RELEASED[5]) else {
        return skip("this clone has no history to build the released version from");
    };
    let cluster = &mut released_group(&old);
    write_pinned_values(cluster);
    // The clients rest only while all servers are down.
    let mut crowd = Crowd::new(DEADLINE);

    crowd.run(cluster, |cluster, progress| {
        upgrade_some_held(cluster, [0, 1, 2].map(Process::Server), HELD, progress);
        discard_wrong_copy(cluster);
    });
    restart_one_alone(cluster);
    assert_all_at_level(cluster, HELD);

    crowd.run(cluster, |cluster, progress| {
        upgrade_some_held(cluster, [0, 1, 2].map(Process::Node), HELD, progress);
        restart_servers(cluster);
        discard_wrong_copy(cluster);
    });
    restart_one_alone(cluster);
    assert_all_at_level(cluster, HELD);

    crowd.run(cluster, |cluster, progress| {
        take_back(cluster, &old, progress);
        assert_all_at_level(cluster, HELD);

        upgrade_held(cluster, HELD, progress);
        assert_eq!(cluster.status().level, Some(HELD));
        kvclient_succeeds(&cluster.servers[0], &["cluster", "raise-level"]);
        wait_for_format_level(cluster);
        progress.wait_for(20);
        assert_all_at_level(cluster, Level::OWN);
    });
    crowd.assert_all_done();
    crowd.judge(cluster);
    assert_equal(cluster);
}
