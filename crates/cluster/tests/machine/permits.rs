//! Tests that a replica's read permit stays valid while records are pending, but excludes the keys
//! that they may change.

use bitcask::reserved::CLEARING;
use cluster::execution_paths::Budget;
use cluster::execution_paths::read::{Copies, Reader, Unanswered};
use cluster::txn::FIRST_VOTE;
use cluster::{
    Compute, Current, Entry, Event, Link, Lsn, Record, Records, SlotId, SlotMessage, Time,
};

use crate::heard::assert_caught;
use crate::host::{Host, ME, record, slot};
use crate::reads::{backup_in_new_epoch, ms, open_reads};

/// Returns a replica with a permit, and its primary's connection.
fn permitted() -> (Host, Link) {
    let (mut host, link) = backup_in_new_epoch();
    host.wait(ms(20));
    host.echo_with_leases(link, &[ME]);
    open_reads(&mut host, link);
    host.step(Event::PermitWanted(slot(0)));
    (host, link)
}

fn prepare(host: &mut Host, link: Link, record: Record) {
    host.tell(link, 2, SlotMessage::Prepare { commit: None, record });
}

fn commit(host: &mut Host, link: Link, counter: u64) {
    let commit = Lsn::new(2, counter);
    let body =
        SlotMessage::Commit { commit, floor: Lsn(0), request_floor: Lsn(0), has_reads: true };
    host.tell(link, 2, body);
}

/// Returns whether a thread may read the keys `a` and `b`.
fn readable(host: &Host) -> [bool; 2] {
    let permits = host.machine.permits();
    let has_permit = permits.snapshot(slot(0), host.now).is_some();
    [b"a", b"b"].map(|key| has_permit && permits.covers(slot(0), key))
}

#[test]
fn a_pending_record_blocks_reads_of_its_own_key_only_r14() {
    assert_caught(&["a permit that reads a pending key"], || {
        let (mut host, link) = permitted();
        prepare(&mut host, link, record(2, 1, "a", 1));
        prepare(&mut host, link, record(2, 2, "a", 1));
        let while_pending = readable(&host);
        commit(&mut host, link, 1);
        let after_first = readable(&host);
        commit(&mut host, link, 2);
        [while_pending, after_first, readable(&host)]
            == [[false, true], [false, true], [true, true]]
    });
}

#[test]
fn a_replica_has_no_permit_while_a_vote_or_a_clearing_is_pending_r42_r50() {
    for (key, defect) in [
        (&FIRST_VOTE[..], "a replica's permit kept over a vote"),
        (CLEARING, "a replica's permit kept over a clearing"),
    ] {
        assert_caught(&[defect], || {
            let (mut host, link) = permitted();
            prepare(&mut host, link, Record::tombstone(Lsn::new(2, 1), key.into()));
            host.step(Event::PermitWanted(slot(0)));
            let while_pending = readable(&host);
            commit(&mut host, link, 1);
            host.step(Event::PermitWanted(slot(0)));
            [while_pending, readable(&host)] == [[false; 2], [true; 2]]
        });
    }
}

#[test]
fn a_replica_suspends_its_permit_while_it_publishes_an_atomic_batch_r25() {
    assert_caught(&["a permit kept while a group is published"], || {
        let (mut host, link) = permitted();
        let permits = host.machine.permits();
        let begun = permits.snapshot(slot(0), host.now).unwrap();
        let records = vec![record(2, 1, "a", 1), record(2, 1, "b", 1)];
        host.tell(link, 2, SlotMessage::Group { commit: None, records });
        commit(&mut host, link, 1);
        !permits.confirm(begun, host.now) && readable(&host) == [true; 2]
    });
}

/// Reads `a`, and then `b`.
#[derive(Debug)]
struct ReadBoth;

impl Compute for ReadBoth {
    fn byte_len(&self) -> usize {
        0
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        for key in [b"a", b"b"] {
            records.read(slot, key, &mut |_| {}).unwrap_or_default();
        }
        Vec::new()
    }
}

/// A replica's published records, which never change. While `b` is being read, the replica receives
/// a pending record of `a`.
struct Interrupted(Host, Link);

impl Copies for Interrupted {
    fn now(&self) -> Time {
        self.0.now
    }

    fn now_ms(&self) -> u64 {
        0
    }

    fn value(
        &mut self,
        _: SlotId,
        key: &[u8],
        _: usize,
    ) -> Result<Option<Current<'_>>, Unanswered> {
        if key == b"b" {
            prepare(&mut self.0, self.1, record(2, 1, "a", 1));
        }
        Ok(Some(Current { value: b"v", expires_at_ms: None, version: Lsn(1) }))
    }

    fn version(&self, _: SlotId, _: &[u8]) -> Result<Entry, Unanswered> {
        Ok(Entry { lsn: Lsn(1), is_live: true })
    }

    fn is_durable(&self, _: SlotId) -> bool {
        true
    }
}

#[test]
fn a_read_of_two_keys_fails_if_one_has_become_pending_r45() {
    assert_caught(&["a validation that overlooks a pending key"], || {
        let (host, link) = permitted();
        let permits = &host.machine.permits();
        let map = host.machine.shared_map();
        let copies = &mut Interrupted(host, link);
        let reader = Reader { copies, permits, ring: map.ring(), allowance: Budget::USUAL.read };
        reader.run(slot(0), b"a", &ReadBoth) == Err(Unanswered::NotNow)
    });
}
