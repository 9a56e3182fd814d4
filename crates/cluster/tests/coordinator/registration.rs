//! Tests registrations and incarnations, and what a restart does to the slots that the server
//! holds.

use std::collections::BTreeSet;

use cluster::coordinator::{Event, Settings};
use cluster::{Epoch, Incarnation, Level, Standing, ToEcs, Version};

use crate::play::{Play, id, ms, small};

/// Returns a new cluster whose first server waits a second for others.
fn gathering() -> Play {
    Play::new(Settings { gather_max: ms(1000), ..small() })
}

/// Returns the sorted members of a slot, after asserting that all slots have the same members.
fn members(play: &Play) -> Vec<u128> {
    let all: BTreeSet<Vec<u128>> = play
        .map()
        .slots()
        .map(|(_, slot)| {
            let mut members: Vec<u128> = slot.members().map(|server| server.0).collect();
            members.sort_unstable();
            members
        })
        .collect();
    assert_eq!(all.len(), 1, "{all:?}");
    all.into_iter().next().unwrap()
}

#[test]
fn servers_that_are_started_together_begin_with_all_copies() {
    let mut play = gathering();
    play.start(id(1));
    play.wait(ms(300));
    play.start_as(id(7), true, true);
    play.start(id(2));
    play.wait(ms(300));
    assert_eq!(members(&play), [], "one on standby is none of them");
    let hints = play.machine.status(play.now, 1).hints;
    assert!(
        hints[0].starts_with("the cluster is new: it begins to serve when 3 servers"),
        "{hints:?}"
    );
    play.start(id(3));
    assert_eq!(members(&play), [1, 2, 3]);
    assert_eq!(play.machine.moves().count(), 0, "nobody has anything to copy");
    assert!(play.map().slots().all(|(_, slot)| slot.epoch == Epoch(1)));
}

#[test]
fn a_new_cluster_waits_a_limited_time_for_more_servers_and_ignores_disconnected_ones() {
    let mut play = gathering();
    play.start(id(1));
    play.start(id(2));
    play.wait(ms(900));
    assert_eq!(members(&play), []);
    play.cut(id(1));
    play.wait(ms(200));
    assert_eq!(members(&play), [2]);
    play.start(id(3));
    assert_eq!(members(&play), [2], "what has begun is copied");
    play.settle();
    assert_eq!(members(&play), [2, 3]);
}

#[test]
fn a_cluster_continues_to_form_after_the_coordinator_restarts() {
    let mut play = gathering();
    play.start(id(1));
    play.start(id(2));
    play.wait(ms(500));
    play.restart_ecs(play.map().version());
    play.register(id(2));
    play.register(id(1));
    play.wait(ms(500));
    assert_eq!(members(&play), []);
    play.wait(ms(600));
    assert_eq!(members(&play), [1, 2]);
    let version = play.map().version();
    play.restart_ecs(version);
    play.register(id(1));
    play.register(id(2));
    play.wait(ms(2000));
    assert_eq!(members(&play), [1, 2]);
    assert!(play.map().slots().all(|(_, slot)| slot.epoch == Epoch(1)), "it begins once");
}

#[test]
fn a_server_that_comes_back_with_another_address_is_the_same_server() {
    let mut play = Play::with_servers(&[1, 2]);
    let connection = play.connect(id(2));
    let mut said = play.registration(id(2));
    if let ToEcs::Register { address, .. } = &mut said {
        *address = "10.0.0.9:1".to_owned();
    }
    play.step(Event::Received(connection, said));
    let known = &play.map().known_servers()[&id(2)];
    assert_eq!((known.address.as_str(), known.incarnation), ("10.0.0.9:1", Incarnation(1)));
}

#[test]
fn a_registration_on_a_servers_older_connection_is_refused() {
    let mut play = Play::with_servers(&[1, 2]);
    // The old process's registration is still in flight, on a connection that nobody has closed.
    let late = play.connect(id(2));
    let old = play.registration(id(2));
    play.actors.get_mut(&id(2)).unwrap().life = 77;
    play.register(id(2));
    play.deliver_all();
    assert_eq!(play.actor(id(2)).incarnation, Incarnation(2));
    let version = play.map().version();
    play.step(Event::Received(late, old));
    assert_eq!(play.map().version(), version);
    assert_eq!(play.closed.last(), Some(&late));
    assert_eq!(play.map().known_servers()[&id(2)].incarnation, Incarnation(2));
}

