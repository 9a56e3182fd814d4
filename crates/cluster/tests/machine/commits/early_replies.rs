//! Tests when a primary answers a relaxed write before the write commits (R139 to R146).

use cluster::history::{Answer, Reply as HistoryReply, Request, RestorePointId, Take};
use cluster::txn::Step;
use cluster::{Action, Ask, Bytes, Durability, Event, Link, Message, OpId, Reply, Storage as _};
use sim::hosts::disk::Disk as _;

use crate::heard::{Heard, assert_caught};
use crate::host::{B, C, Host, put, slot};
use crate::moves::state;
use crate::reads::ms;
use crate::stalls::{primary, promoted_after};
use crate::votes::{lock, name, replicated, take, vote};

const TAKE: Take = Take { id: RestorePointId(1), recorder: None, pause_max_ms: 50 };

/// Returns a primary that syncs only when the test says so, and the connection to its replica.
pub fn unsynced() -> (Host, Link) {
    let mut host = replicated();
    let link = host.out(B);
    host.ack(link);
    host.syncs = false;
    (host, link)
}

/// Sends a relaxed put as a client, and reports at once that the primary has written the record to
/// the kernel.
pub fn write(host: &mut Host) -> OpId {
    let op = OpId(1000 + host.storage.appended().0);
    host.step(Event::of_client(op, slot(0), (*b"k").into(), put(b"v"), Durability::Relaxed(0)));
    host.step(Event::Written(host.storage.appended()));
    op
}

/// Returns whether a relaxed put is answered when both members have written it.
pub fn is_answered_early(host: &mut Host, link: Link) -> bool {
    let op = write(host);
    assert_eq!(host.reply(op), None, "the replica has not written it");
    host.step(Event::Received(link, Message::Written { upto: host.count(link) }));
    host.reply(op).is_some()
}

pub fn sync(host: &mut Host) {
    host.step(Event::Durable(host.storage.appended()));
}

pub fn ask(host: &mut Host, request: Request) -> HistoryReply {
    let Host { machine, storage, actions, now, .. } = host;
    let Answer::Now(reply) = machine.answer_history(*now, request, 1, storage, actions) else {
        panic!("it needs no disk");
    };
    reply
}

#[test]
fn a_written_report_on_an_earlier_connection_allows_no_early_reply_r139() {
    assert_caught(&["a write reported on an earlier connection"], || {
        let (mut host, old) = unsynced();
        let op = write(&mut host);
        host.actions.clear();
        host.step(Event::Closed(old));
        host.wait(ms(80));
        host.connect_all();
        state(&mut host, B);
        let new = host.out(B);
        assert_ne!(new, old);
        host.step(Event::Received(old, Message::Written { upto: host.count(new) }));
        host.reply(op).is_none()
    });
}

#[test]
fn a_get_of_an_expired_relaxed_value_waits_for_a_pending_vote_r76() {
    assert_caught(&["an expiry told before a pending vote"], || {
        let (mut host, link) = unsynced();
        let value = Bytes::from(*b"old");
        let ask = Ask::Put { value, expires_at_ms: Some(5), condition: None, request: None };
        let op = OpId(1000);
        host.step(Event::of_client(op, slot(0), (*b"k").into(), ask, Durability::Relaxed(0)));
        host.step(Event::Written(host.storage.appended()));
        host.step(Event::Received(link, Message::Written { upto: host.count(link) }));
        assert!(host.reply(op).is_some());

        // A transaction reads the value before it expires, and votes to change it.
        take(&mut host, [lock(1, "k"), vote(1, "k")]);
        host.storage.inner.set_clock(5);
        let get = host.send(slot(0), b"k", Ask::Get);
        let has_waited = host.reply(get).is_none();
        sync(&mut host);
        host.ack(link);
        take(&mut host, [Step::Resolve(name(1), false)]);
        sync(&mut host);
        host.ack(link);
        let read = host.actions.iter().find_map(|action| match action {
            Action::Read { ticket, .. } => Some(ticket.clone()),
            _ => None,
        });
        read.into_iter().for_each(|ticket| host.step(Event::ReadDone { ticket, value: None }));
        has_waited && host.reply(get) == Some(Reply::Value(None))
    });
}

#[test]
fn a_learner_joins_only_when_it_has_every_write_that_was_answered_r142() {
    let defects = ["a learner promoted by the commit point", "an early reply without a joiner"];
    assert_caught(&defects, || {
        let (mut host, link) = primary();
        host.syncs = false;
        let mut is_counted = false;
        // The learner has every committed record, but never the last write that was answered.
        let after = promoted_after(&mut host, |host| {
            Heard::of(C).both(host);
            if is_counted {
                return;
            }
            let position = host.storage.appended();
            let message_count = host.count(link);
            let op = write(host);
            is_counted = host.reply(op).is_none();
            if !is_counted {
                host.step(Event::Durable(position));
                host.ack_upto(link, message_count);
            }
        });
        is_counted && after.is_none()
    });
}

#[test]
fn early_replies_stop_while_the_primary_s_sync_is_100_ms_late_r143() {
    assert_caught(&["early replies on a hanging disk"], || {
        [(99, true), (100, false)].into_iter().all(|(late_ms, is_early)| {
            let (mut host, link) = unsynced();
            assert!(is_answered_early(&mut host, link));
            host.ack(link);
            host.now = host.now + ms(late_ms);
            let was_early = is_answered_early(&mut host, link);
            sync(&mut host);
            was_early == is_early && is_answered_early(&mut host, link)
        })
    });
}

#[test]
fn early_replies_stop_while_a_replica_s_acknowledgement_is_200_ms_late_r143() {
    assert_caught(&["early replies on a hanging disk"], || {
        [(199, true), (200, false)].into_iter().all(|(late_ms, is_early)| {
            let (mut host, link) = unsynced();
            assert!(is_answered_early(&mut host, link));
            sync(&mut host);
            host.now = host.now + ms(late_ms);
            let was_early = is_answered_early(&mut host, link);
            host.ack(link);
            was_early == is_early && is_answered_early(&mut host, link)
        })
    });
}

#[test]
fn a_slot_is_not_exact_in_a_restore_point_that_lacks_an_answered_write_r146() {
    assert_caught(&["a moment before the reply points"], || {
        let (mut host, link) = unsynced();
        assert!(is_answered_early(&mut host, link));
        assert_eq!(ask(&mut host, Request::Pause(TAKE)), HistoryReply::Done);
        let released = ask(&mut host, Request::Release(TAKE.id));
        matches!(released, HistoryReply::Released(report) if !report.slots[0].is_exact)
    });
}

#[test]
fn a_restore_point_suspends_early_replies_and_waits_until_the_answered_writes_commit_r146() {
    let (mut host, link) = unsynced();
    assert!(is_answered_early(&mut host, link));
    assert_eq!(ask(&mut host, Request::HoldReplies(TAKE.id)), HistoryReply::Uncommitted);
    assert!(!is_answered_early(&mut host, link));
    sync(&mut host);
    host.ack(link);
    assert_eq!(ask(&mut host, Request::HoldReplies(TAKE.id)), HistoryReply::Committed);
    assert_eq!(ask(&mut host, Request::Pause(TAKE)), HistoryReply::Done);
    let released = ask(&mut host, Request::Release(TAKE.id));
    assert!(matches!(released, HistoryReply::Released(report) if report.slots[0].is_exact));
    assert!(is_answered_early(&mut host, link));
}
