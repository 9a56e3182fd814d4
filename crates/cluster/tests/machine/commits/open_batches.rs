//! Tests which writes of a slot share an atomic batch, and when the batch is sealed (R197, R198).

use std::sync::Arc;

use cluster::txn::Answer;
use cluster::{
    Ask, Compute, Deadline, Durability, Event, ListState, Lsn, Message, NewState,
    OPEN_BATCH_MUTANTS, OpId, Records, Refusal, Reply, SlotId, SlotMessage, Storage as _, Update,
};
use sim::hosts::disk::Disk as _;

use super::early_replies::unsynced;
use crate::heard::assert_caught;
use crate::host::{B, Host, held, put, slot};
use crate::votes::{ask, lock, replicated};

/// A request that may share a batch.
#[derive(Debug)]
enum Shared {
    /// Adds to a counter, and replies with the sum. Adding nothing only reads.
    Add(u64),
    /// Replies whether the key's version is still this one, as `EXEC` does after `WATCH`.
    Compare(Lsn),
}

impl Compute for Shared {
    fn byte_len(&self) -> usize {
        8
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let amount = match *self {
            Self::Add(amount) => amount,
            Self::Compare(lsn) => {
                let is_same = records.newest(slot, key, 0).unwrap().unwrap().lsn == lsn;
                return is_same.to_string().into_bytes();
            }
        };
        let mut sum = amount;
        let read = records.read(slot, key, &mut |found| {
            let old = found.map_or("0", |found| str::from_utf8(found.value).unwrap());
            sum += old.parse::<u64>().unwrap();
        });
        let value = sum.to_string().into_bytes();
        if read.is_ok() && amount > 0 {
            records.write(slot, key, NewState::Value { value: value.clone(), expires_at_ms: None });
        }
        value
    }

    fn may_share_batch(&self) -> bool {
        true
    }
}

fn send(host: &mut Host, request: Shared, id: Option<(u64, u64)>) -> OpId {
    host.send(slot(0), b"n", Ask::Update { update: Update(Arc::new(request)), request: id })
}

fn blind_put(value: &[u8], deadline: Option<Deadline>) -> Ask {
    Ask::BlindPut { value: value.into(), deadline, request: None }
}

/// Seals the batch that is due, as a host does when it has no more operations.
fn end_turn(host: &mut Host) {
    if host.machine.has_due_batch() {
        host.step(Event::SealDue);
    }
}

/// Seals and commits everything.
fn commit(host: &mut Host) {
    for _ in 0..2 {
        end_turn(host);
        host.ack(host.out(B));
    }
}

fn text_of(host: &Host, op: OpId) -> Option<String> {
    let Reply::Updated { reply, .. } = host.reply(op)? else { return None };
    Some(String::from_utf8(reply.to_vec()).unwrap())
}

/// Returns the number of records in each message to the replica.
fn sent_counts(host: &mut Host) -> Vec<usize> {
    let count_of = |message| match message {
        SlotMessage::Prepare { .. } => Some(1),
        SlotMessage::Group { records, .. } => Some(records.len()),
        _ => None,
    };
    host.sent().into_iter().filter_map(count_of).collect()
}

#[test]
fn every_planted_defect_of_open_batches_has_a_test_here() {
    for (name, _) in OPEN_BATCH_MUTANTS {
        assert!(include_str!("open_batches.rs").contains(name), "no test plants {name:?}");
    }
}

#[test]
fn the_writes_that_arrive_during_a_commit_are_the_next_batch_r197() {
    assert_caught(&["a write that misses its open batch"], || {
        let mut host = replicated();
        let link = host.out(B);
        send(&mut host, Shared::Add(1), None);
        end_turn(&mut host);
        let ops = [10, 100, 1000].map(|amount| {
            let op = send(&mut host, Shared::Add(amount), None);
            end_turn(&mut host);
            op
        });
        assert_eq!(sent_counts(&mut host), [1]);
        host.ack(link);
        end_turn(&mut host);
        assert_eq!(ops.map(|op| host.reply(op)), [None, None, None]);
        host.ack(link);
        let sums = ops.map(|op| text_of(&host, op).unwrap());
        assert_eq!(sent_counts(&mut host), [1], "the counter is written once");
        sums == ["11", "111", "1111"]
    });
}

#[test]
fn a_read_of_an_open_batch_waits_for_its_commit_r197() {
    assert_caught(&["a read of an open batch answered at once"], || {
        let mut host = replicated();
        send(&mut host, Shared::Add(1), None);
        let read = send(&mut host, Shared::Add(0), None);
        let has_waited = host.reply(read).is_none();
        commit(&mut host);
        has_waited && text_of(&host, read).unwrap() == "1"
    });
}

#[test]
fn a_watch_fails_after_a_change_that_is_still_open_r197() {
    assert_caught(&["a watch that misses its open batch"], || {
        let mut host = replicated();
        let op = host.send(slot(0), b"n", put(b"1"));
        commit(&mut host);
        let Some(Reply::Stored(watched)) = host.reply(op) else { unreachable!() };
        send(&mut host, Shared::Add(1), None);
        let exec = send(&mut host, Shared::Compare(watched), None);
        commit(&mut host);
        text_of(&host, exec).unwrap() == "false"
    });
}

