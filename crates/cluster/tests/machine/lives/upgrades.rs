//! Tests a server whose ECS or data folder has a lower format level (R155).

use std::time::Duration;

use cluster::{
    Action, Config, Delta, Epoch, Event, FromEcs, Identity, Incarnation, Level, Map, Reply, Server,
    StopReason, ToEcs, Version,
};

use crate::host::{B, Host, ME, held, put, slot};

/// Returns `map` as a cluster of this format level would store it.
fn at_level(map: &Map, level: Level) -> Map {
    let mut old = Map::new(map.slot_count(), map.replica_count());
    old.apply(&Delta { level, ..map.since(Version(0)) }).unwrap();
    old
}

/// Returns the only member of slot 0, which has started on a folder of level 7 and has called the ECS.
fn unregistered() -> Host {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[], None))]);
    let identity = Identity {
        server: ME,
        address: "a:1".to_owned(),
        life: 9,
        is_complete: true,
        is_standby: false,
        brings: Epoch(0),
        pinned: cluster::Pinned::NONE,
    };
    let map = at_level(host.machine.map(), Level(7));
    host.machine = Server::new(Config::default(), identity, map, &host.storage);
    host.actions.clear();
    host.step(Event::EcsConnected);
    host
}

#[test]
fn a_server_that_is_answered_with_a_map_below_level_8_stops_and_stores_nothing_r155() {
    for (level, has_stopped) in [(Level::BASE, true), (Level(7), true), (Level::OLDEST, false)] {
        let mut host = unregistered();
        let mut delta = Delta { level, to: Version(2), ..host.machine.map().since(Version(0)) };
        delta.servers[0].1.changed = delta.to;
        let incarnation = Incarnation(1);
        let answer = FromEcs::Registered { life: 9, incarnation, delta, min_copies: None };
        host.step(Event::FromEcs(answer));
        host.wait(Duration::from_millis(20));

        assert_eq!(host.actions.contains(&Action::Stop(StopReason::OldCluster)), has_stopped);
        let has_stored = host.actions.iter().any(|it| matches!(it, Action::PersistMap(_)));
        let has_served = matches!(host.ask("k", put(b"v")), Some(Reply::Stored(_)));
        assert_eq!((has_stored, has_served), (!has_stopped, !has_stopped), "{level}");
    }
}

#[test]
fn a_server_that_is_not_answered_serves_nothing_and_keeps_registering_r155() {
    let mut host = unregistered();
    for _ in 0..60 {
        host.actions.clear();
        host.wait(Duration::from_secs(1));
        if host.actions.contains(&Action::CloseEcs) {
            host.step(Event::EcsConnected);
        }
        assert!(host.actions.iter().any(|it| matches!(it, Action::ToEcs(ToEcs::Register { .. }))));
        assert!(!host.machine.slot_status(host.now, slot(0)).can_write);
    }
}

#[test]
fn copies_with_damage_to_unknown_keys_can_be_verified_only_from_folder_level_6_r81() {
    for (level, replicas, can_verify) in [
        (Level(5), &[B][..], false),
        (Level::REPAIRS, &[B], true),
        (Level::OWN, &[B], true),
        (Level::OWN, &[], false),
    ] {
        let host = Host::new(vec![(slot(0), held(1, ME, replicas, None))]);
        let map = at_level(host.machine.map(), level);
        assert_eq!(Identity::can_verify_copies(ME, &map), can_verify, "{level}, {replicas:?}");
    }
}
