//! Tests of a group whose stored map is below the oldest supported format level (R155).

use cluster::coordinator::{self, Answer, Command};
use cluster::{Delta, FromEcs, Level, Map, Version};
use consensus::{Action, Event, Outcome, Stop};

use crate::bench::{Bench, SECOND, assert_needs};

const DONE: Outcome = Outcome::Answered(Answer::Done);

/// Returns the map of servers 1 and 2, as a release with this format level would have stored it.
fn map_at(level: Level) -> Map {
    let mut bench = Bench::of(1);
    register_servers(&mut bench, &[1, 2]);
    let founded = &bench.node(0).state().unwrap().map;
    let mut map = Map::new(founded.slot_count(), founded.replica_count());
    map.apply(&Delta { level, ..founded.since(Version(0)) }).unwrap();
    map
}

/// Returns a group of three nodes whose map has this format level.
fn group_at(level: Level) -> Bench {
    Bench::from(3, |state| state.map = map_at(level))
}

/// Registers `servers` at the leader. Returns how many of them get an answer.
fn register_servers(bench: &mut Bench, servers: &[u128]) -> usize {
    bench.to_servers.clear();
    let leader = bench.leader().unwrap();
    servers.iter().for_each(|server| bench.register(leader, *server));
    bench.wait(SECOND);
    let is_answer = |it: &&Action| matches!(it, Action::ToServer(_, FromEcs::Registered { .. }));
    bench.to_servers.iter().filter(is_answer).count()
}

fn level(bench: &Bench) -> Level {
    bench.node(bench.leader().unwrap()).state().unwrap().map.level()
}

/// Restarts the group without machine 2, so that no node knows which version that machine runs.
fn restart_without_third(bench: &mut Bench) {
    bench.machine(2).node = None;
    bench.start(0);
    bench.start(1);
    bench.wait(3 * SECOND);
}

fn has_stopped_for(bench: &mut Bench, at: usize, process: &str) -> bool {
    matches!(&bench.machine(at).stop, Some(Stop::OldPrograms(who)) if who.contains(process))
}

#[test]
fn registrations_are_answered_once_all_servers_have_registered_with_one_leader_r155() {
    assert_needs("a registration answered below the oldest level", || {
        let mut bench = group_at(Level(7));
        let early_count = register_servers(&mut bench, &[1]);
        bench.start(0);
        bench.wait(60 * SECOND);
        let has_waited =
            early_count + register_servers(&mut bench, &[2]) == 0 && level(&bench) == Level(7);
        register_servers(&mut bench, &[1]);
        has_waited && level(&bench) == Level::OWN && register_servers(&mut bench, &[1, 2]) == 2
    });
}

#[test]
fn an_absent_node_blocks_the_upgrade_until_it_is_started_or_removed_r155() {
    for is_lost in [false, true] {
        let mut bench = group_at(Level(7));
        let away = bench.node(2).id();
        restart_without_third(&mut bench);
        register_servers(&mut bench, &[1, 2]);
        bench.wait(60 * SECOND);
        assert_eq!((register_servers(&mut bench, &[1, 2]), level(&bench)), (0, Level(7)));
        let leader = bench.leader().unwrap();
        assert!(matches!(&bench.node(leader).level_obstacles()[..], [one] if one.contains(" n2 ")));

        if is_lost {
            assert_eq!(bench.remove(leader, away), DONE);
        } else {
            bench.start(2);
        }
        bench.wait(SECOND);
        assert_eq!((register_servers(&mut bench, &[1, 2]), level(&bench)), (2, Level::OWN));
    }
}

#[test]
fn a_stored_level_limit_below_8_survives_an_election_and_ends_with_raise_level_r155() {
    let mut bench = Bench::from(3, |state| {
        state.map = map_at(Level(7));
        state.memory.level_max = Some(Level(7));
    });
    bench.start(0);
    bench.wait(3 * SECOND);
    register_servers(&mut bench, &[1, 2]);
    assert_eq!((register_servers(&mut bench, &[1, 2]), level(&bench)), (0, Level(7)));

    let raise = |it| Event::Coordinator(coordinator::Event::Command(it, Command::RaiseLevel));
    let ticket = bench.ask(bench.leader().unwrap(), raise);
    assert_eq!((register_servers(&mut bench, &[1, 2]), level(&bench)), (2, Level::OWN));
    assert_eq!(bench.answers[&ticket], DONE);
}

#[test]
fn a_new_cluster_begins_at_level_8_while_a_node_is_away_r155() {
    let mut bench = Bench::of(3);
    restart_without_third(&mut bench);
    assert_eq!((register_servers(&mut bench, &[1]), level(&bench)), (1, Level::OLDEST));
    bench.start(2);
    bench.wait(SECOND);
    assert_eq!(level(&bench), Level::OWN);
}

#[test]
fn a_leader_stops_for_an_older_server_of_an_outdated_cluster_only_r155() {
    for (stored, server, stated, has_stopped) in [
        (Level(7), 1, Level::BASE, true),
        (Level(7), 1, Level(7), true),
        (Level(7), 1, Level::OLDEST, true),
        // Server 9 is not in the map, so it has no role, and the leader does not stop for it.
        (Level(7), 9, Level(7), false),
        (Level::OLDEST, 1, Level(7), false),
        (Level::OLDEST, 1, Level::OLDEST, false),
    ] {
        let mut bench = group_at(stored);
        bench.register_with(0, server, stated);
        bench.wait(SECOND);
        let case = format!("server {server} with {stated:?} at {stored:?}");
        assert_eq!(has_stopped_for(&mut bench, 0, "the server"), has_stopped, "{case}");
        let is_refused = bench.to_servers.iter().any(|it| matches!(it, Action::Object(..)));
        assert_eq!(is_refused, !has_stopped && stated < Level::OLDEST, "{case}");
        assert_eq!(bench.node(1).state().unwrap().map.level(), stored, "{case}");
    }
}

#[test]
fn nodes_stop_for_an_older_node_of_an_outdated_cluster_and_name_the_steps_r155() {
    for (stored, has_stopped) in [(Level(7), true), (Level::OLDEST, false)] {
        let mut bench = group_at(stored);
        bench.old.insert(2);
        bench.wait(SECOND);
        for at in [0, 1] {
            assert_eq!(has_stopped_for(&mut bench, at, "node at n2"), has_stopped, "{stored:?}");
        }
        if let Some(stop) = &bench.machine(0).stop {
            assert!(stop.to_string().ends_with(Level::UPGRADE_STEPS), "{stop}");
        }
    }
}
