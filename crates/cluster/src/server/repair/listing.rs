//! Computes a digest of a *part*, which is one range of a slot's lsns. With digests, two servers
//! can compare their copies without sending values (R81). Pending records are not included.
//!
//! Two intact copies at the same commit point have the same newest record for each key. The
//! exceptions are tombstones and expired values below the tombstone floor, which either copy may
//! have dropped (R5). The digest leaves those out.
//!
//! The digest covers each record's *name* (its key and lsn), and whether it has a value. No value
//! is read: a name never refers to two values (R19), and checksums detect corruption.

use bitcask::reserved::{clearing_of, is_clearing};
use hashring::Token;

use crate::message::{ListRequest, Listing};
use crate::server::replication::Proposal;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, Record, ServerId, SlotId};

/// A part's byte limit is this many bytes for each record that the part may have, so long keys make
/// a part end early.
const LEN_PER_RECORD: usize = 256;

/// Committed records without their values, in the order of their lsns.
pub(super) struct Part {
    pub(super) records: Vec<Record>,
    /// The part has all records up to this lsn.
    pub(super) upto: Lsn,
}

impl Part {
    /// Reads the records with lsns in `(above, end]`. Stops early at `count_max` records or at the
    /// byte limit, but never between records of one lsn.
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
        // Loop, because the storage may return fewer records than exist.
        loop {
            // Read half of `count_max` at a time. `compare_part` passes twice the peer's limit as
            // `count_max`, so it usually needs only the first half. Reading further could make a
            // large slot sort the same records again for the next part.
            let left_count = count_max.saturating_sub(part.records.len());
            let listed = storage.list(slot, last, left_count.min(count_max / 2) + 1);
            if listed.is_empty() {
                return part;
            }
            for record in listed {
                if record.lsn > end {
                    return part;
                }
                let is_full = part.records.len() >= count_max || len >= count_max * LEN_PER_RECORD;
                if is_full && record.lsn > last {
                    return Self { upto: last, ..part };
                }
                last = record.lsn;
                len += record.byte_len();
                part.records.push(record);
            }
        }
    }

    /// Removes the tombstones and expired values below `floor`, but keeps clearings. Other expired
    /// values become tombstones, as in a merge.
    pub(super) fn without_old_tombstones(mut self, floor: Lsn, now_ms: u64) -> Self {
        self.take_old_tombstones(floor, now_ms);
        self
    }

    /// Removes and returns the tombstones and expired values below `floor`, except clearings.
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
    /// Returns the requested part at this copy's commit point. A primary first sends that commit
    /// point to the asker, which can use the part only if it is at the same commit point.
    ///
    /// Returns `None` if this server cannot answer now. That is so if the roles do not match, if
    /// the slot's records are not sorted yet, or if this server is a primary that is unverified or
    /// cannot send its commit point.
    pub(super) fn listing(
        &mut self,
        asker: ServerId,
        slot: SlotId,
        request: ListRequest,
        cx: &mut Context<'_>,
    ) -> Option<Listing> {
        let is_unverified = self.is_unverified(slot);
        let is_ready = match self.local_slot(slot)?.as_secondary() {
            Some(role) => role.primary == asker && !role.is_learner,
            // A primary does not answer until its own copy is verified.
            None => !is_unverified && self.tell_commit_point(slot, asker, cx),
        };
        // A large slot is sorted over several requests, so that no step holds up the clients
        // (R108).
        if !is_ready || !cx.storage.prepare_list(slot, request.above) {
            return None;
        }

        let commit = self.local_slot(slot)?.commit_point();
        let ListRequest { above, wants_names, .. } = request;
        let floor = request.floor.max(cx.storage.tombstone_floor(slot));
        let now_ms = cx.storage.now_ms();
        let mut part = Part::read(cx.storage, slot, above, commit, self.config.compared_count_max);
        let old_tombstones = part.take_old_tombstones(floor, now_ms);
        let digest = part.digest();
        let upto = part.upto;
        let mut records = if wants_names { part.records } else { Vec::new() };
        // Both copies may have lost records, so a missing key does not prove a delete. Send the
        // tombstones below the floor too: the asker may have lost one of them, and still hold the
        // value that it deleted.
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
            has_names: wants_names,
            is_unverified,
            records,
        })
    }
}

/// The limit on request ids in a listing, so that it fits into one message. The newest are kept.
const LISTED_REQUEST_COUNT_MAX: usize = 100_000;

/// Returns the records that belong to no single key: each client's last request id (R24), and the
/// clearings, each of which deletes a database's keys in the slot (R50). An asker that has lost a
/// clearing would otherwise write a tombstone for each of those keys.
fn whole_slot_records(storage: &dyn Storage, slot: SlotId) -> Vec<Record> {
    let requests = storage.requests(slot, Lsn(0));
    let old_count = requests.len().saturating_sub(LISTED_REQUEST_COUNT_MAX);
    let requests = requests.into_iter().skip(old_count);
    let requests = requests.map(|it| Proposal::request_only(it.request).into_record(it.lsn));
    let clearings = (0..record_names::STORED_DATABASE_COUNT).map(clearing_of).filter_map(|key| {
        storage.newest(slot, key).map(|entry| Record::tombstone(entry.lsn, key.into()))
    });
    requests.chain(clearings).collect()
}
