//! Tests repairs and comparisons, in orders of events that simulated clusters rarely reach (R80,
//! R81). Each scenario returns whether its rule held, and must return false when its defect is
//! planted.

use std::time::Duration;

use cluster::{
    Action, Change, Epoch, Event, Link, ListRequest, Listing, Lsn, Message, Notice, Planted,
    Record, RecordName, RepairMessage, ServerId, Slot, SlotMessage, State, Storage as _,
};
use sim::hosts::disk::{Crash, Disk as _};

use crate::host::{B, C, Host, ME, held, record, slot};

pub fn assert_holds_unless_planted(defect: &'static str, scenario: fn() -> bool) {
    assert!(scenario(), "without a defect");
    let _planted = Planted::new(defect);
    assert!(!scenario(), "with {defect:?}");
}

pub fn commit(upto: Lsn) -> SlotMessage {
    SlotMessage::Commit { commit: upto, floor: Lsn(0), request_floor: Lsn(0), has_reads: true }
}

/// Returns a replica of `B` that has two committed records, and the link on which they came.
pub fn replica(listed: Slot) -> (Host, Link) {
    let mut host = Host::new(vec![(slot(0), listed)]);
    let link = host.greet(B);
    for record in [record(1, 1, "a", 9), record(1, 2, "b", 9)] {
        host.tell(link, 1, SlotMessage::Prepare { commit: None, record });
    }
    host.tell(link, 1, commit(Epoch(1).lsn(2)));
    host.storage.keep_commit_point(slot(0));
    host.wait(Duration::from_millis(20));
    host.connect_all();
    (host, link)
}

pub fn damage(host: &mut Host, record: &Record) {
    let position = host.storage.appended();
    host.storage.inner.synced(position);
    assert!(host.storage.inner.flip(slot(0), record));
}

/// Returns the repair messages that were sent, with their receivers.
fn sent_repairs(host: &Host) -> Vec<(ServerId, RepairMessage)> {
    let sent = host.actions.iter().filter_map(|action| match action {
        Action::Send(link, Message::Slot { body: SlotMessage::Repair(message), .. }) => {
            Some((link.peer(), (**message).clone()))
        }
        _ => None,
    });
    sent.collect()
}

pub fn fetched(record: &Record) -> SlotMessage {
    let name = RecordName { lsn: record.lsn, key: record.key.clone() };
    RepairMessage::Fetched { name, records: vec![record.clone()] }.into()
}

#[test]
fn a_learner_is_asked_for_a_damaged_record_too_r80() {
    assert_holds_unless_planted("a record fetched from members only", || {
        let (mut host, _) = replica(held(1, B, &[ME], Some(C)));
        let good = record(1, 1, "a", 9);
        damage(&mut host, &good);
        host.storage.inner.scrub();
        host.wait(Duration::from_millis(20));
        if sent_repairs(&host).iter().any(|(to, _)| *to == C) {
            host.tell(host.out(C), 1, fetched(&good));
        }
        host.storage.read(slot(0), b"a") == Some(good)
    });
}

#[test]
fn a_record_that_arrives_after_its_copy_was_dropped_is_not_stored_r80() {
    assert_holds_unless_planted("a late repair stored", || {
        let (mut host, link) = replica(held(1, B, &[ME], None));
        let good = record(1, 1, "a", 9);
        damage(&mut host, &good);
        host.storage.inner.scrub();
        host.wait(Duration::from_millis(20));
        let out = host.out(B);
        host.change(vec![], vec![(slot(0), held(2, B, &[], Some(ME)))]);
        host.tell(link, 2, SlotMessage::Fresh);
        host.tell(out, 1, fetched(&good));
        host.storage.is_empty(slot(0))
    });
}

