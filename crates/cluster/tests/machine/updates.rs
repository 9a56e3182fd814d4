//! Tests updates, in which the primary computes a key's new value from its newest value.

use std::sync::Arc;

use cluster::{Ask, Compute, NewState, Records, Reply, SlotId, Storage as _, Update};

use crate::heard::assert_caught;
use crate::host::{B, Host, put, slot};

/// Adds to a counter. Adding nothing only reports it.
#[derive(Debug)]
struct Add(u64);

impl Compute for Add {
    fn byte_len(&self) -> usize {
        8
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let mut sum = self.0;
        let read = records.read(slot, key, &mut |found| {
            let old = found.map_or("0", |found| str::from_utf8(found.value).unwrap());
            sum += old.parse::<u64>().unwrap();
        });
        let value = sum.to_string().into_bytes();
        if read.is_ok() && self.0 > 0 {
            records.write(slot, key, NewState::Value { value: value.clone(), expires_at_ms: None });
        }
        value
    }
}

fn add(amount: u64, request: Option<(u64, u64)>) -> Ask {
    Ask::Update { update: Update(Arc::new(Add(amount))), request }
}

fn updated(reply: &str, has_written: bool) -> Option<Reply> {
    Some(Reply::Updated { reply: reply.as_bytes().into(), has_written })
}

/// Returns a primary with one replica, which has acknowledged nothing yet.
fn primary() -> Host {
    let (mut host, link) = crate::reads::unleased();
    host.echo(link);
    host
}

fn stored(host: &Host, at: SlotId) -> Option<Vec<u8>> {
    host.storage.read(at, b"n").and_then(|record| Some(record.value?.to_vec()))
}

#[test]
fn updates_build_on_each_other_before_any_of_them_is_committed() {
    let mut host = primary();
    let ops = [1, 10, 100].map(|amount| {
        assert_eq!(host.ask("n", add(amount, None)), None, "the backup does not have it");
        host.last_op()
    });
    assert_eq!(stored(&host, slot(0)), None, "nobody sees it before it is committed");
    host.ack(host.out(B));
    let replies = ops.map(|op| host.reply(op));
    assert_eq!(replies, [updated("1", true), updated("11", true), updated("111", true)]);
    assert_eq!(stored(&host, slot(0)), Some(b"111".to_vec()));
}

#[test]
fn a_read_only_update_waits_until_the_value_it_read_is_committed_r11() {
    let mut host = primary();
    host.ask("n", put(b"7"));
    assert_eq!(host.ask("n", add(0, None)), None, "a failover may undo the 7");
    host.ack(host.out(B));
    assert_eq!(host.last_reply(), updated("7", false));
}

#[test]
fn an_update_that_is_sent_again_counts_once_r24() {
    let mut host = primary();
    host.ask("n", add(5, Some((1, 1))));
    host.ask("n", add(5, Some((1, 1))));
    host.ack(host.out(B));
    // The primary no longer knows the sum, only that it was stored.
    assert!(matches!(host.last_reply(), Some(Reply::Replaced(_))), "{:?}", host.last_reply());
    assert_eq!(stored(&host, slot(0)), Some(b"5".to_vec()));
}

/// Takes a lock, like `SET n 1 NX`. The field says whether this is a second try.
#[derive(Debug)]
struct Lock(bool);

impl Compute for Lock {
    fn byte_len(&self) -> usize {
        1
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let mut is_free = false;
        if records.read(slot, key, &mut |found| is_free = found.is_none()).is_ok() && is_free {
            records.write(slot, key, NewState::Value { value: b"1".to_vec(), expires_at_ms: None });
        }
        Vec::new()
    }

    fn is_retry(&self) -> bool {
        self.0
    }
}

#[test]
fn a_late_first_try_has_no_effect_if_its_retry_has_already_run_without_a_change_r24() {
    let lock =
        |is_retry| Ask::Update { update: Update(Arc::new(Lock(is_retry))), request: Some((1, 1)) };
    assert_caught(&["a retry without a change leaves no record"], || {
        let mut host = primary();
        for ask in [put(b"7"), lock(true), Ask::Delete { request: None }, lock(false)] {
            host.ask("n", ask);
            host.ack(host.out(B));
        }
        stored(&host, slot(0)).is_none()
    });
}

fn retried_lock() -> Ask {
    Ask::Update { update: Update(Arc::new(Lock(true))), request: Some((1, 1)) }
}

#[test]
fn a_third_try_learns_that_the_second_has_changed_nothing_r24() {
    let mut host = primary();
    for ask in [put(b"7"), retried_lock(), retried_lock()] {
        assert_eq!(host.ask("n", ask), None, "a failover may undo the fence");
    }
    host.ack(host.out(B));
    assert_eq!(host.last_reply(), Some(Reply::Refused(cluster::Refusal::NeedsLocks)));
}

#[test]
fn a_retry_that_changes_nothing_waits_for_the_leases_of_a_new_primary_r24() {
    let (mut host, link) = crate::reads::unleased();
    for ask in [put(b"7"), retried_lock()] {
        host.ask("n", ask);
        host.ack(host.out(B));
    }
    assert_eq!(host.last_reply(), None);
    host.echo(link);
    host.ack(host.out(B));
    assert_eq!(host.last_reply(), updated("", false));
}

#[test]
fn a_write_does_not_overtake_a_read_that_is_refused_for_lack_of_leases_r30() {
    let (mut host, link) = crate::reads::unleased();
    let ops = [add(0, None), put(b"7")].map(|ask| {
        host.ask("n", ask);
        host.last_op()
    });
    host.wait(crate::reads::ms(200));
    let refused = Some(Reply::Refused(cluster::Refusal::Stopped));
    assert_eq!(ops.map(|op| host.reply(op)), [refused.clone(), refused]);
    host.echo(link);
    assert_eq!(host.ask("n", add(0, None)), updated("0", false));
    assert_eq!(host.ask("n", put(b"7")), None, "it waits for the replica");
}

#[test]
fn a_read_between_two_writes_needs_no_leases_once_the_second_is_committed_r30() {
    let (mut host, _) = crate::reads::unleased();
    let [_, report, _] = [put(b"7"), add(0, None), put(b"8")].map(|ask| {
        host.ask("n", ask);
        host.last_op()
    });
    host.ack(host.out(B));
    assert_eq!(host.reply(report), updated("7", false));
}

#[test]
fn an_unreadable_value_is_not_treated_as_missing_r4() {
    let mut host = primary();
    host.ask("n", put(b"7"));
    host.ack(host.out(B));
    let lsn = host.storage.newest(slot(0), b"n").unwrap().lsn;
    host.storage.unreadable.insert(lsn);
    assert!(matches!(host.ask("n", add(1, None)), Some(Reply::Refused(_))));
    assert_eq!(host.machine.slot_status(host.now, slot(0)).pending, []);
}
