//! Describes a part of a copy: its published records between two lsns, at one commit point (R81).
//!
//! Two whole copies at one commit point have the same newest record of each key, unless that has no
//! live value and is below a tombstone floor (R5). So the other records' names make the digest. No
//! file is read: a name stands for one content (R19), and checksums guard that.

use bitcask::reserved::{clearing_of, is_clearing};
use hashring::Token;

use crate::message::{ListRequest, Listing};
use crate::server::replication::Proposal;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, Record, ServerId, SlotId};

/// A part with longer names than this has fewer records.
const NAME_LEN: usize = 256;

/// Published records without their values, in the order of their lsns.
pub(super) struct Part {
    pub(super) records: Vec<Record>,
    /// The part has all records up to this lsn.
    pub(super) upto: Lsn,
}

impl Part {
    /// Returns a part that begins above an lsn, and ends at `end` or earlier. It has about
    /// `count_max` records at most.
    pub(super) fn read(
        storage: &dyn Storage,
        slot: SlotId,
        above: Lsn,
        end: Lsn,
        count_max: usize,
    ) -> Self {
        let mut part = Self { records: Vec::new(), upto: end };
        let mut len = 0;
        let mut last = above;
        // The storage may return fewer records than there are.
        loop {
            // It asks for half at a time: the part often ends there, and a large slot would have
            // to sort again what was read ahead.
            let left_count = count_max.saturating_sub(part.records.len());
            let listed = storage.list(slot, last, left_count.min(count_max / 2) + 1);
            if listed.is_empty() {
                return part;
            }
            for record in listed {
                if record.lsn > end {
                    return part;
                }
                let is_full = part.records.len() >= count_max || len >= count_max * NAME_LEN;
                if is_full && record.lsn > last {
                    return Self { upto: last, ..part };
                }
                last = record.lsn;
                len += record.byte_len();
                part.records.push(record);
            }
        }
    }

    /// Leaves out the records that a whole copy may lack. An expired value becomes a tombstone, as it
    /// does in a merge.
    pub(super) fn counted(mut self, floor: Lsn, now_ms: u64) -> Self {
        self.take_old_tombstones(floor, now_ms);
        self
    }

    /// Removes and returns the records that [`counted`](Self::counted) leaves out.
    fn take_old_tombstones(&mut self, floor: Lsn, now_ms: u64) -> Vec<Record> {
        let is_old = |record: &mut Record| {
            if record.expires_at_ms.take_if(|ms| *ms <= now_ms).is_some() {
                record.value = None;
            }
            record.value.is_none() && record.lsn < floor && !is_clearing(&record.key)
        };
        self.records.extract_if(.., is_old).collect()
    }

    /// Returns the sum of the hashes of the records' names, which does not depend on their order.
    pub(super) fn digest(&self) -> u64 {
        let hashes = self.records.iter().map(|record| {
            let name =
                [&record.lsn.0.to_le_bytes()[..], &[record.value.is_some().into()], &record.key]
                    .concat();
            (Token::of_key(&name).0 >> u64::BITS) as u64
        });
        hashes.fold(0, u64::wrapping_add)
    }
}

impl Server {
    /// Returns the part of this copy that a slot's primary or replica asks for, if both copies can be
    /// at one commit point when the answer arrives.
    pub(super) fn listing(
        &mut self,
        asker: ServerId,
        slot: SlotId,
        request: ListRequest,
        cx: &mut Context<'_>,
    ) -> Option<Listing> {
        let is_unverified = self.is_unverified(slot);
        let is_ready = match self.replica(slot)?.as_follower() {
            Some(role) => role.primary == asker && !role.is_learner,
            // The primary verifies its copy first, with all replicas if need be.
            None => !is_unverified && self.tell_commit_point(slot, asker, cx),
        };
        // A large slot is sorted over several requests, so that no step holds up the clients (R108).
        if !is_ready || !cx.storage.prepare_list(slot, request.above) {
            return None;
        }

        let commit = self.replica(slot)?.commit_point();
        let ListRequest { above, wants_names: has_names, .. } = request;
        let floor = request.floor.max(cx.storage.tombstone_floor(slot));
        let now_ms = cx.storage.now_ms();
        let mut part = Part::read(cx.storage, slot, above, commit, self.config.compared_count_max);
        let old_tombstones = part.take_old_tombstones(floor, now_ms);
        let digest = part.digest();
        let upto = part.upto;
        let mut records = if has_names { part.records } else { Vec::new() };
        // That an unverified copy lacks a value proves no delete. So it shows each tombstone that it
        // still has: the asker may have lost that one, and have the value before it.
        if is_unverified && request.is_unverified && !mutant!("old tombstones kept to itself") {
            records.extend(old_tombstones);
        }
        if request.is_unverified && above == Lsn(0) {
            records.extend(whole_slot_records(cx.storage, slot));
        }
        Some(Listing {
            commit,
            above,
            upto,
            floor,
            now_ms,
            digest,
            has_names,
            is_unverified,
            records,
        })
    }
}

/// A listing has the newest so many requests, so that it fits into one message.
const LISTED_REQUEST_COUNT_MAX: usize = 100_000;

/// Returns the records that concern no single key: the clients' last requests (R24), and the
/// clearings (R50). Without a clearing, each key that it has ended would need a tombstone.
fn whole_slot_records(storage: &dyn Storage, slot: SlotId) -> Vec<Record> {
    let requests = storage.requests(slot, Lsn(0));
    let old_count = requests.len().saturating_sub(LISTED_REQUEST_COUNT_MAX);
    let requests = requests.into_iter().skip(old_count);
    let requests = requests.map(|it| Proposal::request_only(it.request).into_record(it.lsn));
    let clearings = (0..names::STORED_DATABASE_COUNT).map(clearing_of).filter_map(|key| {
        storage.newest(slot, key).map(|entry| Record::tombstone(entry.lsn, key.into()))
    });
    requests.chain(clearings).collect()
}
