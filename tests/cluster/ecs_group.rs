//! Tests an ECS of several nodes, which fail, join and leave while clients write and read.

use crate::cluster::elastic::{self, Left, VALUE_COUNT};
use client::{Config, Coordinator, Credentials};
use cluster::coordinator::{GroupStatus, NodeRole, WholeMap};
use harness::binaries::{binary, scratch};
use harness::cluster::free_address;
use harness::crowd::Progress;
use harness::secrets::Secrets;
use harness::{
    Cluster, Crowd, Launch, Line, Setup, assert_serves_while, eventually, eventually_some, run,
};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::fs;
use std::net::Shutdown;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_secs(30);

fn three_and_three() -> Setup {
    Setup::of(3).with_nodes(3)
}

fn group(cluster: &Cluster) -> GroupStatus {
    cluster.status().group.expect("the status has the nodes")
}

fn ids(group: &GroupStatus) -> BTreeSet<String> {
    group.nodes.iter().map(|node| node.id.clone()).collect()
}

/// Kills a server and restarts it. Writes continue in between only if the ECS can decide on a
/// failover.
fn lose_a_server(cluster: &mut Cluster, progress: &Progress) {
    cluster.servers[0].kill();
    progress.wait_for(50);
    cluster.servers[0].start_again();
    cluster.wait_until_level();
}

/// Kills a node, and starts a new one with an empty folder at its address.
fn replace(cluster: &mut Cluster, index: usize) {
    let launch = cluster.joining(cluster.node(index).given_address());
    if cluster.node(index).is_running() {
        cluster.node_mut(index).kill();
    }
    *cluster.node_mut(index) = launch.start();
}

/// Removes a node with a command that may go to any node, as an operator would. Returns the reply.
fn remove(cluster: &Cluster, name: &str, config: &Config) -> String {
    let config = Config { timeout: PATIENCE, ..config.clone() };
    let mut ecs = Coordinator::new(cluster.node_addresses(), config);
    ecs.ask(&format!("remove_node {name}")).expect("the ECS answers")
}

#[test]
fn clients_and_the_map_are_unaffected_when_any_one_node_is_killed_or_paused() {
    assert_serves_while(
        &mut Setup::steady(3).with_nodes(3).start(),
        PATIENCE,
        |cluster, progress| {
            let map = cluster.ask_leader("map");
            for choose in [Cluster::leader, Cluster::follower] {
                let index = choose(cluster);
                cluster.node_mut(index).kill();
                eventually("the loss is told", || {
                    let group = group(cluster);
                    group.spare_count == 0 && !group.hints.is_empty()
                });
                progress.wait_for(50);
                cluster.node_mut(index).start_again();
                cluster.wait_for_group(3, 0);

                let index = choose(cluster);
                cluster.node(index).pause();
                eventually("the pause is told", || group(cluster).spare_count == 0);
                progress.wait_for(50);
                cluster.node(index).signal(Signal::CONT);
                assert_eq!(cluster.wait_for_group(3, 0).spare_count, 1);
            }
            eventually("the leader hears all servers", || !cluster.status().is_starting);
            assert_eq!(cluster.ask_leader("map"), map);
        },
    );
}

#[test]
fn writes_go_on_when_the_leader_and_a_server_are_killed_together() {
    assert_serves_while(&mut three_and_three().start(), PATIENCE, |cluster, progress| {
        progress.wait_for(50);
        let leader = cluster.leader();
        cluster.node_mut(leader).kill();
        lose_a_server(cluster, progress);
        cluster.node_mut(leader).start_again();
        cluster.wait_for_group(3, 0);
    });
}

#[test]
fn without_a_majority_clients_go_on_and_decisions_wait_until_a_second_node_is_back_p4() {
    assert_serves_while(&mut three_and_three().start(), PATIENCE, |cluster, progress| {
        // Only the leader survives, and it must step down by itself.
        let left = cluster.leader();
        let gone = [(left + 1) % 3, (left + 2) % 3];
        gone.iter().for_each(|index| cluster.node_mut(*index).kill());
        eventually("it steps down", || cluster.view(left).is_some_and(|it| it.leader.is_none()));
        progress.wait_for(200);
        let nodes: BTreeSet<_> = cluster.node_addresses().split(',').map(str::to_owned).collect();
        for request in ["status", &format!("leave {}", cluster.servers[1].address())] {
            let reply = cluster.node(left).ask(request);
            let named = reply.strip_prefix("error no leader; the nodes are ").expect(&reply);
            assert_eq!(named.split(',').map(str::to_owned).collect::<BTreeSet<_>>(), nodes);
        }

        cluster.servers[0].kill();
        cluster.node_mut(gone[0]).start_again();
        progress.wait_for(50);
        cluster.servers[0].start_again();
        // All servers must serve again, including the one whose leave was refused.
        cluster.wait_until_level();
    });
}

