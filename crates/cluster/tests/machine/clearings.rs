//! Tests the clearing of a slot (the deletion of all its keys by one record), in cases that
//! simulated clusters do not reach (R50).

use bitcask::reserved::CLEARING;
use cluster::txn::{Lock, Name, Read, Step};
use cluster::{
    Ask, Bytes, Epoch, Event, Lsn, OpId, Planted, Record, SlotMessage, State, Storage as _,
};
use sim::workloads::clearings::clearing;

use crate::host::{B, C, Host, ME, held, record, slot};
use crate::repairs::commit;

/// Returns the keys that a new primary writes again. The primary has committed `old` and `new`.
/// Then a member of the recovered slot reports a clearing that lies between the two records, but
/// was never committed.
fn keys_written_again() -> Vec<Bytes> {
    let mut host = Host::new(vec![(slot(0), held(3, B, &[ME], None))]);
    let link = host.greet(B);
    host.tell(link, 3, commit(Epoch(2).lsn(0)));
    for record in [record(2, 1, "old", 1), record(3, 1, "new", 1)] {
        host.tell(link, 3, SlotMessage::Prepare { commit: Some(record.lsn), record });
    }
    host.change(vec![], vec![(slot(0), held(4, ME, &[C], None))]);
    host.connect_all();
    let leftover = Record { key: CLEARING.into(), value: None, ..record(2, 2, "", 0) };
    let (commit, records) = (Epoch(2).lsn(1), vec![leftover]);
    let state = State { commit, held: Lsn(0), is_empty: false, records, is_last: true };
    host.tell(host.out(C), 4, SlotMessage::State(state));
    host.ack(host.out(C));
    let again = host.sent().into_iter().filter_map(|message| match message {
        SlotMessage::Prepare { record, .. } if record.lsn.epoch() == 4 => Some(record.key),
        _ => None,
    });
    again.collect()
}

#[test]
fn keys_hidden_by_an_uncommitted_clearing_are_rewritten_but_the_clearing_is_not_r50() {
    let expected = [Bytes::from(*b"old")];
    assert_eq!(keys_written_again(), expected);
    for name in
        ["a leftover clearing written again", "keys left under a member's leftover clearing"]
    {
        let _planted = Planted::new(name);
        assert_ne!(keys_written_again(), expected, "{name}");
    }
}

/// Returns whether a clearing has been appended at three points: while an attempt holds a lock,
/// after the attempt has voted, and after it has ended.
fn is_appended_by_then() -> [bool; 3] {
    let (mut host, link) = crate::reads::unleased();
    host.echo(link);
    let name = Name { run: 1, number: 1 };
    let read = Read { keys: vec![Bytes::from(*b"k")], ..Read::default() };
    let lock = Lock { name, age: 1, lifetime_ms: 1_000, is_first: true, read };
    host.ask("", Ask::Step(Box::new(Step::Lock(lock))));
    let (op, key, ask) = (OpId(99), CLEARING.into(), clearing(None));
    host.step(Event::Client { op, slot: slot(0), key, ask });
    [Step::Renew(name), Step::Vote(name, slot(1), Vec::new()), Step::Resolve(name, true)].map(
        |step| {
            host.ask("", Ask::Step(Box::new(step)));
            host.storage.pending(slot(0)).iter().any(|info| *info.key == *CLEARING)
        },
    )
}

#[test]
fn a_clearing_waits_for_the_locks_and_votes_of_its_slot_r50() {
    assert_eq!(is_appended_by_then(), [false, false, true]);
    let _planted = Planted::new("a clearing passes locks");
    assert_eq!(is_appended_by_then(), [true; 3]);
}