#[test]
fn a_standby_server_waits_and_a_leaving_one_stays_leaving() {
    let mut play = Play::with_servers(&[1]);
    play.start_as(id(2), true, true);
    assert_eq!(play.map().known_servers()[&id(2)].standing, Standing::Standby);
    assert!(!play.map().ring().contains(id(2)));
    play.start_as(id(2), true, false);
    assert_eq!(play.map().known_servers()[&id(2)].standing, Standing::Serving);
    play.settle();
    play.command(cluster::coordinator::Command::Leave(id(2)));
    play.start(id(2));
    assert_eq!(play.map().known_servers()[&id(2)].standing, Standing::Leaving);
    assert!(!play.map().ring().contains(id(2)));
}

#[test]
fn an_invalid_registration_closes_the_connection_and_changes_nothing() {
    let long = |len: usize| "a".repeat(len);
    for (address, version, is_taken) in [
        (long(261), Version(0), true),
        (long(262), Version(0), false),
        (String::new(), Version(0), false),
        ("a b".to_owned(), Version(0), false),
        ("a\n".to_owned(), Version(0), false),
        ("a:1".to_owned(), Version(1), false),
    ] {
        let mut play = Play::new(small());
        let connection = cluster::coordinator::ConnectionId(9);
        play.step(Event::Connected(connection));
        play.step(Event::Level(connection, Level::OWN));
        let (server, life) = (id(1), 5);
        let (is_complete, is_standby) = (true, true);
        let said = ToEcs::Register {
            server,
            address,
            life,
            is_complete,
            is_standby,
            version,
            brings: cluster::Epoch(0),
            pinned: cluster::Pinned::NONE,
        };
        play.step(Event::Received(connection, said));
        assert_eq!(play.map().known_servers().len(), usize::from(is_taken));
        assert_eq!(play.closed.is_empty(), is_taken);
    }
}

#[test]
fn registrations_beyond_the_server_limit_are_refused() {
    let settings = Settings { slot_count: 1, ..small() };
    let mut machine = cluster::coordinator::Coordinator::new(settings);
    let mut actions = Vec::new();
    for name in 0..=4096_u64 {
        let connection = cluster::coordinator::ConnectionId(name);
        let said = ToEcs::Register {
            server: id(u128::from(name)),
            address: "a:1".to_owned(),
            life: name,
            is_complete: true,
            is_standby: true,
            version: machine.map().version(),
            brings: cluster::Epoch(0),
            pinned: cluster::Pinned::NONE,
        };
        actions.clear();
        let now = cluster::Time(1);
        machine.step(now, Event::Connected(connection), &mut actions);
        machine.step(now, Event::Level(connection, Level::OWN), &mut actions);
        machine.step(now, Event::Received(connection, said), &mut actions);
        machine.step(now, Event::Closed(connection), &mut actions);
        assert_eq!(machine.map().known_servers().len() as u64, (name + 1).min(4096));
    }
}

#[test]
fn a_forgotten_server_returns_with_an_incarnation_that_it_never_had() {
    let gone = |name: u128| {
        let server = cluster::ServerInfo {
            address: "gone:1".to_owned(),
            zone: None,
            names: cluster::Names::default(),
            incarnation: Incarnation(1),
            life: 1,
            standing: Standing::Away,
            is_stopping: false,
            changed: Version(1),
        };
        (id(name), server)
    };
    let mut map = cluster::Map::new(16, 3);
    let servers = (10..2058).map(gone).collect();
    let delta = cluster::Delta {
        from: Version(0),
        to: Version(1),
        servers,
        level: Level::OWN,
        ..cluster::Delta::default()
    };
    map.apply(&delta).unwrap();
    let mut play = Play::from_snapshot(small(), &cluster::coordinator::snapshot_of(&map), &[]);
    play.start(id(1));
    assert_eq!(play.map().known_servers().len(), 2048, "one was forgotten");
    assert!(!play.map().known_servers().contains_key(&id(10)));
    play.start(id(10));
    assert!(play.actor(id(10)).incarnation > Incarnation(1), "{:?}", play.actor(id(10)));
}

#[test]
fn a_first_server_with_data_starts_all_slots_alone_at_a_higher_epoch_r1() {
    let mut play = Play::new(small());
    play.start_with_data(id(1), Epoch(40));
    play.start(id(2));
    for (_, slot) in play.map().slots() {
        assert!(slot.epoch > Epoch(40), "{slot:?}");
        assert_eq!(slot.members().collect::<Vec<_>>(), [id(1)], "the other has nothing yet");
    }
    // The server's next incarnation may not have kept the map, and reports its data again.
    play.start_with_data(id(1), Epoch(40));
    assert!(play.map().slots().all(|(_, slot)| slot.primary == Some((id(1), Incarnation(2)))));
    let known = play.map().clone();
    play.start_with_data(id(3), Epoch(7));
    assert_eq!((play.map(), play.closed.len()), (&known, 1), "one that comes later is refused");
}
