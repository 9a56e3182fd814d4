//! Brings secondaries up to date when a session or an epoch begins. At that point the primary does
//! not know which of its records have arrived, or which records an earlier primary has sent (R12,
//! R18, R20).
//!
//! The primary asks each secondary which records it holds (`Open`), and the secondary answers in
//! parts (`State`). The next step depends on the primary and on the secondary:
//!
//! * **The primary reconciles.** It adopts every reported record that it lacks. When all members
//!   have answered, it sends each one the records that the member lacks. When all records are
//!   durable everywhere, the primary begins to serve (R18).
//! * **The primary serves, and the secondary is a member.** The primary sends the records that the
//!   member lacks, and then every new record.
//! * **The primary serves, and the secondary is a learner.** The primary sends all pending records,
//!   and then every new record. The committed records follow in the background (see `transfer`). If
//!   the learner has records that the primary lacks, they were never committed. The primary
//!   overwrites them with its own newest value (R20) or request (R24).
//!
//! `reconciliation` implements the adoption of records. The records that were never committed are
//! called *leftovers*, and `leftovers` overwrites them.

use bitcask::reserved::is_clearing;

use super::leftovers::NEVER_COMMITTED;
use super::local_slot::{LocalSlot, Phase, SlotEpoch};
use super::pending::Item;
use super::primary::Proposal;
use super::secondary_progress::{CatchUp, RecordReport, Transfer};
use super::session_state::Milestone;
use crate::message::{RepairMessage, RequestEntry, SlotMessage, State};
use crate::rules::{clearings, complete_copies, leftovers, reconciliation, whole_groups};
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Bytes, Epoch, Lsn, Record, ServerId, SlotId};

/// How many bytes of records are read at once to be sent to a member.
pub(super) const PAGE_LEN: usize = 256 << 10;

/// A learner with more leftovers than this starts with an empty copy. Leftovers are overwritten in
/// one step, which must stay short.
const LEFTOVER_COUNT_MAX: usize = 10_000;

impl Server {
    /// Asks a newly connected peer which records it holds, for every slot in which it is this
    /// server's secondary.
    pub(super) fn request_reports_from(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let is_secondary = |local: &&LocalSlot| {
            local.primary().is_some_and(|primary| primary.secondaries.contains_key(&id))
        };
        let slots: Vec<SlotId> =
            self.local_slots.iter().filter(is_secondary).map(|local| local.slot).collect();
        for slot in slots {
            self.request_report(slot, id, cx);
        }
    }

    /// Asks all secondaries of a slot which records they hold, at the start of an epoch.
    pub(crate) fn request_reports(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let primary = self.primary(slot);
        let ids: Vec<ServerId> =
            primary.into_iter().flat_map(|primary| primary.secondaries.keys().copied()).collect();
        for id in ids {
            self.request_report(slot, id, cx);
        }
    }

    /// Asks a secondary which records it holds, unless it was asked before.
    fn request_report(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        let Some(local) = self.local_slot(slot) else { return };
        let at = local.slot_epoch();
        let commit = local.commit;
        let Some(primary) = local.primary() else { return };
        let Some(secondary) = primary.secondaries.get(&id) else { return };
        // A learner is not asked before the members are reconciled: its leftovers must not be
        // adopted (R20).
        let must_wait = secondary.is_learner && primary.phase == Phase::Reconciling;
        let is_learner = secondary.is_learner;
        if must_wait || !secondary.is_away() {
            return;
        }
        let above = Lsn(0);
        if self.send_slot(id, at, SlotMessage::Open { commit, is_learner, above }, cx) {
            self.await_answer(slot, id, cx);
            self.set_catch_up(slot, id, CatchUp::Reporting { report: RecordReport::default() });
        }
    }

    /// Starts to time a secondary's answer. The limit is the same as for the acknowledgement of a
    /// record (R16).
    fn await_answer(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        if let Some(secondary) = self.secondary_mut(slot, id) {
            secondary.awaited_since.get_or_insert(cx.now);
            self.replication.slots_awaiting_answers.insert(slot);
        }
    }

