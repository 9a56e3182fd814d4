//! Tests that enough copies remain when servers stop or fail.

use std::fs;
use std::process::Command;

use cluster::Standing;
use harness::binaries::binary;
use harness::cluster::SLOT_COUNT;
use harness::resp::Resp;
use harness::tool::kvclient_succeeds;
use harness::{Cluster, Launch, Server, Setup, eventually, kvclient, run};
use rustix::process::Signal;

const KEY_COUNT: usize = 100;

const TOO_FEW: &str = "without leaving the ring: fewer servers than --replicas would remain";

/// Returns a cluster with keys, whose servers run without `--stay`.
fn cluster_without_stay(server_count: usize) -> Cluster {
    let mut cluster = Setup::of(0).start_only();
    cluster.leave_on_sigterm();
    for _ in 0..server_count {
        cluster.start_server(Launch::new(&[]));
    }
    cluster.wait_until_level();
    write_keys(&cluster.servers[0]);
    cluster
}

fn write_keys(server: &Server) {
    let mut client = Resp::connect(server.address());
    for number in 0..KEY_COUNT {
        let request = format!("SET key{number} {number}");
        eventually(&request, || client.last_of(&request) == "+OK");
    }
}

fn assert_keys(server: &Server) {
    let mut client = Resp::connect(server.address());
    for number in 0..KEY_COUNT {
        let request = format!("GET key{number}");
        eventually(&request, || client.last_of(&request) == number.to_string());
    }
}

/// Waits until no slot has more than one member.
fn await_single_copies(cluster: &Cluster) {
    eventually("the others are removed", || {
        cluster.status().slots.without_backup == usize::from(SLOT_COUNT)
    });
}

/// Kills the second and the third server, and waits until the first is the only member.
fn lose_two(cluster: &mut Cluster) {
    cluster.servers[1..3].iter_mut().for_each(Server::kill);
    await_single_copies(cluster);
    assert_keys(&cluster.servers[0]);
}

/// Asserts that the first server refuses writes in both protocols, and that its errors name the
/// remedies.
fn assert_writes_are_refused(cluster: &Cluster) {
    let server = &cluster.servers[0];
    let mut client = Resp::connect(server.address());
    for request in ["SET key1 new", "DEL key1", "MSET key1 new key2 new key3 new"] {
        let reply = client.last_of(request);
        assert!(reply.starts_with("-NOREPLICAS "), "{request}: {reply}");
        assert_names_ways_out(&reply);
    }
    assert_names_ways_out(&server.ask("put key1 new"));
    assert_eq!(client.last_of("MGET key1 key2 key3"), "1 2 3");
    let hints = cluster.status().hints;
    let hint = hints.iter().find(|hint| hint.starts_with("writes to 16 slots are refused"));
    assert_names_ways_out(hint.unwrap_or_else(|| panic!("{hints:?}")));
}

fn assert_names_ways_out(text: &str) {
    let leave_at = text.find("kvclient cluster leave");
    assert!(leave_at.is_some() && leave_at < text.find("--min-copies"), "{text}");
}

#[test]
fn sigterm_to_three_servers_in_turn_leaves_the_keys_on_all_three_disks_r149() {
    let mut cluster = cluster_without_stay(3);
    let last = cluster.servers[2].address().to_string();
    for index in 0..3 {
        if index == 2 {
            await_single_copies(&cluster);
        }
        let server = &mut cluster.servers[index];
        assert_eq!(server.terminate().code(), Some(0));
        assert!(server.log().contains(TOO_FEW), "{}", server.log());
    }

    fs::remove_dir_all(cluster.servers[2].dir()).unwrap();
    cluster.servers[..2].iter_mut().for_each(Server::start_again);
    let recover = ["cluster", "recover", "--yes", &last];
    eventually("it is recovered", || kvclient(&cluster.servers[0], &recover).code() == 0);
    assert_keys(&cluster.servers[0]);
}

#[test]
fn sigterm_to_five_servers_in_turn_lets_two_leave_r149() {
    let mut cluster = cluster_without_stay(5);
    for (index, server) in cluster.servers.iter_mut().enumerate() {
        assert_eq!(server.terminate().code(), Some(0));
        assert_eq!(server.log().contains("left the ring"), index < 2, "{}", server.log());
    }
    cluster.servers[2..].iter_mut().for_each(Server::start_again);
    cluster.wait_until_level();
    assert_keys(&cluster.servers[2]);
}