#[test]
fn a_group_grows_from_one_to_five_and_shrinks_to_three_while_clients_write() {
    assert_serves_while(&mut Cluster::of(3), PATIENCE, |cluster, progress| {
        for (voter_count, learner_count) in [(1, 1), (3, 0), (3, 1), (5, 0)] {
            cluster.start_node();
            cluster.wait_for_group(voter_count, learner_count);
            progress.wait_for(20);
        }
        let gone = [cluster.leader(), cluster.follower()];
        gone.iter().for_each(|index| cluster.node_mut(*index).kill());
        lose_a_server(cluster, progress);
        gone.iter().for_each(|index| cluster.node_mut(*index).start_again());
        assert_eq!(cluster.wait_for_group(5, 0).spare_count, 2);

        for (choose, voter_count) in [Cluster::leader, Cluster::follower].into_iter().zip([4, 3]) {
            let index = choose(cluster);
            let (id, address) = (cluster.node_id(index), cluster.node(index).address());
            let reply = remove(cluster, &address.to_string(), &cluster.config);
            assert_eq!(reply, format!("remove_node_success {id}"));
            assert_eq!(cluster.node_mut(index).ended().code(), Some(0));
            let mut again = cluster.joining(address).on(cluster.node(index).dir()).start_refused();
            assert_eq!(again.ended().code(), Some(0));
            assert!(again.log().contains("removed"), "{}", again.log());
            assert!(!ids(&cluster.wait_for_group(voter_count, 0)).contains(&id));
        }
        lose_a_server(cluster, progress);
    });
}

#[test]
fn every_node_is_replaced_at_its_address_or_by_a_spare_while_clients_write() {
    assert_serves_while(&mut three_and_three().start(), PATIENCE, |cluster, progress| {
        let first = ids(&group(cluster));
        let leader = cluster.leader();
        for index in [leader, (leader + 1) % 3] {
            replace(cluster, index);
            cluster.wait_for_group(3, 0);
            progress.wait_for(20);
        }
        let last = (leader + 2) % 3;
        let id = cluster.node_id(last);
        cluster.start_node();
        cluster.wait_for_group(3, 1);
        cluster.node_mut(last).kill();
        assert_eq!(remove(cluster, &id[..8], &cluster.config), format!("remove_node_success {id}"));
        assert!(ids(&cluster.wait_for_group(3, 0)).is_disjoint(&first));
        lose_a_server(cluster, progress);
    });
}

#[test]
fn a_server_that_knows_only_one_follower_finds_the_leader_even_if_that_follower_is_down() {
    let mut cluster = Setup::of(2).with_nodes(3).start();
    let follower = cluster.follower();
    let address = cluster.node(follower).address().to_string();
    cluster.servers.push(Launch::new(&["--bootstrap", &address, "--stay"]).start());
    cluster.wait_until_level();
    assert_serves_while(&mut cluster, PATIENCE, |cluster, progress| {
        cluster.node_mut(follower).kill();
        cluster.servers[2].kill();
        cluster.servers[2].start_again();
        cluster.wait_until_level();
        eventually("it names the leader", || {
            let leader = cluster.node(cluster.leader()).address();
            cluster.servers[2].ask("ecs") == format!("ecs_success {leader}")
        });
        progress.wait_for(50);
    });
}

#[test]
fn with_tls_and_users_a_node_needs_the_secret_and_only_an_admin_removes_one() {
    let secrets = Secrets::new(&["bob read write"]);
    let flags = secrets.flags("TLS USERS SECRET --tls-client-certs");
    let mut cluster = three_and_three().with_all(flags).with_clients(secrets.config()).start();
    let members = ids(&group(&cluster));

    // If this new node had the right secret, it would take over the vote of the node whose address
    // it uses.
    let lost = cluster.leader();
    let id = cluster.node_id(lost);
    let address = cluster.node(lost).address();
    cluster.node_mut(lost).kill();
    fs::write(secrets.path("wrong"), "theirs\n").unwrap();
    let wrong = ["--secret-file".to_owned(), secrets.path("wrong")];
    let stranger = cluster.joining(address).with_flags(wrong).start_refused();
    eventually("it is refused", || stranger.log().contains("secret"));
    let mut crowd = Crowd::new(PATIENCE);
    crowd.run(&mut cluster, lose_a_server);
    crowd.assert_all_done();
    crowd.judge(&cluster);
    // Wait, because a killed node counts as seen for 1.5 s or more, and a fast machine gets here
    // sooner.
    eventually("nobody stands in for the lost node", || group(&cluster).spare_count == 0);
    assert_eq!(ids(&group(&cluster)), members);
    drop(stranger);

    let bob = Config { credentials: Some(Credentials::new("bob", "bob-word")), ..secrets.config() };
    let refusal = remove(&cluster, &id, &bob);
    assert!(refusal.starts_with("error ") && refusal.contains("admin"), "{refusal}");
    assert_eq!(ids(&group(&cluster)), members);
    assert_eq!(remove(&cluster, &id, &secrets.config()), format!("remove_node_success {id}"));
    replace(&mut cluster, lost);
    cluster.wait_for_group(3, 0);
}

