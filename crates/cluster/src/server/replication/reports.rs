//! Tells a primary which records this secondary holds, so that the primary can adopt them,
//! overwrite them, or send the missing ones (R18, R20). A report can be long, so it is sent in
//! parts, each when the primary asks for it.

use std::collections::BTreeMap;

use super::local_slot::{LocalSlot, SlotEpoch};
use crate::message::{RepairMessage, SlotMessage, State};
use crate::rules::reconciliation;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::storage_types::PendingInfo;
use crate::types::{Lsn, Record, ServerId};

/// Approximate bytes of records in one part of a report.
const PART_LEN: usize = 64 << 10;

/// A learner with more pending records than this drops its copy instead of reporting them, provided
/// that they are most of the copy and the slot is not disputed. Sending them all would copy the
/// slot in the wrong direction.
const REPORTED_COUNT_MAX: usize = 10_000;

/// The contents of [`SlotMessage::Open`].
#[derive(Clone, Copy)]
pub(super) struct ReportRequest {
    /// The primary's commit point.
    pub(super) commit: Lsn,
    /// The lsn at which the previous part ended; zero for the first part.
    pub(super) above: Lsn,
    pub(super) is_learner: bool,
}

/// How a report treats a record that cannot be read.
#[derive(Clone, Copy)]
enum Unreadable {
    Fails,
    /// The report lists the record without its value.
    Named,
}

/// One part of a report.
struct ReportPart {
    records: Vec<Record>,
    has_more: bool,
}

impl Server {
    /// Reports the next records above the lower of this server's commit point and the primary's.
    pub(super) fn send_report(
        &mut self,
        to: ServerId,
        at: SlotEpoch,
        request: ReportRequest,
        cx: &mut Context<'_>,
    ) {
        let ReportRequest { commit, above, is_learner } = request;
        if !is_learner && above == Lsn(0) {
            // Send the lsn of the newest committed record, so that a primary which lacks that
            // record finds out before it adopts anything (R100). Send it even if the primary's
            // commit point is higher, but is only the start of an epoch. Such a point does not
            // identify the last record, which damage may have destroyed.
            let committed = self.known_committed_upto(at.slot, commit, cx.storage);
            if committed > commit || commit.counter() == 0 && committed > Lsn(0) {
                self.answer_primary(to, at, RepairMessage::Committed(committed).into(), cx);
            }
        }
        // Collect the next part. A primary never adopts a learner's records, so their values need
        // not be readable (R20).
        let unreadable =
            if mutant!("a damaged copy given up") { Unreadable::Fails } else { Unreadable::Named };
        let primary = self.map.slot(at.slot).primary;
        let is_disputed = self.map.slot(at.slot).marks.is_disputed();
        let is_foreign = is_learner && self.has_copied_lost_records(at.slot, cx.storage);
        let Some(local) = self.local_slot_mut(at.slot) else { return };
        let from = if above > Lsn(0) { above } else { commit.min(local.commit) };
        if is_learner && !is_disputed && (is_foreign || local.is_mostly_pending(cx.storage)) {
            local.begin_anew(cx.storage);
        }
        let part = if is_learner {
            // A learner reports only pending records. Its published records were already committed
            // when they were copied.
            local.pending_above(from, unreadable, cx.storage)
        } else {
            local.records_above(from, cx.storage)
        };
        let part = part.map(|part| (part.records, !part.has_more));
        let (records, is_last) = match reconciliation::reported_records(part) {
            Some(part) => part,
            // A learner can always start again with an empty copy.
            None if is_learner => {
                local.begin_anew(cx.storage);
                (Vec::new(), true)
            }
            // A member must not report less than it holds. It sends no report, and asks to resign
            // (R4).
            None => {
                // Refuse, so that the primary asks again. By then the record may be repaired (R80).
                self.answer_primary(to, at, SlotMessage::Refused { known: at.epoch }, cx);
                return self.note_damage(at.slot);
            }
        };
        // A primary cannot continue a copy that another primary began (R5).
        if is_learner && !local.has_learned_from(primary) {
            local.copy_source = primary;
            local.copied_upto = local.commit;
        }
        let state = State {
            commit: local.commit,
            held: local.copied_upto.max(local.commit),
            is_empty: is_learner && cx.storage.is_empty(at.slot),
            records,
            is_last,
        };
        self.answer_primary(to, at, SlotMessage::State(state), cx);
    }
}

