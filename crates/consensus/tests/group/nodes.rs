//! Tests of membership: nodes join, vote, are replaced and leave.

use cluster::coordinator::{Answer, NodeRole};
use consensus::{Outcome, Stop, Stored};

use crate::bench::{Bench, SECOND, assert_needs};

const DONE: Outcome = Outcome::Answered(Answer::Done);

fn hints(bench: &Bench) -> String {
    bench.node(0).status(bench.now).hints.join("\n")
}

#[test]
fn learners_are_promoted_in_pairs_up_to_five_voters_and_an_eighth_node_is_refused_r38() {
    let mut bench = Bench::of(1);
    for (at, voter_count) in (1..).zip([1, 3, 3, 5, 5, 5, 5]) {
        bench.start(at);
        bench.wait(SECOND);
        assert_eq!(bench.voters(0).len(), voter_count, "with node {at}");
    }
    assert_eq!(bench.node(0).addresses().len(), 7);
    assert!(matches!(&bench.machine(7).stop, Some(Stop::Refused(why)) if why.contains("limit")));
}

#[test]
fn status_promises_no_spare_voter_while_the_first_node_is_still_needed_r38() {
    let mut bench = Bench::of(1);
    bench.start(1);
    bench.start(2);
    let mut was_joint = false;
    for _ in 0..40 {
        while bench.advance() {
            if !bench.node(0).state().unwrap().members.outgoing.is_empty() {
                was_joint = true;
                let status = bench.node(0).status(bench.now);
                assert_eq!(status.spare_count, 0);
                assert!(status.nodes.iter().all(|node| node.role != NodeRole::Follower));
            }
        }
        bench.tick();
    }
    assert!(was_joint);
    assert_eq!(bench.node(0).status(bench.now).spare_count, 1);
}

#[test]
fn a_node_stores_a_membership_change_before_it_applies_the_change_r38() {
    assert_needs("a change of nodes applied before its commit is stored", || {
        let bench = Bench::of(3);
        bench.machines.iter().all(|(at, machine)| {
            let stored = Stored::read(&machine.folder.0, &machine.folder.1).unwrap();
            stored.state().unwrap().members == bench.node(*at).state().unwrap().members
        })
    });
}

#[test]
fn a_node_with_an_empty_folder_is_new_and_replaces_the_old_node_at_its_address_r37() {
    assert_needs("an empty folder takes a lost node's id", || {
        let mut bench = Bench::of(3);
        let lost = bench.node(2).id();
        bench.machine(2).folder = Default::default();
        bench.start(2);
        bench.register(0, 1);
        bench.wait(3 * SECOND);
        let members = &bench.node(0).state().unwrap().members;
        bench.voters(0) == ["n0", "n1", "n2"] && members.removed == [lost]
    });
}

#[test]
fn a_node_on_an_old_copy_of_its_folder_stops_when_it_hears_from_the_leader_r37() {
    assert_needs("an old copy of a folder votes", || {
        let mut bench = Bench::of(3);
        let copy = bench.machine(2).folder.clone();
        bench.register(0, 1);
        bench.wait(SECOND);
        bench.machine(2).folder = copy;
        bench.start(2);
        bench.wait(SECOND);
        matches!(bench.machine(2).stop, Some(Stop::OldFolder { .. }))
    });
}

#[test]
fn a_removed_node_stops_even_if_it_was_away_and_a_learner_takes_its_vote() {
    let mut bench = Bench::of(3);
    bench.start(3);
    let id = bench.node(2).id();
    bench.machine(2).node = None;
    bench.wait(2 * SECOND);
    assert_eq!((bench.remove(0, id), bench.voters(0)), (DONE, vec!["n0", "n1", "n3"]));
    // Stop the leader, so that the removed node must learn of its removal from a follower. It has
    // never heard of the next leader.
    bench.machine(0).node = None;
    bench.start(2);
    bench.wait(SECOND);
    assert_eq!(bench.machine(2).stop, Some(Stop::Removed));
}

#[test]
fn a_leader_hands_over_before_it_is_removed_and_the_last_voter_stays() {
    let mut bench = Bench::of(3);
    for voter_count in [2, 1] {
        let old = bench.leader().unwrap();
        let id = bench.node(old).id();
        assert_eq!(bench.remove(old, id), Outcome::NotLeader);
        let new = bench.leader().unwrap();
        assert_eq!((bench.remove(new, id), bench.voters(new).len()), (DONE, voter_count));
        assert_eq!(bench.machine(old).stop, Some(Stop::Removed));
    }
    let last = bench.leader().unwrap();
    assert!(matches!(bench.remove(last, bench.node(last).id()), Outcome::Refused(_)));
}

#[test]
fn a_removal_that_would_leave_no_majority_is_refused() {
    let mut bench = Bench::of(3);
    bench.machine(2).node = None;
    bench.wait(2 * SECOND);
    assert!(hints(&bench).contains("n2 is away") && hints(&bench).contains("one more loss"));
    assert!(matches!(bench.remove(0, bench.node(1).id()), Outcome::Refused(_)));
    assert_eq!(bench.voters(0).len(), 3);
}

#[test]
fn a_node_that_moves_with_its_folder_is_found_at_its_new_address() {
    let mut bench = Bench::of(3);
    bench.machine(5).folder = bench.machines.remove(&2).unwrap().folder;
    bench.start(5);
    bench.wait(SECOND);
    assert_eq!(bench.voters(1), ["n0", "n1", "n5"]);
}

#[test]
fn a_flag_that_contradicts_the_cluster_is_refused_and_other_differences_are_reported() {
    let mut bench = Bench::of(3);
    for (at, name, value) in
        [(3, "--replicas", "3"), (4, "--min-copies", "3"), (5, "--min-copies", "2")]
    {
        bench.machine(at).flags.insert(name.into(), value.into());
        bench.start(at);
        bench.wait(SECOND);
        let is_refused =
            matches!(&bench.machine(at).stop, Some(Stop::Refused(why)) if why.contains(name));
        assert_eq!(is_refused, at < 5, "{name} {value}");
    }
    assert_eq!(bench.node(0).status(bench.now).differing_flags, ["--min-copies"]);
}

#[test]
fn an_old_node_holds_the_format_level_back_and_may_not_join_once_it_is_raised_r48() {
    let has_level =
        |bench: &Bench, at| bench.node(at).state().unwrap().map.level() == cluster::Level::OWN;
    let mut bench = Bench::of(3);
    bench.old.extend([2, 3]);
    bench.wait(SECOND);
    bench.register(0, 1);
    bench.wait(SECOND);
    assert!(!has_level(&bench, 0));
    assert!(matches!(&bench.node(0).level_obstacles()[..], [one] if one.contains(" n2 ")));
    bench.old.remove(&2);
    bench.wait(SECOND);
    bench.start(3);
    bench.start(4);
    bench.wait(SECOND);
    assert!(matches!(&bench.machine(3).stop, Some(Stop::Refused(why)) if why.contains("0.1.17")));
    // Node 4 has the format level from a snapshot, and the others from their logs.
    for at in [0, 1, 2, 4] {
        assert!(format!("{:?}", bench.machine(at).folder).contains("needs Ringcask 0.1.17"));
        bench.start(at);
    }
    bench.wait(2 * SECOND);
    assert!([0, 1, 2, 4].iter().all(|at| has_level(&bench, *at)));
}
