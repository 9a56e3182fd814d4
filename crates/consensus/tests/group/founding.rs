//! Tests that nodes with the same flags found one cluster, and never a second (R83).

use std::collections::BTreeSet;
use std::time::Duration;

use consensus::{Action, Event, Stop};
use fastrand::Rng;

use crate::bench::{Bench, SECOND, assert_needs};

/// Long enough to found a cluster, or to replace a node.
const AMPLE: Duration = Duration::from_secs(6);

/// The cluster of a server that has outlived all nodes.
const OLD_CLUSTER: u128 = 0xAB;

fn list(addresses: &str) -> Option<Vec<String>> {
    Some(addresses.split(',').map(str::to_owned).collect())
}

/// Returns empty machines that all list each other. None is started.
fn listed(size: usize) -> Bench {
    let mut bench = Bench::default();
    for at in 0..size {
        bench.machine(at).join = Some((0..size).map(|other| format!("n{other}")).collect());
    }
    bench
}

fn start_all(bench: &mut Bench) {
    (0..bench.machines.len()).for_each(|at| bench.start(at));
}

fn started(size: usize) -> Bench {
    let mut bench = listed(size);
    start_all(&mut bench);
    bench
}

fn lose_disk(bench: &mut Bench, at: usize) {
    bench.machine(at).folder = Default::default();
    bench.start(at);
}

/// Returns the clusters that the running nodes have stored, whether founded or not.
fn stored_clusters(bench: &Bench) -> BTreeSet<u128> {
    let nodes = bench.machines.values().filter_map(|machine| machine.node.as_ref());
    nodes.filter_map(|node| Some(node.state()?.cluster)).collect()
}

/// Connects a server to each machine, and returns the clusters that welcome it.
fn welcoming_clusters(bench: &mut Bench) -> BTreeSet<u128> {
    for at in 0..bench.machines.len() {
        let connection = bench.connect(at);
        bench.step(at, Event::Closed(connection));
    }
    let welcomes = bench.to_servers.drain(..).filter_map(|action| match action {
        Action::Welcome(_, welcome) => Some(welcome.cluster),
        _ => None,
    });
    welcomes.collect()
}

/// Advances time until the first node has stored a cluster, but has not told any other node yet.
fn wait_for_proposal(bench: &mut Bench) {
    let until = bench.now + AMPLE;
    while stored_clusters(bench).is_empty() {
        assert!(bench.now < until, "no cluster is proposed");
        bench.wait(consensus::Node::TICK);
    }
}

fn has_logged(bench: &Bench, at: usize, text: &str) -> bool {
    bench.machines[&at].log.iter().any(|line| line.contains(text))
}

#[test]
fn listed_nodes_found_one_cluster_in_which_up_to_five_vote_r83() {
    for size in 1..=7 {
        let mut bench = started(size);
        bench.wait(AMPLE);
        assert_eq!(welcoming_clusters(&mut bench).len(), 1, "{size} nodes");
        for at in 0..size {
            assert_eq!(
                (bench.voters(at).len(), bench.node(at).addresses().len()),
                (size.min(5), size)
            );
        }
    }
}

#[test]
fn a_join_list_of_eight_nodes_founds_no_cluster_and_the_log_says_why() {
    let mut bench = started(8);
    bench.wait(AMPLE);
    assert!(stored_clusters(&bench).is_empty() && has_logged(&bench, 0, "more than 7 addresses"));
}

#[test]
fn a_node_finds_itself_in_the_list_under_another_name() {
    let mut bench = listed(3);
    (0..3).for_each(|at| bench.machine(at).join = list("n00,n01,n02"));
    start_all(&mut bench);
    bench.wait(AMPLE);
    assert_eq!(bench.voters(2), ["n0", "n1", "n2"]);
}

