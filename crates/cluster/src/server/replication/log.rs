//! A server's log of one slot. It hides from readers the records that a failover may still undo:
//! each record is appended as *pending*, and *published* (made visible to reads) once it is
//! committed (R2).

use std::borrow::Cow;

use super::local_slot::LocalSlot;
use crate::rules::whole_groups;
use crate::server::HAS_SLOW_CHECKS;
use crate::slot_copies::SlotCopy;
use crate::storage::Storage;
use crate::storage_types::{Entry, PendingInfo};
use crate::txn::ledger::FIRST_VOTE;
use crate::types::{Lsn, Record, SlotId};

/// The newest record of a key on its primary.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Newest {
    pub(crate) lsn: Lsn,
    pub(crate) is_live: bool,
    pub(crate) is_pending: bool,
}

impl Newest {
    pub(crate) fn entry(self) -> Entry {
        Entry { lsn: self.lsn, is_live: self.is_live }
    }
}

impl LocalSlot {
    /// Appends new records from the primary, and publishes what the primary has committed. Returns
    /// `false` if the disk refused the records.
    pub(super) fn append_prepared(
        &mut self,
        records: &[Record],
        commit: Option<Lsn>,
        storage: &mut dyn Storage,
    ) -> bool {
        if mutant!("resend not idempotent: it cuts the log")
            && let Some(record) = records.first()
        {
            self.pending.cut_above(record.lsn);
        }
        self.keep_first_commit_point(storage);
        let has_space = self.append_all_missing(records, storage);
        if has_space && let Some(commit) = commit {
            self.publish_upto(commit, storage);
        }
        has_space
    }

    /// Stores the commit point before a slot's first record, so that one sync covers both. After a
    /// crash, a copy with records and no commit point would look like a learner's unfinished copy
    /// (R100).
    #[inline]
    pub(super) fn keep_first_commit_point(&self, storage: &mut dyn Storage) {
        if self.commit.counter() == 0
            && self.commit > Lsn(0)
            && storage.is_empty(self.slot)
            && !mutant!("a first record without a commit point")
        {
            storage.keep_commit_point(self.slot);
        }
    }

    /// Raises the commit point durably, although this copy lacks records below it.
    pub(crate) fn skip_to(&mut self, commit: Lsn, storage: &mut dyn Storage) {
        self.publish_upto(commit, storage);
        storage.keep_commit_point(self.slot);
    }

    /// Appends records as pending, except those that this server already [has](Self::has). An
    /// atomic batch is appended in one piece (R25). Returns `false` if the disk refused the
    /// records.
    pub(super) fn append_all_missing(
        &mut self,
        records: &[Record],
        storage: &mut dyn Storage,
    ) -> bool {
        for batch in whole_groups::groups(records, whole_groups::are_one) {
            if !self.append_batch(batch, storage) {
                return false;
            }
        }
        true
    }

    /// Appends the records of one atomic batch that this server lacks. Returns `false` if the disk
    /// refused them.
    fn append_batch(&mut self, batch: &[Record], storage: &mut dyn Storage) -> bool {
        if let [record] = batch {
            return self.append_if_missing(record, storage);
        }
        let mut lacking = Cow::from(batch);
        // Clone the records only if the batch is being sent again.
        if batch.iter().any(|record| self.has(record, storage)) {
            lacking.to_mut().retain(|record| !self.has(record, storage));
        }
        match &*lacking {
            [] => true,
            [record] => self.append_if_missing(record, storage),
            several => {
                let Ok(position) = whole_groups::append(storage, self.slot, several) else {
                    return false;
                };
                self.pending.insert_batch(several.iter().map(pending_info), position);
                true
            }
        }
    }

    /// Appends a record as pending, unless this server already [has](Self::has) it. Returns `false`
    /// if the disk refused the record.
    pub(super) fn append_if_missing(&mut self, record: &Record, storage: &mut dyn Storage) -> bool {
        if self.has(record, storage) {
            return true;
        }
        match storage.append(self.slot, record) {
            Ok(position) => {
                self.pending.insert(pending_info(record), position);
                true
            }
            Err(_) => false,
        }
    }