    pub(super) fn set_catch_up(&mut self, slot: SlotId, id: ServerId, catch_up: CatchUp) {
        if matches!(catch_up, CatchUp::Away) {
            self.membership.note_unsettled(slot);
        }
        if let Some(secondary) = self.secondary_mut(slot, id) {
            secondary.catch_up = catch_up;
        }
    }

    /// Forgets a peer's progress in all slots in which it is a secondary, because its session has
    /// ended.
    pub(super) fn reset_secondaries(&mut self, id: ServerId) {
        for local in &mut self.local_slots {
            let slot = local.slot;
            let Some(primary) = local.primary_mut() else { continue };
            let is_joining = primary.moves.joiner() == Some(id);
            if let Some(secondary) = primary.secondaries.get_mut(&id) {
                secondary.reset(self.serials.draw());
                self.membership.note_unsettled(slot);
                // Commits still wait for a learner only if the ECS may already have made it a
                // member (R22).
                if !is_joining {
                    secondary.stop_counting();
                }
            }
        }
    }

    /// Restarts a slot's transfers that have stopped at an unreadable record. Each learner is asked
    /// for a new report, and continues from the records that it has.
    pub(crate) fn restart_stopped_learners(&mut self, slot: SlotId) {
        let local = self.local_slots.get_mut(usize::from(slot.index()));
        let Some(primary) = local.and_then(LocalSlot::primary_mut) else { return };
        for (id, secondary) in primary.secondaries.iter_mut() {
            let is_copying =
                matches!(secondary.catch_up, CatchUp::Live { transfer: Transfer::At { .. } });
            let has_stopped = is_copying && !self.replication.throttle.queue.contains(&(slot, *id));
            if has_stopped || secondary.replacements.contains(&NEVER_COMMITTED) {
                secondary.reset(self.serials.draw());
                self.membership.note_unsettled(slot);
            }
        }
    }

    /// Handles a secondary's message about a slot.
    pub(super) fn handle_answer(
        &mut self,
        from: ServerId,
        at: SlotEpoch,
        body: SlotMessage,
        cx: &mut Context<'_>,
    ) {
        let SlotEpoch { slot, epoch } = at;
        let known = self.local_slot(slot).map(|local| local.epoch);
        match body {
            SlotMessage::State(state) if known == Some(epoch) => {
                self.handle_report(from, slot, state, cx)
            }
            SlotMessage::ReadsStopped if known == Some(epoch) => {
                if let Some(secondary) = self.secondary_mut(slot, from) {
                    secondary.has_stopped_reads = true;
                }
                self.touched.insert(slot);
            }
            SlotMessage::Refused { known } => self.handle_refusal(from, at, known, cx),
            SlotMessage::Repair(message) => {
                self.handle_repair_message(from, slot, epoch, *message, cx);
            }
            // An answer of an old epoch, or a message that only a primary sends.
            _ => {}
        }
    }

    /// Handles a secondary's refusal of a message, which may mean that the secondary knows a newer
    /// epoch. Nothing that was sent to the secondary so far counts as delivered.
    fn handle_refusal(
        &mut self,
        from: ServerId,
        at: SlotEpoch,
        known: Epoch,
        cx: &mut Context<'_>,
    ) {
        let serial = self.serials.draw();
        let Some(local) = self.local_slot_mut(at.slot) else { return };
        if local.epoch != at.epoch {
            return;
        }
        if let Some(secondary) =
            local.primary_mut().and_then(|primary| primary.secondaries.get_mut(&from))
        {
            secondary.reset(serial);
            self.membership.note_unsettled(at.slot);
        }
        if known > at.epoch {
            let version = self.version().next();
            self.pull_if_behind(from, version, cx);
        }
    }

