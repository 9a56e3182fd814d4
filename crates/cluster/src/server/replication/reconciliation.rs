//! Makes all members hold the same records before a new primary serves (R18). The old primary may
//! have sent its last records to only some of them.
//!
//! The new primary adopts every record that a member reports and that the primary lacks, because
//! the write may have been acknowledged to a client. `catch_up` collects the reports, and sends the
//! members what they lack.

use std::collections::BTreeMap;

use super::catch_up::PAGE_LEN;
use super::local_slot::{LocalSlot, Phase};
use super::secondary_progress::CatchUp;
use crate::rules::{clearings, reconciliation};
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Bytes, Lsn, Record, SlotId};

impl Server {
    /// Continues a reconciliation (R18). When all members have reported, each is sent what it
    /// lacks. When all records are durable everywhere, serving begins.
    pub(crate) fn reconcile(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(local) = self.local_slot(slot) else { return };
        let Some(primary) = local.primary() else { return };

        // Wait for a peer's clock. If this server's own clock is wrong, live values could look
        // expired (R29).
        if primary.secondaries.keys().any(|id| self.awaits_clock(*id)) {
            return;
        }

        // Wait until every member has reported, so that this primary has adopted all records.
        let mut reporters = Vec::new();
        for (id, secondary) in primary.secondaries.members() {
            match secondary.catch_up {
                CatchUp::Away | CatchUp::Reporting { .. } => return,
                CatchUp::Reported { .. } => reporters.push(*id),
                CatchUp::Live { .. } => {}
            }
        }

        // Send each member what it lacks. The slot is visited again after that.
        if !reporters.is_empty() {
            for id in reporters {
                let Some(secondary) = self.secondary_mut(slot, id) else { continue };
                if let CatchUp::Reported { report } = &mut secondary.catch_up {
                    let report = std::mem::take(report);
                    self.begin_member(id, slot, &report, cx);
                }
            }
            self.touched.insert(slot);
            return;
        }

        // Serve when all records are durable here, and acknowledged by every member.
        let last = local.pending.last();
        let is_durable = last.is_none() || local.committable(self.disk.durable()) == last;
        let is_acknowledged =
            primary.secondaries.members().all(|(_, secondary)| secondary.unacked_count == 0);
        if reconciliation::is_done(is_durable, is_acknowledged) && self.may_begin_term(slot, cx) {
            self.confirm_copy(slot);
            self.begin_serving(slot, cx);
        }
    }

    /// Appends every reported record that this server lacks. Returns `false` if the disk refused
    /// the records.
    pub(super) fn adopt(&mut self, slot: SlotId, records: &[Record], cx: &mut Context<'_>) -> bool {
        let Some(local) = self.local_slot_mut(slot) else { return true };
        let commit = local.commit;
        // The records are sorted by lsn, so those to adopt form a prefix.
        let count =
            records.partition_point(|record| reconciliation::is_adopted(record.lsn, commit));
        let is_kept =
            local.append_all_missing(records.get(..count).unwrap_or_default(), cx.storage);
        let outdated = records.iter().filter(|record| local.is_outdated(record, cx.storage));
        let mut outdated: Vec<_> =
            outdated.map(|record| ((record.lsn, record.key.clone()), record.request)).collect();
        // A clearing deletes all older records of a database in the slot (R50). It cannot be
        // overwritten, so the keys that it would delete are written again.
        let names = outdated.iter().map(|(name, _)| name);
        let newest_clearings: BTreeMap<_, _> = names
            .filter(|(_, key)| clearings::must_outrank(key))
            .map(|(lsn, key)| (key.clone(), *lsn))
            .collect();
        for (clearing, lsn) in newest_clearings {
            let keys = keys_below(cx.storage, slot, &clearing, lsn).into_iter();
            outdated.extend(keys.map(|key| ((lsn, key), None)));
        }
        if let Some(primary) = local.primary_mut() {
            primary.outdated_records.extend(outdated);
        }
        self.disk.await_sync(slot, cx.storage.appended());
        is_kept
    }

    /// Commits the reconciled records, which all members now hold, and begins to serve. Serving is
    /// postponed while this copy is unverified, or while a transaction's record is unreadable and
    /// may still be recovered.
    fn begin_serving(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        self.announce_pending_records(slot);
        let Some(local) = self.local_slot_mut(slot) else { return };
        let commit = local.epoch.lsn(0);
        local.publish_upto(commit, cx.storage);
        self.events.commit(slot, commit);
        if self.is_unverified(slot) {
            // Damage may have destroyed unknown records in this copy, so the copy serves only after
            // a comparison with another (R81). The slot is touched again then.
            return;
        }
        if !self.load_ledger(slot, cx) {
            // A vote or a commit record is unreadable. Another member knows which keys the vote
            // locks, so this server does not serve. A slot's only member must continue without the
            // record, unless a repair may still supply it (R4).
            self.note_damage(slot);
            if !self.is_only_member(slot) || self.awaits_repair(slot, cx.storage) {
                return;
            }
        }
        let Some(primary) = self.primary_mut(slot) else { return };
        primary.phase = Phase::Serving;
        // Overwrite the outdated records before the commit point lets replicas read the slot.
        let outdated = std::mem::take(&mut primary.outdated_records);
        self.overwrite_leftovers(slot, outdated, cx);
        self.send_commit_point(slot, cx);
        self.request_reports(slot, cx);
        self.touched.insert(slot);
    }
}

/// Returns the keys whose published records a clearing with this lsn would delete (R50).
fn keys_below(storage: &dyn Storage, slot: SlotId, clearing: &[u8], lsn: Lsn) -> Vec<Bytes> {
    let mut keys = Vec::new();
    let mut above = Some(Lsn(0));
    while let Some(from) = above.filter(|from| *from < lsn) {
        let page = storage.page(slot, from, PAGE_LEN);
        let ended = page.records.into_iter().filter(|record| {
            record.lsn < lsn && clearings::covering(&record.key) == Some(clearing)
        });
        keys.extend(ended.map(|record| record.key));
        above = page.next;
    }
    keys
}

impl LocalSlot {
    /// Returns whether a reported record was deleted so long ago that not even the tombstone is
    /// left on this server. The reporting member then lacks the tombstone too.
    fn is_outdated(&self, record: &Record, storage: &dyn Storage) -> bool {
        let newest = || match record.request {
            Some(request) if record.is_request_only() => {
                storage.request(self.slot, request.client).map(|entry| entry.lsn)
            }
            _ => self.newest_lsn(&record.key, storage),
        };
        record.lsn <= self.commit && newest().is_none_or(|newest| newest < record.lsn)
    }
}
