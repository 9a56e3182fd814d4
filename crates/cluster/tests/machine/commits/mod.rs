//! Tests how replicas learn what is committed, how commits pause for a restore point, and which
//! writes are answered before they commit.

mod delayed_syncs;
mod early_replies;
mod hurried_floors;
mod listings;
mod open_batches;
mod restore_points;

use std::time::Duration;

use cluster::{
    Action, CommitPoint, Config, Epoch, Event, Lsn, Message, OpId, ServerId, SlotId, SlotMessage,
    Standing, State, Storage as _,
};

use crate::host::{B, C, Host, ME, held, put, record, slot};

fn point(index: u16, epoch: u32, counter: u64) -> CommitPoint {
    let epoch = Epoch(epoch);
    CommitPoint { slot: slot(index), epoch, commit: epoch.lsn(counter) }
}

/// Returns the commit points that the primary has sent: first those sent for single slots, then
/// those sent together. Discards all other messages.
fn sent_commit_points(host: &mut Host) -> (Vec<SlotId>, Vec<Vec<CommitPoint>>) {
    let (mut single, mut together) = (Vec::new(), Vec::new());
    for action in std::mem::take(&mut host.actions) {
        match action {
            Action::Send(_, Message::Slot { slot, body: SlotMessage::Commit { .. }, .. }) => {
                single.push(slot);
            }
            Action::Send(_, Message::Commits(points)) => together.push(points),
            _ => {}
        }
    }
    (single, together)
}

#[test]
fn a_replica_gets_the_commit_points_of_many_slots_in_one_message() {
    let slots = [0, 1, 2].map(|index| (slot(index), held(1, ME, &[B], None)));
    let mut host = Host::new(slots.to_vec());
    host.connect_all();
    let link = host.out(B);
    for index in 0..3 {
        let state = State { is_empty: true, is_last: true, ..State::default() };
        let body = SlotMessage::State(state);
        let message = Message::Slot { slot: slot(index), epoch: Epoch(1), body };
        host.step(Event::Received(link, message));
    }
    host.ack(link);
    host.wait(Duration::from_millis(10));
    assert_eq!(
        sent_commit_points(&mut host),
        (vec![slot(0), slot(1), slot(2)], vec![]),
        "all that goes with it"
    );
    for index in 0..3 {
        let (op, key, ask) = (OpId(index.into()), (*b"k").into(), put(b"v"));
        host.step(Event::Client { op, slot: slot(index), key, ask });
    }
    host.ack(link);
    host.wait(Duration::from_millis(10));
    let points = [0, 1, 2].map(|index| point(index, 1, 1));
    assert_eq!(sent_commit_points(&mut host), (vec![], vec![points.to_vec()]));
    host.wait(Duration::from_millis(50));
    assert_eq!(sent_commit_points(&mut host), (vec![], vec![]), "nothing has moved");
}

#[test]
fn commit_points_do_not_overtake_the_records_that_wait_for_a_map_r9() {
    let mut host = Host::new([0, 1].map(|index| (slot(index), held(1, B, &[ME], None))).to_vec());
    let link = host.greet(B);
    let zero = Lsn(0);
    let commit =
        |commit| SlotMessage::Commit { commit, floor: zero, request_floor: zero, has_reads: true };
    host.tell(link, 1, commit(Epoch(1).lsn(0)));
    let prepare = |index: u16, epoch: u32| {
        let body = SlotMessage::Prepare { commit: None, record: record(epoch, 1, "k", 1) };
        Event::Received(link, Message::Slot { slot: slot(index), epoch: Epoch(epoch), body })
    };
    host.step(prepare(1, 2));
    host.step(prepare(0, 1));
    host.step(Event::Received(link, Message::Commits(vec![point(0, 1, 1)])));
    assert_eq!(host.storage.commit_point(slot(0)), Epoch(1).lsn(0), "its record is not here yet");
    host.change(vec![], vec![(slot(1), held(2, B, &[ME], None))]);
    assert_eq!(host.storage.commit_point(slot(0)), Epoch(1).lsn(1));
    assert!(host.storage.newest(slot(0), b"k").is_some(), "it is published");
    // Commit points of a past epoch are ignored, and invalid ones close the connection.
    host.step(prepare(0, 1));
    host.change(vec![], vec![(slot(0), held(3, B, &[ME], None))]);
    host.step(Event::Received(link, Message::Commits(vec![point(0, 1, 9)])));
    assert_eq!(host.storage.commit_point(slot(0)), Epoch(1).lsn(1));
    host.actions.clear();
    let late = CommitPoint { commit: Epoch(4).lsn(1), ..point(0, 3, 1) };
    host.step(Event::Received(link, Message::Commits(vec![late])));
    assert_eq!(host.actions, [Action::Close(link)]);
}

/// Commits one record in a slot with these replicas, and waits `age_count` times the minimum age of
/// tombstones. Returns the highest tombstone floor (the lsn below which tombstones may be dropped)
/// that the replicas were sent.
fn floor_sent(backups: &[ServerId], age_count: u32) -> Lsn {
    floor_sent_after(backups, age_count, |_| {})
}

/// Like `floor_sent`, but calls `then` after the commit.
fn floor_sent_after(backups: &[ServerId], age_count: u32, then: fn(&mut Host)) -> Lsn {
    let age = Duration::from_secs(60);
    let config = Config { tombstone_age: age, ..Config::default() };
    let mut host =
        Host::with(config, Standing::Serving, vec![(slot(0), held(1, ME, backups, None))]);
    host.connect_all();
    let state = State { is_empty: true, is_last: true, ..State::default() };
    let links: Vec<_> = backups.iter().map(|backup| host.out(*backup)).collect();
    for link in &links {
        host.tell(*link, 1, SlotMessage::State(state.clone()));
    }
    links.iter().for_each(|link| host.ack(*link));
    host.ask("k", put(b"v"));
    links.iter().for_each(|link| host.ack(*link));
    then(&mut host);
    let peers: Vec<_> = backups.iter().map(|backup| host.greet(*backup)).collect();
    let end = host.now + age * age_count + age / 2;
    let mut floor_sent = Lsn(0);
    while host.now < end {
        peers.iter().for_each(|peer| host.beacon(*peer));
        host.wait(Duration::from_millis(100));
        links.iter().for_each(|link| host.ack(*link));
        for sent in host.sent() {
            if let SlotMessage::Commit { floor, .. } = sent {
                floor_sent = floor_sent.max(floor);
            }
        }
    }
    floor_sent
}

#[test]
fn the_tombstone_floor_rises_without_writes_but_waits_for_a_missing_copy_r5() {
    assert_eq!(floor_sent(&[B, C], 3), Epoch(1).lsn(1));
    assert_eq!(floor_sent(&[B], 10), Lsn(0), "one copy is missing");
    assert_eq!(floor_sent(&[B], 13), Epoch(1).lsn(1), "it does not wait for ever");
}

#[test]
fn the_floor_of_a_full_server_passes_the_last_write_with_one_filler_r79() {
    let floor = floor_sent_after(&[B, C], 1, |host| host.storage.is_low = true);
    assert_eq!(floor, Epoch(1).lsn(2));
}