#[test]
fn an_emptied_first_node_that_starts_before_the_others_joins_its_old_cluster_r83() {
    assert_needs("a founding without word from all nodes", || {
        let mut bench = started(3);
        bench.wait(AMPLE);
        let before = welcoming_clusters(&mut bench);
        (0..3).for_each(|at| bench.machine(at).node = None);
        lose_disk(&mut bench, 0);
        bench.wait(AMPLE);
        let has_waited = has_logged(&bench, 0, "until the nodes at n1, n2 say");
        (1..3).for_each(|at| bench.start(at));
        bench.wait(AMPLE);
        has_waited && stored_clusters(&bench) == before && bench.voters(0) == ["n0", "n1", "n2"]
    });
}

#[test]
fn two_empty_nodes_found_nothing_beside_a_third_that_has_a_cluster_r83() {
    let mut bench = started(3);
    bench.wait(AMPLE);
    let before = stored_clusters(&bench);
    (0..2).for_each(|at| lose_disk(&mut bench, at));
    bench.wait(AMPLE);
    assert_eq!(stored_clusters(&bench), before);
    assert!(bench.node(2).status(bench.now).hints[0].contains("ecs rebuild"));
}

#[test]
fn only_the_first_node_of_the_list_founds_r83() {
    assert_needs("a founding by any node of the list", || {
        let mut bench = started(3);
        bench.wait(AMPLE);
        stored_clusters(&bench).len() == 1
    });
}

#[test]
fn nodes_with_lists_in_different_orders_found_nothing_r83() {
    assert_needs("a founding beside another list", || {
        let mut bench = listed(3);
        bench.machine(1).join = list("n1,n0,n2");
        start_all(&mut bench);
        bench.wait(AMPLE);
        stored_clusters(&bench).is_empty() && has_logged(&bench, 0, "has --join n1,n0,n2")
    });
}

#[test]
fn nodes_that_do_not_list_themselves_found_nothing() {
    let mut bench = listed(3);
    for (at, others) in ["n1,n2", "n0,n2", "n0,n1"].into_iter().enumerate() {
        bench.machine(at).join = list(others);
    }
    start_all(&mut bench);
    bench.wait(AMPLE);
    assert_eq!(stored_clusters(&bench), BTreeSet::new());
}

#[test]
fn a_node_whose_flags_contradict_the_new_cluster_is_refused_before_the_founding() {
    for (at, name, value) in [(2, "--replicas", "2"), (0, "--min-copies", "4")] {
        let mut bench = listed(3);
        bench.machine(at).flags.insert(name.into(), value.into());
        start_all(&mut bench);
        bench.wait(AMPLE);
        assert!(matches!(&bench.machine(at).stop, Some(Stop::Refused(why)) if why.contains(name)));
        assert_eq!(stored_clusters(&bench), BTreeSet::new());
        bench.machine(at).flags.clear();
        bench.start(at);
        bench.wait(AMPLE);
        assert_eq!(bench.voters(at).len(), 3);
    }
}

#[test]
fn no_server_is_admitted_to_a_cluster_that_one_lost_disk_would_undo_r83() {
    assert_needs("servers admitted before a majority has the cluster", || {
        let mut bench = started(3);
        wait_for_proposal(&mut bench);
        bench.cut.insert(0);
        bench.wait(AMPLE);
        let mut clusters = welcoming_clusters(&mut bench);
        lose_disk(&mut bench, 0);
        bench.cut.clear();
        bench.wait(AMPLE);
        clusters.extend(welcoming_clusters(&mut bench));
        clusters.len() == 1
    });
}

#[test]
fn a_server_with_a_map_that_connects_to_any_node_prevents_the_founding_r83() {
    for called in 0..3 {
        assert_needs("a founding beside a server with a map", || {
            let mut bench = started(3);
            bench.step(called, Event::ServerCluster(OLD_CLUSTER));
            bench.wait(AMPLE);
            stored_clusters(&bench).is_empty()
                && (0..3).all(|at| has_logged(&bench, at, "`ecs rebuild`"))
        });
    }
}