#[test]
fn a_member_that_gets_no_repair_resigns_and_keeps_its_copy_r80() {
    assert_holds_unless_planted("a damaged copy given up", || {
        let (mut host, link) = replica(held(1, B, &[ME], None));
        let pending = record(1, 3, "c", 9);
        host.tell(link, 1, SlotMessage::Prepare { commit: None, record: pending.clone() });
        damage(&mut host, &pending);
        let open =
            |is_learner| SlotMessage::Open { commit: Epoch(1).lsn(2), is_learner, above: Lsn(0) };
        host.tell(link, 1, open(false));
        let resignation = Change::Resign { slot: slot(0), epoch: Epoch(1) };
        for elapsed in 1..=12 {
            host.echo(link);
            host.hear_ecs();
            host.wait(Duration::from_millis(100));
            assert!(
                elapsed >= 10 || !host.asked().contains(&resignation),
                "a repair may still come"
            );
        }
        assert!(host.asked().contains(&resignation));
        host.change(vec![], vec![(slot(0), held(2, B, &[], Some(ME)))]);
        host.tell(link, 2, open(true));
        let names_it = |message: &SlotMessage| matches!(message, SlotMessage::State(state) if state.records.iter().any(|it| it.lsn == pending.lsn));
        host.sent().iter().any(names_it) && host.storage.read(slot(0), b"a").is_some()
    });
}

#[test]
fn a_primary_reads_its_own_copy_before_a_learner_drops_an_old_one_r80() {
    assert_holds_unless_planted("an old copy dropped unread", || {
        let (mut host, _) = replica(held(1, B, &[ME], None));
        let good = record(1, 1, "a", 9);
        damage(&mut host, &good);
        host.storage.raise_tombstone_floors(&[(slot(0), Epoch(1).lsn(2))]);
        host.change(vec![], vec![(slot(0), Slot { term: Epoch(2), ..held(2, ME, &[], Some(B)) })]);
        let link = host.out(B);
        let report =
            || SlotMessage::State(State { commit: good.lsn, is_last: true, ..State::default() });
        let drops = |host: &mut Host| {
            host.wait(Duration::from_millis(50));
            host.tell(link, 2, report());
            let ticket = host.actions.iter().find_map(|action| match action {
                Action::ReadPage(ticket) if ticket.peer == ME => Some(*ticket),
                _ => None,
            });
            let drops = host.sent().contains(&SlotMessage::Fresh);
            if let Some(ticket) = ticket {
                let page = host.storage.page(slot(0), ticket.above, ticket.len_max);
                host.step(Event::PageDone(ticket, page));
            }
            drops
        };
        let has_waited = !drops(&mut host) && !drops(&mut host);
        host.tell(link, 2, fetched(&good));
        has_waited && drops(&mut host) && host.storage.read(slot(0), b"a") == Some(good.clone())
    });
}

/// Returns the replica of [`replica`] after a restart that did not find the record of `b`. Its copy
/// is unverified until it has been compared with another.
pub fn unverified(listed: Slot) -> Host {
    restarted(listed, |host| {
        host.storage.inner.hide(slot(0), &record(1, 2, "b", 9));
    })
}

/// Returns the replica of [`replica`] after it was killed and restarted. `while_down` runs in
/// between.
pub fn restarted(listed: Slot, while_down: fn(&mut Host)) -> Host {
    let (mut host, _) = replica(listed);
    let position = host.storage.appended();
    host.storage.inner.synced(position);
    host.storage.inner.crash(Crash::Kill);
    while_down(&mut host);
    host.restart();
    host.wait(Duration::from_millis(20));
    host.connect_all();
    host
}

/// Damage can uncover an uncommitted record of the same key, which the copy does not serve.
#[test]
fn the_checker_counts_a_hidden_record_as_the_newest_of_an_unverified_copy_r81() {
    let host = unverified(held(1, B, &[ME], None));
    assert!(host.machine.is_unverified(slot(0)) && host.storage.newest(slot(0), b"b").is_none());
    assert_eq!(host.storage.inner.newest_of(slot(0), b"b"), Some(Epoch(1).lsn(2)));
}

#[test]
fn an_unverified_replica_does_not_replace_the_only_other_member_r81() {
    assert_holds_unless_planted("an unverified copy removes the last other member", || {
        let mut host = unverified(held(1, B, &[ME], None));
        // This is longer than the rejoin timeout, for which any restarted server waits (R100).
        for _ in 0..130 {
            host.hear_ecs();
            host.wait(Duration::from_millis(100));
        }
        !host.asked().iter().any(|change| matches!(change, Change::Depose { .. }))
    });
}