    /// Returns whether this server has a record, or a newer committed record of the same key.
    ///
    /// If this server lacks a record up to the commit point, that record has been replaced, perhaps
    /// by a tombstone that is gone. Appending the record would bring a deleted key back (R5).
    ///
    /// Searching the published records above the commit point is needed only in two kinds of
    /// copies: a learner's, and an unfinished copy whose server became a member in a recovery. No
    /// other copy publishes records there. But a record that only carries a request id is looked up
    /// in any copy: a merge may have kept the request as published, and a crash may then have set
    /// the commit point back below it.
    fn has(&self, record: &Record, storage: &dyn Storage) -> bool {
        let is_here = record.lsn <= self.commit
            || self.pending.contains(record.lsn, &record.key)
            || (self.is_learner() || self.is_unfinished || record.is_request_only())
                && is_published(storage, self.slot, record);
        if HAS_SLOW_CHECKS {
            assert!(is_here || !is_published(storage, self.slot, record), "{record:?}");
        }
        is_here
    }

    /// Publishes pending records up to an lsn, which becomes the commit point. The commit point
    /// never falls (R12).
    pub(super) fn publish_upto(&mut self, commit: Lsn, storage: &mut dyn Storage) {
        let slot = self.slot;
        let may_change_votes = self.pending.has_first_vote();
        self.pending.publish_upto(commit, |info| storage.publish(slot, info.lsn, &info.key));
        if may_change_votes {
            self.note_votes(storage);
        }
        if commit > self.commit {
            // The copy is finished now, because a secondary is sent a commit point only after all
            // records up to that point.
            self.is_unfinished = false;
            self.commit = commit;
            self.copied_upto = self.copied_upto.max(commit);
            storage.set_commit_point(self.slot, commit);
        }
    }

    /// Updates `has_votes` from the published records.
    pub(crate) fn note_votes(&mut self, storage: &dyn Storage) {
        self.has_votes = storage.newest(self.slot, &FIRST_VOTE).is_some_and(|vote| vote.is_live);
    }

    /// Replaces this server's copy of the slot with an empty one.
    pub(crate) fn begin_anew(&mut self, storage: &mut dyn Storage) {
        storage.drop_slots(&[self.slot]);
        storage.create(&[self.slot]);
        self.forget_data();
    }

    /// Loads the state that the storage has recovered.
    pub(crate) fn recover(&mut self, storage: &dyn Storage) {
        self.is_stored = true;
        self.commit = storage.commit_point(self.slot);
        self.copied_upto = self.commit;
        let position = storage.appended();
        for info in storage.pending(self.slot) {
            self.pending.insert(info, position);
        }
    }

    /// Resets the slot's state to that of an empty copy.
    fn forget_data(&mut self) {
        self.commit = Lsn(0);
        self.copied_upto = Lsn(0);
        self.request_floor = Lsn(0);
        self.damage.forget();
        self.standing.note_dropped();
        self.is_unfinished = false;
        self.pending.cut_above(Lsn(0));
    }

    /// Records that the slot is created in the storage.
    pub(crate) fn note_created(&mut self) {
        self.is_stored = true;
    }

    /// Records that the slot is dropped from the storage.
    pub(crate) fn note_dropped(&mut self) {
        self.forget_data();
        self.is_stored = false;
    }

    /// Returns the lsn at which this copy's log ends.
    pub(crate) fn log_end(&self, storage: &dyn Storage) -> Lsn {
        let last_pending = self.pending.last().unwrap_or_default();
        last_pending.max(self.commit).max(storage.highest_published(self.slot))
    }

    /// Returns the lsn of the newest record that this copy knows to be committed, or zero. Every
    /// member had to store that record. This may differ from the commit point, which can be the
    /// start of an epoch, where there is no record.
    pub(crate) fn last_committed(&self, storage: &dyn Storage) -> Lsn {
        if self.commit.counter() > 0 || self.commit == Lsn(0) {
            return self.commit;
        }
        self.last_record(storage)
    }

