//! Tests of elections, and of which messages a leader sends to whom.

use std::time::Duration;

use cluster::coordinator::{self, Answer, Command, elastic::By};
use consensus::{Action, Event, Outcome};

use crate::bench::{Bench, SECOND, assert_needs};

fn sent_count(bench: &Bench) -> usize {
    bench.to_servers.iter().filter(|action| matches!(action, Action::ToServer(..))).count()
}

#[test]
fn no_decision_is_sent_without_a_majority_and_decisions_resume_with_one_r32() {
    assert_needs("told before it is committed", || {
        let mut bench = Bench::of(3);
        bench.cut.extend([1, 2]);
        bench.register(0, 1);
        let event =
            |it| Event::Coordinator(coordinator::Event::Command(it, Command::Rebalance(By::Bytes)));
        let command = bench.ask(0, event);
        bench.wait(2 * SECOND);
        assert_eq!((bench.leader(), bench.answers[&command]), (None, Outcome::Unknown));
        assert!(bench.node(0).status(bench.now).hints[0].contains("hears 1 of 3 voters"));
        let was_silent = sent_count(&bench) == 0;
        bench.cut.remove(&1);
        bench.wait(2 * SECOND);
        bench.register(bench.leader().unwrap(), 2);
        bench.wait(Duration::ZERO);
        // A registration is answered with two messages: the rejoin grace period and the map.
        was_silent && sent_count(&bench) == 2
    });
}

#[test]
fn a_new_coordinator_resumes_with_the_memory_of_the_previous_one_r33() {
    assert_needs("the coordinator's memory not replicated", || {
        let mut bench = Bench::from(3, |state| state.memory.merging.extend([2]));
        bench.wait(7 * SECOND);
        bench.machine(0).node = None;
        bench.wait(9 * SECOND);
        let leader = bench.node(bench.leader().unwrap()).coordinator().unwrap();
        assert_eq!(leader.memory(bench.now).merging, [2].into(), "its ten seconds have begun anew");
        bench.wait(3 * SECOND);
        [1, 2].iter().all(|at| bench.node(*at).state().unwrap().memory.merging.is_empty())
    });
}

#[test]
fn a_new_leader_gives_servers_time_to_find_it_r33() {
    assert_needs("no failure timeout after an election", || {
        let mut bench = Bench::of(3);
        bench.register(0, 1);
        bench.wait(20 * SECOND);
        bench.machine(0).node = None;
        while bench.leader().is_none() {
            bench.wait(SECOND / 40);
        }
        bench.node(bench.leader().unwrap()).coordinator().unwrap().status(bench.now, 7).is_starting
    });
}

#[test]
fn a_leader_closes_its_servers_connections_when_its_leadership_ends_r35() {
    assert_needs("connections outlive a leadership", || {
        let mut bench = Bench::of(3);
        let connection = bench.connect(0);
        bench.cut.insert(0);
        bench.wait(SECOND);
        bench
            .to_servers
            .iter()
            .any(|action| matches!(action, Action::Close(it) if *it == connection))
    });
}

#[test]
fn a_leader_that_is_cut_off_shows_operators_nothing_r36() {
    assert_needs("an operator answered without proof", || {
        let mut bench = Bench::of(3);
        bench.cut.insert(0);
        let question = bench.ask(0, Event::Confirm);
        bench.wait(SECOND);
        bench.answers[&question] == Outcome::NotLeader
    });
}

#[test]
fn a_leader_whose_disk_hangs_is_replaced_and_redirects_operators() {
    let mut bench = Bench::of(3);
    bench.sync_time = 60 * SECOND;
    bench.register(0, 1);
    bench.sync_time = Duration::ZERO;
    let question = bench.ask(0, Event::Confirm);
    bench.wait(3 * SECOND);
    assert_eq!(bench.answers[&question], Outcome::NotLeader);
    assert!(bench.leader().is_some_and(|leader| leader != 0));
}

#[test]
fn replies_to_an_earlier_heartbeat_prove_nothing_r36() {
    assert_needs("an earlier proof reused", || {
        let mut bench = Bench::of(3);
        let first = bench.ask(0, Event::Confirm);
        while bench.messages.iter().any(|(to, _)| *to != 0) {
            bench.advance();
        }
        let late = std::mem::take(&mut bench.messages);
        bench.cut.insert(0);
        let second = bench.ask(0, Event::Confirm);
        bench.messages = late;
        bench.wait(SECOND);
        assert_eq!(bench.answers[&first], Outcome::Answered(Answer::Done));
        bench.answers[&second] == Outcome::NotLeader
    });
}

#[test]
fn a_node_that_comes_back_does_not_depose_the_leader() {
    let mut bench = Bench::of(3);
    bench.cut.insert(2);
    bench.wait(10 * SECOND);
    assert_eq!(bench.node(0).status(bench.now).spare_count, 0);
    bench.cut.clear();
    bench.wait(2 * SECOND);
    let status = bench.node(0).status(bench.now);
    assert_eq!((bench.leader(), status.election_count, status.spare_count), (Some(0), 0, 1));
}

#[test]
fn nodes_whose_syncs_outlast_an_election_still_elect_and_decide() {
    let mut bench = Bench::of(3);
    bench.sync_time = Duration::from_millis(800);
    bench.machine(0).node = None;
    bench.wait(20 * SECOND);
    bench.register(bench.leader().unwrap(), 1);
    bench.wait(20 * SECOND);
    assert!(
        [1, 2].iter().all(|at| bench.node(*at).state().unwrap().map.known_servers().len() == 1)
    );
}

#[test]
fn a_node_that_was_away_for_thousands_of_decisions_catches_up_from_short_logs() {
    let mut bench = Bench::of(3);
    bench.machine(2).node = None;
    for count in 0..3000 {
        bench.register(0, count % 3);
        bench.wait(Duration::ZERO);
        assert!(!bench.node(0).is_backlogged());
    }
    bench.start(2);
    bench.wait(SECOND);
    assert_eq!(bench.node(2).state(), bench.node(0).state());
    assert!(bench.machines.values().all(|machine| machine.folder.1.len() <= 21));
}

#[test]
fn a_node_starts_even_if_a_crash_left_old_log_lines_beside_the_leaders_snapshot_r34() {
    let mut bench = Bench::of(3);
    bench.machine(2).node = None;
    let old_log = bench.machine(2).folder.1.clone();
    for _ in 0..50 {
        bench.register(0, 1);
        bench.wait(Duration::ZERO);
    }
    bench.start(2);
    bench.wait(SECOND);
    bench.register(0, 1);
    bench.wait(SECOND);
    let log = &mut bench.machine(2).folder.1;
    assert!(!old_log.is_empty() && !log.is_empty() && log[0] != old_log[0]);
    log.splice(..0, old_log);
    bench.start(2);
    bench.wait(SECOND);
    assert_eq!(bench.node(2).state(), bench.node(0).state());
}

#[test]
fn the_number_of_replies_that_wait_for_a_hung_disk_is_limited() {
    let mut bench = Bench::of(1);
    bench.sync_time = SECOND;
    let count = (1..1000).find(|_| {
        bench.register(0, 1);
        bench.node(0).is_backlogged()
    });
    assert_eq!(count, Some(86), "256 actions may wait, and each registration adds three");
    bench.wait(3 * SECOND);
    assert!(!bench.node(0).is_backlogged());
}
