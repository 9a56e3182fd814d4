//! Tests when a closed database gets its new placement (R106).

use cluster::coordinator::{Answer, Command, Event};
use cluster::{Change, Planted, ServerId, Slot, ToEcs};
use record_names::Placement;

use crate::play::{Play, id};

/// Makes a server report that it has no key of the closed database.
fn report_no_keys(play: &mut Play, server: ServerId) {
    let connection = play.actor(server).connection.unwrap();
    let incarnation = play.map().known_servers()[&server].incarnation;
    let version = play.map().version();
    let counted = ToEcs::Counted { server, incarnation, version, key_count: 0 };
    play.step(Event::Received(connection, counted));
}

/// Pins a database, and returns whether the change waited for a server that leads no slot.
fn has_waited_for_replica() -> bool {
    let mut play = Play::with_servers(&[1, 2]);
    let (primary, replica) = (id(1), id(2));
    let led = play.map().slots().filter(|(_, listed)| listed.primary_id() == Some(replica));
    let hand_over =
        |(slot, listed): (_, &Slot)| Change::HandOver { slot, epoch: listed.epoch, to: primary };
    let changes = led.map(hand_over).collect();
    play.ask(replica, changes);
    assert!(play.map().slots().all(|(_, listed)| listed.primary_id() == Some(primary)));
    assert_eq!(play.command(Command::SetPlacement(1, Placement::Pinned)), Answer::Done);

    report_no_keys(&mut play, primary);
    let has_waited = play.map().placements().closed.is_some();
    report_no_keys(&mut play, replica);
    assert_eq!(play.map().placements().pinned.placement_of(1), Placement::Pinned);
    has_waited
}

#[test]
fn a_database_changes_its_placement_only_after_its_replicas_have_seen_it_closed_r106() {
    assert!(has_waited_for_replica());
    let _planted = Planted::new("a form changed before a replica has the map");
    assert!(!has_waited_for_replica());
}