    /// Handles a part of a secondary's report, and asks for the next part. A reconciling primary
    /// adopts missing records at once (R18), so that only their lsns, keys and request ids are kept
    /// in memory.
    fn handle_report(&mut self, from: ServerId, slot: SlotId, state: State, cx: &mut Context<'_>) {
        if self.map.slot(slot).is_member(from) {
            self.note_reconciliation(slot, cx.storage);
        }
        if self.is_outdated(slot, cx) {
            // This primary lacks committed records. Adopting them would not bring back the deletes
            // below the tombstone floor, so the primary resigns instead (R100).
            if let Some(secondary) = self.secondary_mut(slot, from) {
                secondary.awaited_since = None;
            }
            return self.set_catch_up(slot, from, CatchUp::Away);
        }

        // Add the part to the report. A reconciling primary adopts a member's records.
        let Some(local) = self.local_slot_mut(slot) else { return };
        let at = local.slot_epoch();
        let commit = local.commit;
        let Some(primary) = local.primary_mut() else { return };
        let phase = primary.phase;
        let Some(secondary) = primary.secondaries.get_mut(&from) else { return };
        let is_learner = secondary.is_learner;
        let CatchUp::Reporting { report } = &mut secondary.catch_up else { return };
        let before = report.add_part(&state);
        let above = report.upto;
        let must_adopt = !is_learner && phase == Phase::Reconciling;
        let has_space = if must_adopt { self.adopt(slot, &state.records, cx) } else { true };
        let has_advanced = state.is_last || above > before;
        if !has_space || !has_advanced {
            // The disk is full, or the report is invalid. The secondary is asked again later.
            return self.set_catch_up(slot, from, CatchUp::Away);
        }

        // Ask for the next part.
        if !state.is_last {
            if let Some(secondary) = self.secondary_mut(slot, from) {
                secondary.awaited_since = Some(cx.now);
            }
            self.send_slot(from, at, SlotMessage::Open { commit, is_learner, above }, cx);
            return;
        }

        // The report is complete. A reconciling primary waits for the other members' reports, and a
        // serving primary begins to send.
        let Some(secondary) = self.secondary_mut(slot, from) else { return };
        if secondary.unacked_count == 0 {
            secondary.awaited_since = None;
        }
        let CatchUp::Reporting { report } = &mut secondary.catch_up else { return };
        let report = std::mem::take(report);
        if phase == Phase::Reconciling {
            secondary.catch_up = CatchUp::Reported { report };
        } else if is_learner {
            self.begin_learner(from, slot, report, cx);
        } else {
            self.begin_member(from, slot, &report, cx);
        }
        self.touched.insert(slot);
    }

    /// Sends a member the records that it lacks, and then every new record. The member already has
    /// all records up to its own commit point, or newer records of their keys.
    pub(super) fn begin_member(
        &mut self,
        id: ServerId,
        slot: SlotId,
        report: &RecordReport,
        cx: &mut Context<'_>,
    ) {
        let Some(local) = self.local_slot(slot) else { return };
        let last = local.pending.last().unwrap_or(local.commit).max(local.commit);
        // If this primary has no pending records and the member has reached its commit point, there
        // is nothing to send and no acknowledgement to wait for.
        let lacks_nothing =
            local.pending.is_empty() && report.commit >= local.commit && !local.is_unfinished;
        let committed = self.known_committed(slot, cx.storage);
        // Find out how far the member's log is complete. Its pending records may be those of an
        // unfinished copy, with holes between them. If this primary may lack records or tombstones
        // itself, it cannot fill such holes, and only the member's commit point counts.
        let may_leave_holes = (self.is_unverified(slot)
            || cx.storage.tombstone_floor(slot) > report.commit)
            && !mutant!("a member's last pending record proves its log");
        let whole_upto =
            if may_leave_holes { report.commit } else { report.commit.max(report.upto) };
        if committed > whole_upto {
            // Send the lsn of the newest committed record. A member that lacks this record has lost
            // acknowledged writes, so it refuses what follows and resigns (R100).
            let at = local.slot_epoch();
            self.send_slot(id, at, RepairMessage::Committed(committed).into(), cx);
        }
        let is_sent = reconciliation::send_missing(|| self.send_lacking(id, slot, report, cx));
        if !is_sent {
            // A log with a hole must not be sent, because the member would consider it complete
            // (R4).
            self.note_damage(slot);
            return self.set_catch_up(slot, id, CatchUp::Away);
        }

        // From now on the member gets every new record, and commit points.
        self.set_catch_up(slot, id, CatchUp::Live { transfer: Transfer::Done });
        if !lacks_nothing {
            self.await_ack(id, slot, Milestone::LogUpto(last), cx);
        }
        if let Some(secondary) = self.secondary_mut(slot, id) {
            secondary.is_complete = true;
            if lacks_nothing {
                secondary.acked = secondary.acked.max(last);
            }
        }
        self.replication.unsent_commits.insert(slot);
    }