    /// Returns the lsn of the newest record up to the commit point that is still stored, or that
    /// the tombstone floor proves to have existed.
    pub(crate) fn last_record(&self, storage: &dyn Storage) -> Lsn {
        // The last record may be a tombstone that has been dropped. The tombstone floor lies at
        // most one above that record, so it shows the record's lsn (see `floors`).
        let floor = storage.tombstone_floor(self.slot);
        let is_trace = floor.counter() > 1 && floor.0 - 1 <= self.commit.0;
        self.last_stored(storage).max(if is_trace { Lsn(floor.0 - 1) } else { Lsn(0) })
    }

    /// Returns the lsn of the newest record or request up to the commit point that is still stored.
    pub(crate) fn last_stored(&self, storage: &dyn Storage) -> Lsn {
        let published = storage.highest_published(self.slot);
        let requests = storage.requests(self.slot, published).into_iter().map(|entry| entry.lsn);
        requests.chain([published]).filter(|lsn| *lsn <= self.commit).max().unwrap_or_default()
    }

    /// Returns the lsn of the newest record or request above the commit point that was copied to
    /// this learner, or zero. A transfer copies only committed records.
    pub(crate) fn last_copied(&self, storage: &dyn Storage) -> Lsn {
        let requests = storage.requests(self.slot, self.commit).into_iter().map(|entry| entry.lsn);
        let copied = requests.chain([storage.highest_published(self.slot)]);
        copied.filter(|lsn| *lsn > self.commit).max().unwrap_or_default()
    }

    /// Describes the stored copy, if it has data or had some before.
    pub(crate) fn describe_copy(&self, storage: &dyn Storage) -> Option<SlotCopy> {
        if !self.is_stored {
            return None;
        }
        let last = self.pending.last().unwrap_or_default().max(self.commit).max(self.copied_upto);
        if last == Lsn(0) && storage.is_empty(self.slot) {
            return None;
        }
        Some(SlotCopy {
            slot: self.slot.index(),
            commit: self.commit.0,
            last: last.0,
            bytes: storage.slot_len(self.slot) + self.pending.byte_len() as u64,
            is_damaged: self.damage.is_found() || storage.damaged_count(self.slot) > 0,
        })
    }

    /// Returns the newest record of a key. The record counts as live only if it has not expired.
    /// Writes must use this function, because a reader may have seen a pending value expire (R76).
    pub(crate) fn newest_now(&self, key: &[u8], storage: &dyn Storage) -> Option<Newest> {
        let mut newest = self.newest(key, storage)?;
        if newest.is_pending && !mutant!("a pending value that never expires") {
            newest.is_live = self.pending.newest(key)?.info.is_live_at(storage.now_ms());
        }
        Some(newest)
    }

    /// Returns the newest record of a key, published or pending. A pending value counts as live
    /// whatever its deadline.
    pub(crate) fn newest(&self, key: &[u8], storage: &dyn Storage) -> Option<Newest> {
        let published = storage.newest(self.slot, key).map(|entry| Newest {
            lsn: entry.lsn,
            is_live: entry.is_live,
            is_pending: false,
        });
        let pending = self.pending.newest(key).map(|item| Newest {
            lsn: item.info.lsn,
            is_live: item.info.is_live,
            is_pending: true,
        });
        pending.into_iter().chain(published).max_by_key(|newest| newest.lsn)
    }
}

/// Returns whether `record`, or a newer record of the same key, is published. A record that only
/// carries a request id is compared with its client's newest published request instead.
pub(crate) fn is_published(storage: &dyn Storage, slot: SlotId, record: &Record) -> bool {
    let newest = match record.request {
        Some(request) if record.is_request_only() => {
            storage.request(slot, request.client).map(|entry| entry.lsn)
        }
        _ => storage.newest(slot, &record.key).map(|entry| entry.lsn),
    };
    newest.is_some_and(|lsn| lsn >= record.lsn)
}

/// Returns the part of a pending record that is kept in memory.
pub(super) fn pending_info(record: &Record) -> PendingInfo {
    PendingInfo {
        lsn: record.lsn,
        key: record.key.clone(),
        is_live: record.value.is_some(),
        expires_at_ms: record.expires_at_ms,
        request: record.request,
        record_len: record.byte_len(),
    }
}