/// Returns the listing that a copy without records sends for a comparison.
pub fn empty_listing(commit: Lsn, is_unverified: bool) -> SlotMessage {
    let listing = Listing {
        commit,
        above: Lsn(0),
        upto: commit,
        floor: commit,
        now_ms: 0,
        digest: 0,
        has_names: true,
        is_unverified,
        records: Vec::new(),
    };
    RepairMessage::Listing(listing).into()
}

fn has_a(host: &Host) -> bool {
    host.storage.newest(slot(0), b"a").is_some_and(|entry| entry.is_live)
}

#[test]
fn a_value_is_deleted_if_a_complete_copy_at_the_same_commit_point_lacks_it_r81() {
    assert_holds_unless_planted("copies compared at two commit points", || {
        let mut host = unverified(held(1, B, &[ME], None));
        let link = host.greet(B);
        host.wait(Duration::from_millis(100));
        host.tell(link, 1, empty_listing(Epoch(1).lsn(7), false));
        let has_kept = has_a(&host);
        host.wait(Duration::from_millis(100));
        host.tell(link, 1, empty_listing(Epoch(1).lsn(2), false));
        has_kept && !has_a(&host)
    });
}

/// Returns an unverified primary that has compared its copy with an unverified, empty one.
fn compared_with_unverified() -> Host {
    let mut host = unverified(held(1, B, &[ME], None));
    host.change(vec![], vec![(slot(0), Slot { term: Epoch(2), ..held(2, ME, &[B], None) })]);
    let (out, link) = (host.out(B), host.greet(B));
    let state = State { commit: Epoch(1).lsn(2), is_last: true, ..State::default() };
    host.tell(out, 2, SlotMessage::State(state));
    for _ in 0..2 {
        assert_eq!(host.machine.unverified_primary_count(), 1);
        host.echo(link);
        host.wait(Duration::from_millis(100));
        host.tell(link, 2, empty_listing(Epoch(2).lsn(0), true));
    }
    assert_eq!(host.machine.unverified_primary_count(), 0);
    host
}

#[test]
fn a_value_that_only_an_unverified_copy_lacks_stays_r81() {
    assert_holds_unless_planted("a record ended on an unverified word", || {
        has_a(&compared_with_unverified())
    });
}

#[test]
fn the_log_names_a_value_that_an_unverified_copy_may_have_deleted_r81() {
    assert_holds_unless_planted("a value that may be deleted not named", || {
        let notice = Action::Notice(Notice::MayBeDeleted(slot(0), (*b"a").into()));
        compared_with_unverified().actions.contains(&notice)
    });
}

#[test]
fn a_compared_primary_takes_the_tombstone_floor_of_the_other_member_r81() {
    assert_holds_unless_planted("a compared copy keeps its lower floor", || {
        let mut host = unverified(held(1, B, &[ME], None));
        host.change(vec![], vec![(slot(0), Slot { term: Epoch(2), ..held(2, ME, &[B], None) })]);
        let link = host.greet(B);
        let state = State { commit: Epoch(1).lsn(2), is_last: true, ..State::default() };
        host.tell(host.out(B), 2, SlotMessage::State(state));
        host.echo(link);
        host.wait(Duration::from_millis(100));
        // `B` has dropped its tombstones, so no member can tell a returning server about those
        // deletes.
        host.tell(link, 2, empty_listing(Epoch(2).lsn(0), false));
        assert_eq!(host.machine.unverified_primary_count(), 0);
        host.storage.tombstone_floor(slot(0)) == Epoch(2).lsn(0)
    });
}

#[test]
fn an_unverified_copy_shows_another_its_tombstones_below_the_floor_r81() {
    assert_holds_unless_planted("old tombstones kept to itself", || {
        let mut host = unverified(held(1, B, &[ME], None));
        let link = host.greet(B);
        let tombstone = Record::tombstone(Epoch(1).lsn(3), (*b"a").into());
        host.tell(link, 1, SlotMessage::Prepare { commit: None, record: tombstone.clone() });
        host.tell(link, 1, commit(Epoch(1).lsn(4)));
        let floor = Epoch(1).lsn(4);
        let request = ListRequest { above: Lsn(0), floor, wants_names: false, is_unverified: true };
        host.tell(link, 1, RepairMessage::List(request).into());
        sent_repairs(&host).iter().any(|(_, message)| {
            matches!(message, RepairMessage::Listing(it) if it.records.contains(&tombstone))
        })
    });
}
