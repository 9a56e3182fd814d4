//! Tests that a released cluster below format level 9 serves nothing until its level is raised
//! (R155). It may have to wait for a lost server, for the end of a hold, or for a new ECS folder.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use cluster::Level;
use harness::binaries::{binary, top};
use harness::cluster::free_address;
use harness::tool::kvclient_succeeds;
use harness::wait::DEADLINE;
use harness::{Cluster, Launch, Server, eventually, eventually_some, kvclient, run};

use super::busy::{assert_transfers, busy_folders};
use super::{
    LAST_RELEASE, RELEASED, assert_replies, copy_of, ecs_on, server_folders, start_servers,
    wait_for_format_level,
};

/// With this flag, an ECS that wrongly made decisions would soon give a lost server's slots to
/// others.
const SHORT_REJOIN_GRACE: &str = "--rejoin-grace-ms=1000";

/// Longer than a failover and the rejoin timeout together.
const WATCH_TIME: Duration = Duration::from_secs(3);

/// Returns the folders of the idle, killed clusters of the releases below level 9.
fn idle_folders() -> impl Iterator<Item = PathBuf> {
    let released = top().join("tests/released");
    RELEASED[..7].iter().map(move |commit| released.join(commit).join("killed/cluster"))
}

/// Asserts that the cluster has every write that the old cluster in `folder` acknowledged.
fn assert_has_all_writes(folder: &Path, servers: &[Server]) {
    if folder.join("transfers").exists() {
        assert_transfers(folder, &servers[0]);
    } else {
        assert_replies(folder, servers.iter());
    }
}

/// Waits until the ECS is in contact with all running servers, and reports only one obstacle to
/// raising the level. Returns that obstacle.
fn only_obstacle(cluster: &Cluster) -> String {
    eventually_some("one obstacle is left", || {
        let mut status = cluster.status();
        let seen_count = status.servers.iter().filter(|server| server.is_seen).count();
        let is_heard = seen_count == cluster.servers.len() && status.level_obstacles.len() == 1;
        status.level_obstacles.pop().filter(|_| is_heard)
    })
}

/// Asserts that the status shows `obstacle` to the operator, and that nothing is served or decided
/// during `time`.
fn assert_waits(cluster: &Cluster, obstacle: &str, time: Duration) {
    let began_at = Instant::now();
    let version = cluster.status().version;
    let shown = kvclient(&cluster.servers[0], &["cluster", "status"]).stdout;
    assert!(shown.contains("serves nothing") && shown.contains(obstacle), "{shown}");
    eventually("the time is over", || {
        let status = cluster.status();
        assert!(status.level < Some(Level::OLDEST) && status.version == version, "{status:?}");
        for server in &cluster.servers {
            for request in ["get city", "get account1", "put new value"] {
                assert_eq!(server.ask(request), "server_stopped", "{request}");
            }
        }
        began_at.elapsed() >= time
    });
}

fn assert_health_fails(cluster: &Cluster) {
    let health = kvclient(&cluster.servers[0], &["cluster", "health"]);
    assert!(health.code() == 2 && health.stderr.contains("format level"), "{health:?}");
    let verify = kvclient(&cluster.servers[0], &["cluster", "verify"]);
    assert!(verify.code() == 1 && verify.stderr.contains("format level"), "{verify:?}");
}

/// Starts the cluster in `folder` without one of its servers. After `time`, the operator gives that
/// server up.
fn assert_opens_without_server(folder: &Path, lost_index: usize, time: Duration) {
    let copy = copy_of(folder);
    let mut servers = server_folders(copy.path());
    fs::remove_dir_all(servers.remove(lost_index % servers.len())).unwrap();
    let mut cluster = ecs_on(copy.path()).with_ecs(&[SHORT_REJOIN_GRACE]).start_only();
    start_servers(&mut cluster, &servers);

    let obstacle = only_obstacle(&cluster);
    let lost = cluster.status().servers.into_iter().find(|server| !server.is_seen).unwrap();
    let id = lost.id.to_string();
    assert!(obstacle.contains(&lost.address), "{obstacle}");
    assert!(obstacle.contains(&format!("kvclient cluster leave {id}")), "{obstacle}");
    assert_waits(&cluster, &obstacle, time);
    assert_health_fails(&cluster);

    kvclient_succeeds(&cluster.servers[0], &["cluster", "leave", &id]);
    wait_for_format_level(&cluster);
    assert_has_all_writes(folder, &cluster.servers);
    cluster.wait_until_level();
    assert!(cluster.client(DEADLINE).put(b"new", b"value").is_done());
}

