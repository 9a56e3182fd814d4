//! Tests the cluster's format level: when it rises, which servers hold it back, and which servers
//! are refused afterwards.

use cluster::coordinator::{Answer, Command, Coordinator, Event};
use cluster::{Level, Version};

use crate::play::{Play, id, ms, small};

/// Returns a settled cluster whose servers run the previous release. Server 4 does too, if it is
/// started.
fn of_last_release(names: &[u128]) -> Play {
    let mut play = Play::new(small());
    play.levels = (1..=4).map(|name| (id(name), Level::OLDEST)).collect();
    names.iter().for_each(|name| play.start(id(*name)));
    play.settle();
    play
}

fn upgrade(play: &mut Play, name: u128) {
    play.levels.remove(&id(name));
    play.start(id(name));
}

fn obstacles(play: &Play) -> Vec<String> {
    play.machine.status(play.now, 0).level_obstacles
}

#[test]
fn a_new_cluster_has_the_level_from_its_first_map_and_keeps_it_in_log_and_snapshot_r48() {
    let mut play = Play::new(small());
    (1..=3).for_each(|name| play.start(id(name)));
    assert!(play.maps[1..].iter().all(|map| map.level() == Level::OWN));
    assert_eq!(play.restored(Version(0)).map().level(), Level::OWN);
    let snapshot = play.machine.snapshot();
    let restored = Coordinator::restore(small(), Some(&snapshot), std::iter::empty()).unwrap();
    assert_eq!(restored.map().level(), Level::OWN);
}

#[test]
fn the_level_rises_when_the_last_server_is_upgraded_and_old_servers_are_then_refused_r48() {
    let mut play = of_last_release(&[1, 2, 3]);
    for (name, old_count) in [(1, 3), (2, 2), (3, 1)] {
        assert_eq!(play.map().level(), Level::OLDEST);
        assert_eq!(obstacles(&play).len(), old_count);
        upgrade(&mut play, name);
    }
    play.wait(ms(100));
    assert!(play.actors.values().all(|actor| actor.map.level() == Level::OWN));
    assert_eq!(obstacles(&play), [""; 0]);
    play.levels.insert(id(3), Level::OLDEST);
    let version = play.map().version();
    for name in [3, 4] {
        play.start(id(name));
        assert_eq!((play.actor(id(name)).connection, play.map().version()), (None, version));
    }
    let connection = play.connect(id(3));
    let why = play.machine.level_objection(connection).unwrap().to_string();
    assert!(why.contains("0.1.17 or later: upgrade this server"), "{why}");
}

#[test]
fn a_server_that_is_started_with_an_old_program_again_holds_the_level_back_r48() {
    let mut play = of_last_release(&[1, 2]);
    upgrade(&mut play, 1);
    play.levels.insert(id(1), Level::OLDEST);
    play.start(id(1));
    upgrade(&mut play, 2);
    assert_eq!(play.map().level(), Level::OLDEST);
}

#[test]
fn an_absent_server_holds_the_level_back_until_an_operator_lets_it_leave_r48() {
    for is_standby in [false, true] {
        let mut play = of_last_release(&[1, 2, 3]);
        play.start_as(id(4), true, is_standby);
        play.cut(id(4));
        (1..=3).for_each(|name| upgrade(&mut play, name));
        play.wait(ms(20_000));
        let told = obstacles(&play).join("\n");
        assert!(told.starts_with(&format!("{} (127.0.0.1:4) is not seen", id(4))), "{told}");
        assert_eq!(play.map().level(), Level::OLDEST);
        assert_eq!(play.command(Command::Leave(id(4))), Answer::Done);
        assert_eq!(play.map().level(), Level::OWN);
    }
}

#[test]
fn servers_that_registered_with_an_old_ecs_state_their_level_when_they_connect_again_r48() {
    let mut play = of_last_release(&[1, 2]);
    play.machine.set_storable_level(Level::OLDEST);
    play.levels.clear();
    for name in [1, 2] {
        play.connect(id(name));
    }
    play.wait(ms(200));
    assert_eq!(play.map().level(), Level::OLDEST, "a node of the ECS is old");
    play.machine.set_storable_level(Level::OWN);
    play.step(Event::Tick);
    assert_eq!(play.map().level(), Level::OWN);
}