#[test]
fn a_copy_of_a_nodes_folder_is_refused_until_it_is_declared_moved() {
    let mut cluster = Setup::of(0).with_nodes(3).start_only();
    let (id, address) = (cluster.node_id(1), cluster.node(1).address());
    cluster.node_mut(1).kill();
    let home = TempDir::new_in(scratch()).unwrap();
    let copy = home.path().join("copy");
    run(Command::new("cp").arg("-a").arg(cluster.node(1).dir()).arg(&copy)).succeeded();
    let launch = cluster.joining(address).on(&copy);
    let mut refused = launch.clone().start_refused();
    assert_eq!(refused.ended().code(), Some(1));
    assert!(refused.log().contains("--moved"), "{}", refused.log());

    *cluster.node_mut(1) = launch.clone().with_flags(["--moved".to_owned()]).start();
    assert!(ids(&cluster.wait_for_group(3, 0)).contains(&id));
    // `--moved` is needed only for the first start.
    cluster.node_mut(1).kill();
    cluster.node_mut(1).start_again_as(launch);
    assert!(ids(&cluster.wait_for_group(3, 0)).contains(&id));
}

#[test]
fn a_node_that_contradicts_the_clusters_replicas_or_slots_is_refused() {
    let cluster = Setup::of(0).with_nodes(3).start_only();
    for flags in [["--replicas", "2"], ["--slots", "32"]] {
        let launch = cluster.joining(free_address()).with_flags(flags.map(str::to_owned));
        let mut refused = launch.start_refused();
        assert_eq!(refused.ended().code(), Some(1));
        assert!(refused.log().contains(flags[0]), "{}", refused.log());
        assert_eq!(group(&cluster).nodes.len(), 3);
    }
}

#[test]
fn the_status_names_a_flag_while_it_differs_between_nodes() {
    let mut cluster = Setup::of(0).with_nodes(3).start_only();
    assert_eq!(group(&cluster).differing_flags, [""; 0]);
    for index in 0..3 {
        let launch = cluster.joining(cluster.node(index).address());
        cluster.node_mut(index).kill();
        let flags = ["--min-copies", "2"].map(str::to_owned);
        cluster.node_mut(index).start_again_as(launch.with_flags(flags));
        cluster.wait_for_group(3, 0);
        let expected: &[&str] = if index < 2 { &["--min-copies"] } else { &[] };
        let status = eventually_some("the flags are compared", || {
            let status = cluster.status();
            (status.group.as_ref()?.differing_flags == expected).then_some(status)
        });
        let is_told = status.hints.iter().any(|hint| hint.contains("--min-copies"));
        assert_eq!(is_told, index < 2, "{:?}", status.hints);
    }
}

#[test]
fn a_spawned_server_is_started_only_once_even_if_the_leader_changes() {
    let home = TempDir::new_in(scratch()).unwrap();
    let starts = home.path().join("starts");
    let command = format!(
        "sh -c 'echo $$ >>\"$0\"; exec \"$@\"' '{}' '{}' -b {{ecs}} --standby -p 0 --dir {{dir}}/data",
        starts.display(),
        binary("kvserver").display(),
    );
    let mut cluster = elastic::spawning(&command).with_nodes(3).start();
    let _left = Left::of(&cluster);
    let mut seen = BTreeSet::new();
    elastic::fill(&cluster, VALUE_COUNT);
    elastic::wait_until_serving(&cluster, 4);
    let starter = (0..3).find(|index| cluster.node(*index).log().contains("process 1 started"));
    let starter = starter.expect("a node started it");
    cluster.elect(starter);
    elastic::spawned(&cluster, &mut seen);

    cluster.node_mut(starter).kill();
    eventually("the next leader hears all four", || {
        let status = cluster.status();
        !status.is_starting && status.servers.iter().filter(|server| server.is_seen).count() == 4
    });
    cluster.node_mut(starter).start_again();
    cluster.elect(starter);
    eventually("its node knows it again", || {
        let processes = elastic::spawned(&cluster, &mut seen).processes;
        matches!(&processes[..], [one] if one.state == "working")
    });
    let pids: String = seen.iter().map(|pid| format!("{pid}\n")).collect();
    assert_eq!((fs::read_to_string(&starts).unwrap(), seen.len()), (pids, 1));
    elastic::forget(seen);
}