impl LocalSlot {
    /// Returns whether the pending records are many, and outweigh the rest of the slot.
    fn is_mostly_pending(&self, storage: &dyn Storage) -> bool {
        self.pending.count() > REPORTED_COUNT_MAX
            && self.pending.byte_len() as u64 > storage.slot_len(self.slot)
    }

    /// Returns a member's first records above an lsn, or `None` if one cannot be read.
    fn records_above(&self, from: Lsn, storage: &dyn Storage) -> Option<ReportPart> {
        if self.is_unfinished {
            return self.unfinished_records_above(from, storage);
        }
        // A member has published nothing above its commit point.
        let mut above = if from < self.commit { Some(from) } else { None };
        while let Some(at) = above {
            let page = storage.page(self.slot, at, PART_LEN);
            if page.has_unreadable {
                return None;
            }
            if !page.records.is_empty() {
                let has_more = page.next.is_some() || !self.pending.is_empty();
                return Some(ReportPart { records: page.records, has_more });
            }
            above = page.next;
        }
        self.pending_above(from, Unreadable::Fails, storage)
    }

    /// Returns the first pending records above an lsn, or `None` if the report fails.
    fn pending_above(
        &self,
        from: Lsn,
        unreadable: Unreadable,
        storage: &dyn Storage,
    ) -> Option<ReportPart> {
        let mut records = Vec::new();
        let mut len = 0;
        for item in self.pending.above(from) {
            if ends_before(item.info.lsn, &records, len) {
                return Some(ReportPart { records, has_more: true });
            }
            let PendingInfo { lsn, ref key, request, .. } = item.info;
            let record = match (storage.read_pending(self.slot, lsn, key), unreadable) {
                (Some(record), _) => record,
                (None, Unreadable::Named) => {
                    Record { request, ..Record::tombstone(lsn, key.clone()) }
                }
                (None, Unreadable::Fails) => return None,
            };
            len += record.byte_len();
            records.push(record);
        }
        Some(ReportPart { records, has_more: false })
    }

    /// Returns the first records above an lsn in an unfinished copy, where published and pending
    /// records are mixed. Returns `None` if a record cannot be read.
    fn unfinished_records_above(&self, from: Lsn, storage: &dyn Storage) -> Option<ReportPart> {
        let mut above = from;
        loop {
            let page = storage.page(self.slot, above, PART_LEN);
            if page.has_unreadable {
                return None;
            }
            let upto = page.next.unwrap_or(Lsn(u64::MAX));
            // Pending records are read only when it is known that they fit.
            let mut sorted = BTreeMap::new();
            for record in page.records {
                sorted.insert((record.lsn, record.key.clone()), Some(record));
            }
            for item in self.pending.above(above).take_while(|item| item.info.lsn <= upto) {
                sorted.insert((item.info.lsn, item.info.key.clone()), None);
            }

            // Fill the part in the order of the lsns.
            let mut records = Vec::new();
            let mut len = 0;
            for ((lsn, key), published) in sorted {
                if ends_before(lsn, &records, len) {
                    return Some(ReportPart { records, has_more: true });
                }
                let record = published.or_else(|| storage.read_pending(self.slot, lsn, &key))?;
                len += record.byte_len();
                records.push(record);
            }
            if page.next.is_none() || !records.is_empty() {
                return Some(ReportPart { records, has_more: page.next.is_some() });
            }
            above = upto;
        }
    }
}

/// Returns whether a part that has `records`, of `len` bytes, ends before a record with the lsn
/// `next`. A part never ends between two records of one lsn.
fn ends_before(next: Lsn, records: &[Record], len: usize) -> bool {
    len >= PART_LEN && records.last().is_some_and(|last| last.lsn < next)
}