#[test]
fn sigterm_to_all_servers_at_once_stops_them_and_all_come_back_r149() {
    let mut cluster = cluster_without_stay(5);
    cluster.servers.iter().for_each(|server| server.signal(Signal::TERM));
    for server in &mut cluster.servers {
        assert_eq!(server.ended().code(), Some(0));
    }
    let status = cluster.status();
    assert!(status.ring_server_count() >= 3, "{status:?}");
    for server in status.servers.iter().filter(|it| it.standing == Standing::Leaving) {
        assert_eq!(server.primary + server.backup, 0, "it would leave after its next start");
    }
    cluster.servers.iter_mut().for_each(Server::start_again);
    cluster.wait_until_level();
    assert_keys(&cluster.servers[0]);
}

#[test]
fn sigterm_counts_no_server_that_has_died_r149() {
    let mut cluster = cluster_without_stay(4);
    cluster.servers[1].kill();
    eventually("the ECS misses it", || cluster.status().servers.iter().any(|it| !it.is_seen));
    assert_eq!(cluster.servers[0].terminate().code(), Some(0));
    let log = cluster.servers[0].log();
    assert!(log.contains("the ECS sees fewer other servers than --replicas"), "{log}");
    assert!(cluster.status().servers.iter().all(|it| it.standing != Standing::Leaving));
}

#[test]
fn the_last_of_three_servers_accepts_writes_only_after_another_returns_or_leaves_r150() {
    // The fourth server leaves first. It must not count as one of the three afterwards.
    let mut cluster = Setup::of(4).with_nodes(3).start();
    cluster.order("leave", cluster.servers[3].address());
    assert_eq!(cluster.servers[3].ended().code(), Some(0));
    cluster.wait_until_level();
    write_keys(&cluster.servers[0]);
    let lost = cluster.servers[2].address().to_string();
    lose_two(&mut cluster);
    assert_writes_are_refused(&cluster);
    assert_eq!(kvclient(&cluster.servers[0], &["cluster", "health"]).code(), 2);

    cluster.servers[1].start_again();
    write_keys(&cluster.servers[0]);
    cluster.servers[1].kill();
    await_single_copies(&cluster);
    let leader = cluster.leader();
    cluster.node_mut(leader).kill();
    eventually("a new leader sees it", || cluster.status().servers.iter().any(|it| it.is_seen));
    assert_writes_are_refused(&cluster);

    kvclient_succeeds(&cluster.servers[0], &["cluster", "leave", &lost]);
    write_keys(&cluster.servers[0]);
}

#[test]
fn the_need_for_two_copies_outlasts_a_restart_and_a_rebuild_of_the_ecs_r150() {
    let mut cluster = Cluster::of(3);
    write_keys(&cluster.servers[0]);
    lose_two(&mut cluster);
    for is_rebuilt in [false, true] {
        cluster.ecs.kill();
        if is_rebuilt {
            fs::remove_dir_all(cluster.ecs.dir()).unwrap();
            let mut rebuild = Command::new(binary("ecs"));
            rebuild.args(["rebuild", "--accept-loss", "--from", &cluster.addresses()[0], "--dir"]);
            run(rebuild.arg(cluster.ecs.dir())).succeeded();
        }
        cluster.ecs.start_again();
        eventually("the ECS sees it", || cluster.status().servers.iter().any(|it| it.is_seen));
        assert_writes_are_refused(&cluster);
    }
    cluster.start_server(Launch::new(&[]));
    write_keys(&cluster.servers[0]);
}

#[test]
fn one_copy_is_enough_with_min_copies_1_r150() {
    let mut cluster = Setup::of(3).with_ecs(&["--min-copies=1"]).start();
    write_keys(&cluster.servers[0]);
    lose_two(&mut cluster);
    assert_eq!(Resp::connect(cluster.servers[0].address()).last_of("SET key1 new"), "+OK");
}

#[test]
fn a_standby_stopped_by_sigterm_blocks_no_change_of_an_application_r149() {
    let mut cluster = cluster_without_stay(2);
    let mut standby = cluster.launch().with_flags(["--standby".to_owned()]).start();
    eventually("the standby has the map", || standby.ask("info").contains(" standby "));
    assert!(standby.terminate().success());
    for words in [&["app", "add", "shop", "--store"][..], &["app", "remove", "shop", "--yes"]] {
        kvclient_succeeds(&cluster.servers[0], words);
    }
    standby.start_again();
    cluster.servers.push(standby);
    eventually("it is on standby again", || {
        cluster.status().servers.iter().any(|it| it.standing == Standing::Standby && it.is_seen)
    });
}
