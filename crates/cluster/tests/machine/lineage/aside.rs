//! Tests that a copy's files are set aside (saved in another folder) before the copy is dropped in
//! favour of another history, and in no other case (R103).

use cluster::{
    Action, CopyState, Epoch, Event, Level, Lsn, Mark, Marks, Slot, SlotMessage, Storage as _, Wait,
};
use hashring::Ring;

use super::{catching_up, checked, marked, wait_with_ecs};
use crate::host::{B, C, Host, ME, held, record, slot};
use crate::repairs::{assert_holds_unless_planted, replica};

fn folder_count(host: &Host) -> usize {
    host.actions.iter().filter(|action| **action == Action::SetAside).count()
}

/// Returns a slot that `C` has taken over with another history in epoch 3.
fn replaced(listed: Slot) -> Slot {
    Slot { term: Epoch(3), marks: Marks { replaced_in: Epoch(3), ..Marks::NONE }, ..listed }
}

/// Returns a replica of `B` in three slots, with a committed record in each.
fn replica_of_three() -> Host {
    let listed = |index| (slot(index), held(1, B, &[ME, C], None));
    let mut host = Host::new((0..3).map(listed).collect());
    let link = host.greet(B);
    for index in 0..3 {
        let commit = Some(Epoch(1).lsn(1));
        let body = SlotMessage::Prepare { commit, record: record(1, 1, "a", 9) };
        let message = cluster::Message::Slot { slot: slot(index), epoch: Epoch(1), body };
        host.step(Event::Received(link, message));
    }
    host
}

#[test]
fn a_replaced_copy_starts_from_scratch_only_after_it_was_set_aside_r103() {
    assert_holds_unless_planted("a replaced copy dropped before it is set aside", || {
        let (mut host, _) = replica(held(1, B, &[ME], None));
        host.change(vec![], vec![(slot(0), replaced(held(4, C, &[], Some(ME))))]);
        let has_reported = |host: &mut Host| {
            let link = host.greet(C);
            let commit = Epoch(3).lsn(0);
            host.tell(link, 4, SlotMessage::Open { commit, is_learner: true, above: Lsn(0) });
            host.sent().iter().any(|message| matches!(message, SlotMessage::State(_)))
        };
        wait_with_ecs(&mut host, 2);
        let has_waited = !has_reported(&mut host)
            && host.machine.copy_waits().get(&slot(0)) == Some(&Wait::SetAside);
        host.step(Event::SetAside(true));
        has_waited && has_reported(&mut host) && host.machine.copy_waits().is_empty()
    });
}

#[test]
fn a_replaced_copy_is_dropped_as_surplus_only_after_it_was_set_aside_r103() {
    let (mut host, _) = replica(held(1, B, &[ME, C], None));
    let ring = Ring::from_tokens(4, [(slot(1), B), (slot(3), C)]).unwrap();
    host.change_ring(ring, vec![(slot(0), replaced(held(4, B, &[C], None)))]);
    wait_with_ecs(&mut host, 3);
    assert!(host.storage.newest(slot(0), b"a").is_some());
    host.step(Event::SetAside(true));
    wait_with_ecs(&mut host, 3);
    assert!(host.storage.newest(slot(0), b"a").is_none());
}

#[test]
fn a_copy_that_was_replaced_before_an_upgrade_is_set_aside_after_it_r103() {
    let (mut host, _) = replica(held(1, B, &[ME], None));
    host.change(vec![], vec![(slot(0), replaced(held(3, C, &[], None)))]);
    host.restart_after_upgrade(Level(7), vec![]);
    wait_with_ecs(&mut host, 1);
    assert_eq!(folder_count(&host), 1);
    assert!(host.storage.newest(slot(0), b"a").is_some());
}

#[test]
fn the_slots_of_one_incident_share_a_folder_for_ten_minutes_r103() {
    let mut host = replica_of_three();
    for (index, seconds, expected_count) in [(0, 0, 1), (1, 590, 1), (2, 20, 2)] {
        wait_with_ecs(&mut host, seconds);
        host.change(vec![], vec![(slot(index), replaced(held(3, C, &[], None)))]);
        assert_eq!(folder_count(&host), expected_count, "slot {index}");
        host.step(Event::SetAside(true));
    }
}

#[test]
fn a_copy_written_since_the_last_set_aside_or_discarded_gets_a_new_folder_r103() {
    let mut host = replica_of_three();
    host.change(vec![], vec![(slot(1), replaced(held(3, C, &[], None)))]);
    host.step(Event::SetAside(true));

    let link = host.greet(B);
    host.tell(link, 1, SlotMessage::Prepare { commit: None, record: record(1, 2, "b", 9) });
    host.change(vec![], vec![(slot(0), replaced(held(3, C, &[], None)))]);
    assert_eq!(folder_count(&host), 2);
    host.step(Event::SetAside(true));

    host.change(vec![], vec![(slot(2), marked(CopyState::Wrong))]);
    assert_eq!(folder_count(&host), 3);
}

#[test]
fn a_learner_sets_nothing_aside_when_its_primary_has_only_restarted_twice_r103() {
    let mut host = catching_up();
    // The first restart was in epoch 1, before the copied record 1.4.
    let mut listed = checked(held(5, C, &[], Some(ME)), Mark::new(B, CopyState::Unchecked));
    listed.marks.copies[0].log_term = Epoch(1);
    host.change(vec![], vec![(slot(0), listed)]);
    wait_with_ecs(&mut host, 1);
    assert_eq!(folder_count(&host), 0);
}