#[test]
fn servers_have_a_second_to_reach_nodes_that_have_just_started_r83() {
    assert_needs("a founding before servers can call", || {
        let mut bench = started(3);
        bench.wait(SECOND + SECOND / 5);
        bench.step(2, Event::ServerCluster(OLD_CLUSTER));
        bench.wait(AMPLE);
        stored_clusters(&bench).is_empty()
    });
}

#[test]
fn a_server_with_a_map_stops_a_founding_that_has_begun_r83() {
    for called in [&[0][..], &[1, 2], &[0, 1, 2]] {
        assert_needs("a founding finished beside a server with a map", || {
            let mut bench = started(3);
            wait_for_proposal(&mut bench);
            called.iter().for_each(|at| bench.step(*at, Event::ServerCluster(OLD_CLUSTER)));
            bench.wait(AMPLE);
            welcoming_clusters(&mut bench).is_empty()
                && called.iter().all(|at| has_logged(&bench, *at, "`ecs rebuild`"))
        });
    }
}

#[test]
fn a_founding_stays_barred_after_a_restart_r83() {
    assert_needs("a server's map forgotten at a restart", || {
        let mut bench = started(3);
        bench.step(1, Event::ServerCluster(OLD_CLUSTER));
        bench.wait(SECOND);
        start_all(&mut bench);
        bench.wait(AMPLE);
        stored_clusters(&bench).is_empty()
    });
}

#[test]
fn barred_nodes_join_a_rebuilt_cluster_r83() {
    let mut bench = started(3);
    (0..3).for_each(|at| bench.step(at, Event::ServerCluster(OLD_CLUSTER)));
    bench.wait(AMPLE);
    bench.machine(0).folder =
        Bench::from(1, |state| state.cluster = OLD_CLUSTER).machine(0).folder.clone();
    bench.start(0);
    bench.wait(AMPLE);
    assert_eq!(welcoming_clusters(&mut bench), [OLD_CLUSTER].into());
    assert_eq!(bench.voters(2), ["n0", "n1", "n2"]);
}

/// Starts nodes in random order while they crash, are partitioned, and a minority loses its disks.
/// Messages are lost, duplicated and reordered. Returns the clusters that have welcomed a server.
fn run_with_faults(seed: u64) -> BTreeSet<u128> {
    let mut rng = Rng::with_seed(seed);
    let size = if rng.bool() { 3 } else { 5 };
    let mut bench = listed(size);
    bench.sync_time = Duration::from_millis(rng.u64(..60));
    let mut losses_left = size / 2;
    let mut clusters = BTreeSet::new();
    for _ in 0..400 {
        let at = rng.usize(..size);
        let has_proposal = !stored_clusters(&bench).is_empty();
        match rng.u8(..100) {
            0..20 if bench.machine(at).node.is_none() => bench.start(at),
            20..24 if has_proposal => bench.machine(at).node = None,
            24 => bench.cut = [at].into(),
            25..30 => bench.cut.clear(),
            30..34 if has_proposal && losses_left > 0 => {
                losses_left -= 1;
                lose_disk(&mut bench, if rng.bool() { 0 } else { at });
            }
            _ => {}
        }
        bench.tick();
        rng.shuffle(bench.messages.make_contiguous());
        match rng.u8(..10) {
            0 => drop(bench.messages.pop_front()),
            1 => bench.messages.extend(bench.messages.front().cloned()),
            2 => {}
            _ => bench.wait(Duration::ZERO),
        }
        clusters.extend(welcoming_clusters(&mut bench));
    }
    bench.cut.clear();
    start_all(&mut bench);
    bench.wait(2 * AMPLE);
    clusters.extend(welcoming_clusters(&mut bench));
    if clusters.len() == 1 {
        (0..size).for_each(|at| assert_eq!(bench.voters(at).len(), size, "seed {seed}"));
    }
    clusters
}

#[test]
fn exactly_one_cluster_admits_servers_whatever_fails_during_the_founding_r83() {
    assert_needs("servers admitted before a majority has the cluster", || {
        (0..200).all(|seed| run_with_faults(seed).len() == 1)
    });
}