#[test]
fn a_group_is_rebuilt_and_grows_again_and_servers_ignore_the_old_one() {
    let home = TempDir::new_in(scratch()).unwrap();
    let rebuilt = home.path().join("rebuilt");
    let maps = |cluster: &Cluster| -> Vec<_> {
        let of = |reply: String| serde_json::from_str::<WholeMap>(&reply["map_success ".len()..]);
        let maps = cluster.running().map(|server| of(server.ask("map")).unwrap());
        maps.map(|map| (map.delta.to, map.has_ecs)).collect()
    };
    assert_serves_while(&mut three_and_three().start(), PATIENCE, |cluster, progress| {
        progress.wait_for(50);
        let old = cluster.status();
        (0..3).for_each(|index| cluster.node_mut(index).kill());
        let mut rebuild = Command::new(binary("ecs"));
        rebuild.args(["rebuild", "--from", &cluster.addresses().join(","), "--dir"]).arg(&rebuilt);
        run(&mut rebuild).succeeded();

        // Restart two of the old nodes, which form a majority of their group and elect a leader.
        let before = maps(cluster);
        (1..3).for_each(|index| cluster.node_mut(index).start_again());
        eventually("all servers refuse the old leader", || cluster.status().strangers == 3);
        assert!(cluster.nodes().any(|node| node.log().contains("has replaced this ECS")));
        progress.wait_for(50);
        assert_eq!(maps(cluster), before);
        assert!(before.iter().all(|(_, has_ecs)| !has_ecs), "{before:?}");

        let address = cluster.ecs.given_address();
        cluster.ecs = Launch::new(&[]).of("ecs").at(address).on(&rebuilt).start();
        cluster.wait_until_level();
        let group = cluster.wait_for_group(1, 0);
        assert_eq!(group.generation, old.group.as_ref().unwrap().generation + 1);
        assert_eq!(group.nodes[0].role, NodeRole::Leader);
        let new = cluster.status();
        assert!(new.cluster == old.cluster && new.version >= old.version, "{new:?}");
        (1..3).for_each(|index| replace(cluster, index));
        cluster.wait_for_group(3, 0);
        cluster.ecs.kill();
        lose_a_server(cluster, progress);
    });
}

#[test]
fn garbage_on_the_port_of_every_node_harms_nothing() {
    let mut rng = fastrand::Rng::new();
    println!("seed {}", rng.get_seed());
    assert_serves_while(&mut three_and_three().start(), PATIENCE, |cluster, progress| {
        let members = ids(&group(cluster));
        for index in 0..3 {
            let noise: Vec<u8> = std::iter::repeat_with(|| rng.u8(..)).take(20_000).collect();
            for opening in ["", "node 1\n", "node 99\n", "follow 1 "] {
                for garbage in [&noise[..], &vec![b'['; 100_000], b"{\"from\":0,\"body\":7}\n"] {
                    let mut line: Line = cluster.node(index).connect();
                    // The node may close the connection before everything is sent.
                    line.try_send([opening.as_bytes(), garbage].concat()).unwrap_or_default();
                    line.stream().shutdown(Shutdown::Write).unwrap_or_default();
                    while let Some(reply) = line.next() {
                        assert!(reply.starts_with(b"error "), "{}", reply.escape_ascii());
                    }
                }
            }
        }
        assert_eq!(ids(&cluster.wait_for_group(3, 0)), members);
        lose_a_server(cluster, progress);
        assert!(cluster.nodes().all(|node| !node.log().contains("panic")));
    });
}

#[test]
fn health_exits_with_1_from_the_death_of_a_node_until_it_is_back() {
    let mut cluster = three_and_three().start();
    let nodes = cluster.node_addresses();
    let health = |seconds| {
        let words = ["--timeout", "30", "cluster", "--ecs", &nodes, "health", "--wait", seconds];
        run(Command::new(binary("kvclient")).args(words))
    };
    health("50").succeeded();
    let index = cluster.follower();
    let expected = format!("the ECS's node at {} is away", cluster.node(index).address());
    cluster.node_mut(index).kill();
    let told = health("0");
    assert!(told.code() == 1 && told.stderr.contains(&expected), "{told:?}");
    cluster.node_mut(index).start_again();
    health("50").succeeded();
}

#[test]
fn no_ecs_is_rebuilt_while_a_server_still_hears_the_old_one() {
    let cluster = Cluster::of(1);
    let home = tempfile::tempdir().expect("a folder");
    let (dir, from) = (home.path().join("refused"), cluster.addresses().join(","));
    let mut command = Command::new(binary("ecs"));
    command.args(["rebuild", "--accept-loss", "--from", &from, "--dir"]).arg(&dir);
    let refused = run(&mut command);
    assert_eq!(refused.code(), 1, "{refused:?}");
    assert!(refused.stderr.contains("end that one for good first"), "{refused:?}");
    assert!(!dir.exists(), "no new cluster begins there by mistake");
}
