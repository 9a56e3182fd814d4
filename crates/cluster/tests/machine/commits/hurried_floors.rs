//! Tests that a compaction raises the tombstone floor (the lsn below which tombstones may be
//! dropped) earlier than usual, but still waits for the servers that need the tombstones (R188).

use std::time::Duration;

use cluster::history::{Limits, Position, RecorderId, Request, Stored};
use cluster::{Config, Epoch, Lsn, ServerId, Slot, SlotMessage, Standing, State, Storage as _};

use crate::host::{B, C, Host, ME, held, put, slot};

/// Returns the primary of a slot with these replicas, which has committed one record.
fn primary_with_record(replicas: &[ServerId]) -> Host {
    let slots = vec![(slot(0), held(1, ME, replicas, None))];
    let mut host = Host::with(Config::default(), Standing::Serving, slots);
    host.connect_all();
    let state = State { is_empty: true, is_last: true, ..State::default() };
    let links: Vec<_> = replicas.iter().map(|replica| host.out(*replica)).collect();
    for link in &links {
        host.tell(*link, 1, SlotMessage::State(state.clone()));
    }
    links.iter().for_each(|link| host.ack(*link));
    host.ask("k", put(b"v"));
    links.iter().for_each(|link| host.ack(*link));
    host
}

fn only_member() -> Host {
    let slots = vec![(slot(0), held(1, ME, &[], None))];
    let mut host = Host::with_replicas(1, Config::default(), Standing::Serving, slots);
    host.wait(Duration::from_millis(10));
    host
}

/// Keeps asking for an early rise of the tombstone floor, for a third of the tombstones' usual
/// minimum age. Returns the floor.
fn hurried_floor(host: &mut Host, replicas: &[ServerId]) -> Lsn {
    let links: Vec<_> = replicas.iter().map(|replica| host.out(*replica)).collect();
    let peers: Vec<_> = replicas.iter().map(|replica| host.greet(*replica)).collect();
    let end = host.now + Config::default().tombstone_age / 3;
    while host.now < end {
        host.machine.hurry_floors();
        peers.iter().for_each(|peer| host.beacon(*peer));
        host.wait(Duration::from_millis(100));
        links.iter().for_each(|link| host.ack(*link));
    }
    host.storage.tombstone_floor(slot(0))
}

#[test]
fn a_hurried_floor_passes_the_last_write_unless_a_copy_is_missing_r188() {
    let mut whole = primary_with_record(&[B, C]);
    assert_eq!(hurried_floor(&mut whole, &[B, C]), Epoch(1).lsn(2));

    let mut lacking = primary_with_record(&[B]);
    assert_eq!(hurried_floor(&mut lacking, &[B]), Lsn(0));
    let commit = lacking.machine.slot_status(lacking.now, slot(0)).commit;
    assert_eq!(commit, Epoch(1).lsn(1), "the slot gets no filler");
}

#[test]
fn a_hurried_floor_still_waits_for_a_history_recorder_r188() {
    const CLUSTER: u128 = 5;
    let mut host = only_member();
    host.machine.limit_history(Limits { full_hold_max: Duration::ZERO, ..Limits::default() });
    for _ in 0..5 {
        host.ask("k", put(b"v"));
    }
    let positions = vec![Position { epoch: Epoch(1), lsn: Epoch(1).lsn(2) }];
    let recorder = RecorderId(1);
    let report = Stored { recorder, positions, restorable_at_ms: None, chain_ended_at_ms: None };
    let Host { machine, storage, actions, now, .. } = &mut host;
    machine.answer_history(*now, Request::Stored(CLUSTER, report), CLUSTER, storage, actions);
    assert_eq!(hurried_floor(&mut host, &[]), Epoch(1).lsn(3));
}

#[test]
fn a_hurried_floor_passes_a_last_write_from_an_earlier_epoch_of_the_term_r188() {
    let mut host = only_member();
    host.ask("k", put(b"v"));
    host.change(vec![], vec![(slot(0), Slot { term: Epoch(1), ..held(2, ME, &[], None) })]);
    assert!(hurried_floor(&mut host, &[]) > Epoch(1).lsn(1));
}
