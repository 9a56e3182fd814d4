//! A new primary makes all members hold the same records before it serves (R18).
//!
//! It adopts every record that a member reports and that it lacks, because a client may have been
//! told of it. `catch_up` collects the reports, and sends the members what they lack.

use std::collections::BTreeMap;

use super::catch_up::PAGE_LEN;
use super::follower_progress::Stage;
use super::replica::{Phase, Replica};
use crate::rules::{clearings, reconciliation};
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Bytes, Lsn, Record, SlotId};

impl Server {
    /// Continues a reconciliation (R18). When all members have reported, each is sent what it
    /// lacks. When all records are durable everywhere, serving begins.
    pub(crate) fn reconcile(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(replica) = self.replica(slot) else { return };
        let Some(primary) = replica.primary() else { return };
        if primary.followers.keys().any(|id| self.awaits_clock(*id)) {
            return;
        }
        let mut reporters = Vec::new();
        for (id, follower) in primary.followers.members() {
            match follower.stage {
                Stage::Away | Stage::Reporting { .. } => return,
                Stage::Reported { .. } => reporters.push(*id),
                Stage::Live { .. } => {}
            }
        }
        if !reporters.is_empty() {
            for id in reporters {
                let Some(follower) = self.follower_mut(slot, id) else { continue };
                if let Stage::Reported { report } = &mut follower.stage {
                    let report = std::mem::take(report);
                    self.begin_member(id, slot, &report, cx);
                }
            }
            self.touched.insert(slot);
            return;
        }
        let last = replica.pending.last();
        let is_durable = last.is_none() || replica.committable(self.disk.durable()) == last;
        let is_acknowledged = primary.followers.members().all(|(_, follower)| follower.owes == 0);
        if reconciliation::is_done(is_durable, is_acknowledged) && self.may_begin_term(slot, cx) {
            self.confirm_copy(slot);
            self.begin_serving(slot, cx);
        }
    }

    /// Appends every reported record that this server lacks. Returns whether there was room.
    pub(super) fn adopt(&mut self, slot: SlotId, records: &[Record], cx: &mut Context<'_>) -> bool {
        let Some(replica) = self.replica_mut(slot) else { return true };
        let commit = replica.commit;
        // They are in the order of their lsns.
        let count =
            records.partition_point(|record| reconciliation::is_adopted(record.lsn, commit));
        let is_kept = replica.keep_all(records.get(..count).unwrap_or_default(), cx.storage);
        let outdated = records.iter().filter(|record| replica.is_outdated(record, cx.storage));
        let mut outdated: Vec<_> =
            outdated.map(|record| ((record.lsn, record.key.clone()), record.request)).collect();
        // A clearing cannot be overwritten, so the keys that it would end are written again (R50).
        let names = outdated.iter().map(|(name, _)| name);
        let newest_clearings: BTreeMap<_, _> = names
            .filter(|(_, key)| clearings::must_outrank(key))
            .map(|(lsn, key)| (key.clone(), *lsn))
            .collect();
        for (clearing, lsn) in newest_clearings {
            let keys = keys_below(cx.storage, slot, &clearing, lsn).into_iter();
            outdated.extend(keys.map(|key| ((lsn, key), None)));
        }
        if let Some(primary) = replica.primary_mut() {
            primary.outdated.extend(outdated);
        }
        self.disk.await_sync(slot, cx.storage.appended());
        is_kept
    }

    /// Begins to serve, because all members hold the same records.
    fn begin_serving(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        self.announce_pending_records(slot);
        let Some(replica) = self.replica_mut(slot) else { return };
        let commit = replica.epoch.lsn(0);
        replica.publish_upto(commit, cx.storage);
        self.events.commit(slot, commit);
        if self.is_unverified(slot) {
            // The slot is touched again when the copy has been compared (R81).
            return;
        }
        if !self.load_ledger(slot, cx) {
            // Another member knows which keys the vote locks. The last one must go on without it
            // (R4).
            self.note_damage(slot);
            if !self.is_only_member(slot) || self.awaits_repair(slot, cx.storage) {
                return;
            }
        }
        let Some(primary) = self.primary_mut(slot) else { return };
        primary.phase = Phase::Serving;
        // This must happen before a replica may read the slot.
        let outdated = std::mem::take(&mut primary.outdated);
        self.overwrite_leftovers(slot, outdated, cx);
        self.send_commit_point(slot, cx);
        self.request_reports(slot, cx);
        self.touched.insert(slot);
    }
}

/// Returns the keys whose published records a clearing with this lsn would end (R50).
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

impl Replica {
    /// Returns whether a reported record was deleted so long ago that not even the tombstone is
    /// left here. Then the member lacks the tombstone too.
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