#[test]
fn a_write_that_returns_its_version_gets_an_lsn_of_its_own_r198() {
    let mut host = replicated();
    let asks = [blind_put(b"1", None), put(b"2"), blind_put(b"3", None), blind_put(b"4", None)];
    let ops = asks.map(|ask| host.send(slot(0), b"n", ask));
    commit(&mut host);
    let counter_of = |op| match host.reply(op) {
        Some(Reply::Replaced(lsn)) => lsn.counter(),
        other => panic!("{other:?}"),
    };
    assert_eq!(ops.map(counter_of), [1, 2, 3, 3]);
    assert_eq!(host.storage.read(slot(0), b"n").unwrap().value.as_deref(), Some(&b"4"[..]));
}

#[test]
fn each_client_of_a_batch_is_remembered_although_all_write_one_key_r197() {
    let defects = ["a client left without an entry", "a request executed again in its open batch"];
    assert_caught(&defects, || {
        let mut host = replicated();
        // The third client repeats its request while the batch is open, and then all clients repeat
        // theirs.
        for client in [1, 2, 3, 3, 1, 2, 3] {
            send(&mut host, Shared::Add(1), Some((client, 1)));
        }
        commit(&mut host);
        host.storage.read(slot(0), b"n").unwrap().value.as_deref() == Some(b"3")
    });
}

#[test]
fn a_lock_grant_includes_the_changes_of_the_open_batch_r198() {
    assert_caught(&["a lock granted beside an open batch"], || {
        let mut host = replicated();
        ask(&mut host, lock(1, "n"));
        // The write and the second attempt wait. The write goes first (R44).
        send(&mut host, Shared::Add(7), None);
        ask(&mut host, lock(2, "n"));
        let second = host.last_op();
        ask(&mut host, cluster::txn::Step::Resolve(crate::votes::name(1), false));
        let reply = host.reply(second).unwrap();
        let Some(Answer::Found(found, _) | Answer::Granted(found, ..)) = reply.answer() else {
            panic!("{reply:?}")
        };
        found[0].value.as_deref() == Some(b"7")
    });
}

#[test]
fn a_list_of_keys_waits_for_an_open_renewal_r198() {
    assert_caught(&["keys listed before an open renewal"], || {
        let mut host = replicated();
        host.send(slot(0), b"n", blind_put(b"1", Some(Deadline::At(5))));
        commit(&mut host);
        send(&mut host, Shared::Add(1), None);
        assert!(!host.machine.quiet_slots(host.now).contains(slot(0)));
        host.storage.inner.set_clock(5);
        let mark = host.machine.mark_list(host.now, slot(0), &host.storage).unwrap();
        let has_waited = host.machine.list_state(host.now, &mark) == ListState::Waits;
        commit(&mut host);
        has_waited && host.machine.list_state(host.now, &mark) == ListState::Ready
    });
}

#[test]
fn a_synced_write_shares_no_batch_with_a_relaxed_one_r138() {
    assert_caught(&["a synced write in a relaxed batch"], || {
        let (mut host, link) = unsynced();
        let ask = blind_put(b"1", None);
        let relaxed = OpId(1000);
        host.step(Event::of_client(relaxed, slot(0), (*b"k").into(), ask, Durability::Relaxed(0)));
        let synced = send(&mut host, Shared::Add(1), None);
        for _ in 0..2 {
            end_turn(&mut host);
            host.step(Event::Written(host.storage.appended()));
            host.step(Event::Received(link, Message::Written { upto: host.count(link) }));
        }
        host.reply(relaxed).is_some() && host.reply(synced).is_none()
    });
}

#[test]
fn a_batch_that_cannot_be_appended_is_refused_along_with_its_clients_later_writes_r197() {
    let mut host = replicated();
    let ops = [1, 2].map(|client| send(&mut host, Shared::Add(1), Some((client, 1))));
    host.storage.room = 0;
    end_turn(&mut host);
    host.storage.room = usize::MAX;
    let later = send(&mut host, Shared::Add(1), Some((1, 2)));
    for op in [ops[0], ops[1], later] {
        assert_eq!(host.reply(op), Some(Reply::Refused(Refusal::Stopped)));
    }
    assert_eq!(host.storage.read(slot(0), b"n"), None);
}

#[test]
fn a_new_map_or_a_tick_seals_the_open_batch_r198() {
    let mut host = replicated();
    send(&mut host, Shared::Add(1), None);
    host.step(Event::Tick);
    assert_eq!(host.machine.batch_counts().waiting_count, 0);
    let op = send(&mut host, Shared::Add(1), None);
    host.change(vec![], vec![(slot(0), held(2, B, &[], None))]);
    assert_eq!(host.reply(op), Some(Reply::Unknown), "it is in the log (R11)");
}

#[test]
fn a_batch_is_sealed_when_it_passes_a_mebibyte_r198() {
    let mut host = replicated();
    host.actions.clear();
    for key in 0..5 {
        host.send(slot(0), &[b'a' + key], blind_put(&[0; 300 << 10], None));
    }
    assert_eq!((host.machine.batch_counts().waiting_count, sent_counts(&mut host)), (1, vec![4]));
}
