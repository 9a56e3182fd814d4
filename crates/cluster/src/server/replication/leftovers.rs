//! Overwrites *leftovers*: records of a returning server that were never committed. They would
//! otherwise become visible in that copy alone (R20).
//!
//! The primary writes its own newest state of each such key again. The new record has a higher lsn,
//! so it wins in every copy (R1).

use std::collections::BTreeSet;

use super::primary::Proposal;
use super::secondary_progress::RecordNames;
use crate::request_id::RequestId;
use crate::rules::{clearings, leftovers};
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Bytes, Lsn, Record, Request, SlotId};

/// A placeholder for the lsn of a replacement that could not be written, so that the copy never
/// counts as complete.
pub(super) const NEVER_COMMITTED: Lsn = Lsn(u64::MAX);

impl Server {
    /// Overwrites the records of a returning server that this primary lacks (R20). Returns the lsns
    /// that must be committed, and durable at the learner, before its copy is complete.
    pub(super) fn overwrite_leftovers(
        &mut self,
        slot: SlotId,
        report: RecordNames,
        cx: &mut Context<'_>,
    ) -> BTreeSet<Lsn> {
        let mut replacements = BTreeSet::new();
        for ((lsn, key), request) in report {
            // The report has kept only the lsn, the key and the request id. That is enough, because
            // the record's value is not needed.
            let record = Record { lsn, key, value: None, expires_at_ms: None, request };
            self.overwrite_leftover(slot, &record, &mut replacements, cx);
        }
        replacements
    }

    /// Writes this primary's state of a reported record's key and client again, if the record would
    /// otherwise win by its lsn. Adds to `replacements` the lsns that must be committed for the
    /// primary's state to win.
    fn overwrite_leftover(
        &mut self,
        slot: SlotId,
        record: &Record,
        replacements: &mut BTreeSet<Lsn>,
        cx: &mut Context<'_>,
    ) {
        // A record that this primary also has is not a leftover.
        let Some(local) = self.local_slot(slot) else { return };
        let newest =
            if record.is_request_only() { None } else { local.newest_lsn(&record.key, cx.storage) };
        let is_here = local.pending.contains(record.lsn, &record.key) || newest == Some(record.lsn);
        if leftovers::is_settled(is_here && !record.is_request_only()) {
            return;
        }
        if mutant!("a learner's orphan adopted") {
            if let Some(local) = self.local_slot_mut(slot) {
                local.append_if_missing(record, cx.storage);
            }
            return;
        }

        // Find out whether the leftover would win: as its key's record, or as its client's last
        // request.
        let is_newer = !record.is_request_only()
            && newest.is_none_or(|lsn| lsn < record.lsn)
            && clearings::may_write_again(&record.key);
        let request = self.request_override(slot, record, cx.storage);
        // The replacement of this record's request must be durable before the record becomes
        // visible.
        if let Some(reported) = record.request
            && let Some(last) = self.newest_request(slot, reported.client, cx.storage)
            && last.lsn >= record.lsn
        {
            replacements.insert(last.lsn);
        }
        if !is_newer && request.is_none() {
            replacements.extend(newest);
            return;
        }

        // Write this primary's state again with a higher lsn: the key's value, or else a tombstone.
        let mut proposal =
            Proposal { key: Bytes::from([]), value: None, expires_at_ms: None, request };
        if is_newer {
            proposal.key = record.key.clone();
            if let Some(own) = self.newest_record(slot, &record.key, cx.storage) {
                proposal.value = own.value;
                proposal.expires_at_ms = own.expires_at_ms;
            } else if newest.is_some() {
                // The newest value exists but cannot be read. A tombstone must not replace it (R4).
                self.note_damage(slot);
                replacements.insert(NEVER_COMMITTED);
                return;
            }
        }
        match self.propose(slot, proposal, cx) {
            Ok(lsn) => replacements.insert(lsn),
            // This learner's copy can never be completed. The ECS will drop the learner.
            Err(_) => replacements.insert(NEVER_COMMITTED),
        };
        replacements.extend(newest);
    }

    /// Returns the request to write again, if the reported record's request would otherwise count
    /// as its client's last.
    fn request_override(
        &self,
        slot: SlotId,
        record: &Record,
        storage: &dyn Storage,
    ) -> Option<Request> {
        let request = record.request?;
        let newest = self.newest_request(slot, request.client, storage);
        if newest.is_some_and(|entry| entry.lsn >= record.lsn) {
            return None;
        }
        let void = RequestId::blank_entry(request.client);
        Some(newest.map_or(void, |entry| entry.request))
    }

    /// Returns the newest record of a key, pending ones included.
    fn newest_record(&self, slot: SlotId, key: &Bytes, storage: &dyn Storage) -> Option<Record> {
        let local = self.local_slot(slot)?;
        match leftovers::newest_pending(local.pending.newest(key)) {
            Some(item) => storage.read_pending(slot, item.info.lsn, &item.info.key),
            None => storage.read(slot, key),
        }
    }
}