    /// Sends the records that a member has not reported, the pending ones last. Returns whether all
    /// could be read.
    fn send_lacking(
        &mut self,
        id: ServerId,
        slot: SlotId,
        report: &RecordReport,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(local) = self.local_slot(slot) else { return true };

        // First the published records above the member's commit point, page by page.
        let has_more = report.commit < local.commit || local.is_unfinished;
        let mut above = if has_more { Some(report.commit) } else { None };
        while let Some(from) = above {
            let page = cx.storage.page(slot, from, PAGE_LEN);
            if page.has_unreadable {
                return false;
            }
            let mut records = page.records;
            records.retain(|record| !report.has(record.lsn, &record.key));
            self.send_again(id, slot, &records, cx);
            above = page.next;
        }
        let Some(local) = self.local_slot(slot) else { return true };

        // Then the pending records. Those of one lsn are an atomic batch, and share a message.
        let items = local.pending.above(report.commit).map(|item| &item.info);
        let lacks = items.filter(|info| !report.has(info.lsn, &info.key));
        let lacks: Vec<(Lsn, Bytes)> = lacks.map(|info| (info.lsn, info.key.clone())).collect();
        for names in lacks.chunk_by(|(lsn, _), (next_lsn, _)| lsn == next_lsn) {
            let read = |(lsn, key): &(Lsn, Bytes)| cx.storage.read_pending(slot, *lsn, key);
            let Some(records) = names.iter().map(read).collect::<Option<Vec<_>>>() else {
                return false;
            };
            self.send_again(id, slot, &records, cx);
        }
        true
    }

    /// Sends records again, without awaiting an acknowledgement for each. `begin_member` awaits the
    /// acknowledgement of the last message, which covers all of them.
    fn send_again(&mut self, id: ServerId, slot: SlotId, records: &[Record], cx: &mut Context<'_>) {
        let Some(epoch) = self.local_slot(slot).map(|local| local.epoch) else { return };
        self.send_records(id, SlotEpoch { slot, epoch }, None, records, cx);
    }

    /// Sends a learner all pending records, and then every new record. The committed records follow
    /// in the background.
    fn begin_learner(
        &mut self,
        id: ServerId,
        slot: SlotId,
        mut report: RecordReport,
        cx: &mut Context<'_>,
    ) {
        let Some(local) = self.local_slot(slot) else { return };
        let at = local.slot_epoch();
        let Some(pending) = local.pending_records(cx.storage) else {
            self.note_damage(slot);
            return self.set_catch_up(slot, id, CatchUp::Away);
        };

        // Continue the learner's old copy if possible. Otherwise tell it to begin with an empty
        // one.
        let marks = &self.map.slot(slot).marks;
        let is_foreign = marks.is_of_other_history(id, report.commit);
        let base = if is_foreign { None } else { local.base_for_learner(&report, cx.storage) };
        let commit = local.commit;
        if base.is_none() {
            // Postpone a new copy while the slot's copies are known to differ, because it would
            // spread the primary's version, which may be the wrong one (R102). Also postpone it
            // until the learner's old copy may be dropped.
            if marks.is_disputed() || !report.is_empty && !self.may_drop_old_copy(slot, cx) {
                return self.set_catch_up(slot, id, CatchUp::Away);
            }
            self.send_slot(id, at, SlotMessage::Fresh, cx);
            report.records.clear();
        }

        // Send the pending records, and every new one from now on.
        let base = base.unwrap_or(Lsn(0));
        let number = self.serials.draw();
        let transfer = Transfer::At { number, above: base, is_reading: false };
        self.set_catch_up(slot, id, CatchUp::Live { transfer });
        for records in
            whole_groups::groups(&complete_copies::sent_first(pending), whole_groups::are_one)
        {
            let upto = records.last().map(|record| record.lsn).unwrap_or_default();
            self.send_prepared(id, at, records, upto, cx);
        }

        // Overwrite the learner's leftovers, and queue the transfer of the committed records.
        let replacements = self.overwrite_leftovers(slot, report.records, cx);
        if let Some(secondary) = self.secondary_mut(slot, id) {
            secondary.replacements = replacements;
            secondary.transfer_end = commit;
            secondary.unstored_chunk_count = 0;
        }
        self.replication.throttle.enqueue(slot, id);
        self.send_requests(id, at, base, cx);
        self.request_pages(cx);
    }