#[test]
fn an_idle_cluster_waits_for_a_lost_server_and_opens_intact_once_it_is_removed_r155() {
    for (index, folder) in idle_folders().enumerate() {
        assert_opens_without_server(&folder, index, Duration::ZERO);
    }
}

#[test]
fn a_busy_cluster_does_not_fail_over_a_lost_server_and_opens_intact_once_it_is_removed_r155() {
    // The last folder loses the server that was joining.
    for (index, folder) in busy_folders().enumerate() {
        assert_opens_without_server(&folder, index, WATCH_TIME);
    }
}

#[test]
fn a_cluster_at_level_9_does_not_wait_for_a_lost_server_r155() {
    let folder = top().join("tests/released").join(LAST_RELEASE).join("killed/cluster");
    let copy = copy_of(&folder);
    let mut cluster = ecs_on(copy.path()).start_only();
    start_servers(&mut cluster, &server_folders(copy.path())[1..]);
    assert_has_all_writes(&folder, &cluster.servers);
    assert_eq!(cluster.status().level, Some(Level::OLDEST));
}

#[test]
fn a_stored_hold_below_level_9_waits_until_an_operator_raises_it_r155() {
    let folder = top().join("tests/released/965368d5/held");
    let copy = copy_of(&folder);
    let mut cluster = ecs_on(copy.path()).with_ecs(&[SHORT_REJOIN_GRACE]).start_only();
    start_servers(&mut cluster, &server_folders(copy.path()));
    let obstacle = only_obstacle(&cluster);
    assert!(obstacle.contains("held at level 6") && obstacle.contains("raise-level"), "{obstacle}");
    assert_waits(&cluster, &obstacle, WATCH_TIME);
    assert_health_fails(&cluster);

    kvclient_succeeds(&cluster.servers[0], &["cluster", "raise-level"]);
    wait_for_format_level(&cluster);
    assert_has_all_writes(&folder, &cluster.servers);
    kvclient_succeeds(&cluster.servers[0], &["cluster", "health", "--settled", "--wait", "150"]);
}

#[test]
fn max_format_level_8_still_raises_a_released_cluster_to_level_9_r155() {
    let folder = idle_folders().last().unwrap();
    let copy = copy_of(&folder);
    let mut cluster = ecs_on(copy.path()).with_ecs(&["--max-format-level", "8"]).start_only();
    start_servers(&mut cluster, &server_folders(copy.path()));
    assert_has_all_writes(&folder, &cluster.servers);
    assert_eq!(cluster.status().level, Some(Level::OLDEST));
    assert!(only_obstacle(&cluster).contains("held at level 9"));
}

#[test]
fn the_lost_folder_of_a_released_ecs_is_rebuilt_from_its_servers_r155() {
    for folder in idle_folders().chain(busy_folders()) {
        let copy = copy_of(&folder);
        let ecs_folder = copy.path().join("ecs");
        fs::remove_dir_all(&ecs_folder).unwrap();
        let ecs_address = free_address();
        let launch = Launch::new(&["--stay", "--bootstrap", &ecs_address.to_string()]);
        let start = |server: &PathBuf| launch.clone().on(server).start();
        let servers: Vec<_> = server_folders(copy.path()).iter().map(start).collect();

        // The servers have new ports, so nobody answers at the addresses in their maps.
        let addresses: Vec<_> = servers.iter().map(|server| server.address().to_string()).collect();
        let mut rebuild = Command::new(binary("ecs"));
        rebuild.args(["rebuild", "--accept-loss", "--from", &addresses.join(",")]);
        run(rebuild.arg("--dir").arg(&ecs_folder)).succeeded();
        let _ecs = Launch::new(&[]).of("ecs").at(ecs_address).on(&ecs_folder).start();
        kvclient_succeeds(&servers[0], &["cluster", "health", "--settled", "--wait", "150"]);
        assert_has_all_writes(&folder, &servers);
    }
}