    /// Sends a learner the last request of every client, so that it recognizes repeated requests
    /// (R24). The records that carried the requests may be gone.
    fn send_requests(&mut self, id: ServerId, at: SlotEpoch, base: Lsn, cx: &mut Context<'_>) {
        let entries = complete_copies::sent_requests(cx.storage.requests(at.slot, base));
        let record =
            |entry: RequestEntry| Proposal::request_only(entry.request).into_record(entry.lsn);
        let records: Vec<Record> = entries.into_iter().map(record).collect();
        let part_len = self.config.chunk_len / Record::HEAD_LEN;
        for records in records.chunks(part_len.max(1)) {
            let records = records.to_vec();
            self.send_slot(id, at, SlotMessage::Chunk { records, upto: Lsn(0) }, cx);
        }
    }
}

impl LocalSlot {
    /// Returns the lsn of the newest record of a key, pending ones included.
    pub(super) fn newest_lsn(&self, key: &[u8], storage: &dyn Storage) -> Option<Lsn> {
        let pending = leftovers::newest_pending(self.pending.newest(key));
        let pending = pending.map(|item| item.info.lsn);
        pending.max(storage.newest(self.slot, key).map(|entry| entry.lsn))
    }

    /// Returns all pending records, or `None` if one cannot be read.
    fn pending_records(&self, storage: &dyn Storage) -> Option<Vec<Record>> {
        let read = |item: &Item| storage.read_pending(self.slot, item.info.lsn, &item.info.key);
        self.pending.iter().map(read).collect()
    }

    /// Returns the lsn from which a learner's old copy is continued, or `None` if the learner must
    /// start with an empty copy.
    fn base_for_learner(&self, report: &RecordReport, storage: &dyn Storage) -> Option<Lsn> {
        let floor = storage.tombstone_floor(self.slot);
        let held = report.held.max(report.commit);
        let base = complete_copies::continued_from(held, floor, report.is_empty)?;

        // Start with an empty copy if the learner has a clearing that was never committed. A
        // clearing deletes all keys of a database in the slot (R50). It cannot be overwritten,
        // because a newer clearing would delete later writes too.
        let is_lost_clearing = |(lsn, key): &(Lsn, Bytes)| {
            is_clearing(key) && Some(*lsn) > self.newest_lsn(key, storage)
        };
        if clearings::must_copy_anew(report.records.keys().any(is_lost_clearing)) {
            return None;
        }

        let is_leftover = |(lsn, key): &&(Lsn, Bytes)| {
            !key.is_empty() && self.newest_lsn(key, storage) < Some(*lsn)
        };
        let has_too_many = report.records.len() > LEFTOVER_COUNT_MAX
            && report.records.keys().filter(is_leftover).nth(LEFTOVER_COUNT_MAX).is_some();
        if has_too_many { None } else { Some(base) }
    }
}

impl RecordReport {
    /// Adds a part of the report. Returns the lsn that the earlier parts had reached.
    fn add_part(&mut self, part: &State) -> Lsn {
        self.commit = part.commit;
        self.held = part.held;
        self.is_empty = part.is_empty;
        let before = self.upto;
        self.upto = part.records.iter().map(|record| record.lsn).fold(before, Lsn::max);
        // Remember only the records above the secondary's commit point. Up to that point it has all
        // records that it needs.
        let names = part.records.iter().filter(|record| record.lsn > part.commit);
        self.records.extend(names.map(|record| ((record.lsn, record.key.clone()), record.request)));
        before
    }

    /// Returns whether the secondary has reported a record.
    fn has(&self, lsn: Lsn, key: &Bytes) -> bool {
        self.records.contains_key(&(lsn, key.clone()))
    }
}
