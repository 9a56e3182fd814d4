//! How a primary brings its followers up to date when a session or an epoch begins (R12, R18, R20).
//!
//! The primary asks each follower which records it holds (`Open`), and the follower answers in
//! parts (`State`). The next step depends on the primary and on the follower:
//!
//! * **The primary reconciles.** It adopts every reported record that it lacks. When all members
//!   have answered, it sends each one the records that the member lacks. When all records are
//!   durable everywhere, the primary begins to serve (R18).
//! * **The primary serves, and the follower is a member.** It sends the member the records that it
//!   lacks, and then every new one.
//! * **The primary serves, and the follower is a learner.** It sends the learner all pending
//!   records, and then every new one. The committed records follow in the background (see
//!   `transfer`). If the learner has records that the primary lacks, they were never committed. The
//!   primary overwrites them with its own newest value (R20) or request (R24).
//!
//! The adoption is in `reconciliation`, and the overwriting in `leftovers`.

use bitcask::reserved::is_clearing;

use super::follower_progress::{RecordReport, Stage, Transfer};
use super::leftovers::NEVER_COMMITTED;
use super::pending::Item;
use super::primary::Proposal;
use super::replica::{Phase, Replica, SlotEpoch};
use super::session_state::Meaning;
use crate::message::{RepairMessage, RequestEntry, SlotMessage, State};
use crate::rules::{clearings, complete_copies, leftovers, reconciliation, whole_groups};
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Bytes, Epoch, Lsn, Record, ServerId, SlotId};

/// How many bytes of records are read at once to be sent to a member.
pub(super) const PAGE_LEN: usize = 256 << 10;

/// A learner with more leftovers than this starts with an empty copy, because they are overwritten
/// in one step.
const LEFTOVER_COUNT_MAX: usize = 10_000;

impl Server {
    /// Asks a newly connected peer which records it holds, for every slot in which it follows this
    /// server.
    pub(super) fn request_reports_from(&mut self, id: ServerId, cx: &mut Context<'_>) {
        let follows = |replica: &&Replica| {
            replica.primary().is_some_and(|primary| primary.followers.contains_key(&id))
        };
        let slots: Vec<SlotId> =
            self.replicas.iter().filter(follows).map(|replica| replica.slot).collect();
        for slot in slots {
            self.request_report(slot, id, cx);
        }
    }

    /// Asks all followers of a slot which records they hold, at the start of an epoch.
    pub(crate) fn request_reports(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let primary = self.primary(slot);
        let ids: Vec<ServerId> =
            primary.into_iter().flat_map(|primary| primary.followers.keys().copied()).collect();
        for id in ids {
            self.request_report(slot, id, cx);
        }
    }

    /// Asks a follower which records it holds, unless it was asked before.
    fn request_report(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        let Some(replica) = self.replica(slot) else { return };
        let at = replica.slot_epoch();
        let commit = replica.commit;
        let Some(primary) = replica.primary() else { return };
        let Some(follower) = primary.followers.get(&id) else { return };
        // A learner is not asked before the members are reconciled: its leftovers must not be
        // adopted (R20).
        let must_wait = follower.is_learner && primary.phase == Phase::Reconciling;
        let is_learner = follower.is_learner;
        if must_wait || !follower.is_away() {
            return;
        }
        let above = Lsn(0);
        if self.send_slot(id, at, SlotMessage::Open { commit, is_learner, above }, cx) {
            self.owe(slot, id, cx);
            self.set_stage(slot, id, Stage::Reporting { report: RecordReport::default() });
        }
    }

    /// Records that a follower must answer. It has as much time as for acknowledging a record
    /// (R16).
    fn owe(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        if let Some(follower) = self.follower_mut(slot, id) {
            follower.owes_since.get_or_insert(cx.now);
            self.replication.owed.insert(slot);
        }
    }

    pub(super) fn set_stage(&mut self, slot: SlotId, id: ServerId, stage: Stage) {
        if matches!(stage, Stage::Away) {
            self.membership.note_unsettled(slot);
        }
        if let Some(follower) = self.follower_mut(slot, id) {
            follower.stage = stage;
        }
    }

    /// Resets a peer as a follower in all slots, because its session has ended.
    pub(super) fn reset_followers(&mut self, id: ServerId) {
        for replica in &mut self.replicas {
            let slot = replica.slot;
            let Some(primary) = replica.primary_mut() else { continue };
            let is_joining = primary.moves.joiner() == Some(id);
            if let Some(follower) = primary.followers.get_mut(&id) {
                follower.reset(self.serials.draw());
                self.membership.note_unsettled(slot);
                // A learner still counts for writes only if the ECS may already have made it a
                // member (R22).
                if !is_joining {
                    follower.stop_counting();
                }
            }
        }
    }

    /// Asks those learners of a slot again whose copies have stopped at a record that could not be
    /// read. They go on from what they have.
    pub(crate) fn restart_stopped_learners(&mut self, slot: SlotId) {
        let replica = self.replicas.get_mut(usize::from(slot.index()));
        let Some(primary) = replica.and_then(Replica::primary_mut) else { return };
        for (id, follower) in primary.followers.iter_mut() {
            let is_copying =
                matches!(follower.stage, Stage::Live { transfer: Transfer::At { .. } });
            let has_stopped = is_copying && !self.replication.throttle.queue.contains(&(slot, *id));
            if has_stopped || follower.replacements.contains(&NEVER_COMMITTED) {
                follower.reset(self.serials.draw());
                self.membership.note_unsettled(slot);
            }
        }
    }

    /// Handles a follower's message about a slot.
    pub(super) fn handle_answer(
        &mut self,
        from: ServerId,
        at: SlotEpoch,
        body: SlotMessage,
        cx: &mut Context<'_>,
    ) {
        let SlotEpoch { slot, epoch } = at;
        let known = self.replica(slot).map(|replica| replica.epoch);
        match body {
            SlotMessage::State(state) if known == Some(epoch) => {
                self.handle_report(from, slot, state, cx)
            }
            SlotMessage::ReadsStopped if known == Some(epoch) => {
                if let Some(follower) = self.follower_mut(slot, from) {
                    follower.has_stopped_reads = true;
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

    /// Handles a refusal, perhaps because the follower knows a newer epoch. Nothing that it was
    /// sent counts.
    fn handle_refusal(
        &mut self,
        from: ServerId,
        at: SlotEpoch,
        known: Epoch,
        cx: &mut Context<'_>,
    ) {
        let life = self.serials.draw();
        let Some(replica) = self.replica_mut(at.slot) else { return };
        if replica.epoch != at.epoch {
            return;
        }
        if let Some(follower) =
            replica.primary_mut().and_then(|primary| primary.followers.get_mut(&from))
        {
            follower.reset(life);
            self.membership.note_unsettled(at.slot);
        }
        if known > at.epoch {
            let version = self.version().next();
            self.pull_if_behind(from, version, cx);
        }
    }

    /// Handles a part of a follower's report, and asks for the next part. A reconciling primary
    /// adopts missing records at once (R18), so that only the names of the records are kept in
    /// memory.
    fn handle_report(&mut self, from: ServerId, slot: SlotId, state: State, cx: &mut Context<'_>) {
        if self.map.slot(slot).is_member(from) {
            self.note_reconciliation(slot, cx.storage);
        }
        if self.is_outdated(slot, cx) {
            // Adopting would not bring the deletes below the floor. This primary resigns (R100).
            if let Some(follower) = self.follower_mut(slot, from) {
                follower.owes_since = None;
            }
            return self.set_stage(slot, from, Stage::Away);
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        let at = replica.slot_epoch();
        let commit = replica.commit;
        let Some(primary) = replica.primary_mut() else { return };
        let phase = primary.phase;
        let Some(follower) = primary.followers.get_mut(&from) else { return };
        let is_learner = follower.is_learner;
        let Stage::Reporting { report } = &mut follower.stage else { return };
        let before = report.add_part(&state);
        let above = report.upto;
        let must_adopt = !is_learner && phase == Phase::Reconciling;
        let has_room = if must_adopt { self.adopt(slot, &state.records, cx) } else { true };
        let has_advanced = state.is_last || above > before;
        if !has_room || !has_advanced {
            // There is no room, or the report is invalid. The follower is asked again later.
            return self.set_stage(slot, from, Stage::Away);
        }
        if !state.is_last {
            if let Some(follower) = self.follower_mut(slot, from) {
                follower.owes_since = Some(cx.now);
            }
            self.send_slot(from, at, SlotMessage::Open { commit, is_learner, above }, cx);
            return;
        }
        let Some(follower) = self.follower_mut(slot, from) else { return };
        if follower.owes == 0 {
            follower.owes_since = None;
        }
        let Stage::Reporting { report } = &mut follower.stage else { return };
        let report = std::mem::take(report);
        if phase == Phase::Reconciling {
            follower.stage = Stage::Reported { report };
        } else if is_learner {
            self.begin_learner(from, slot, report, cx);
        } else {
            self.begin_member(from, slot, &report, cx);
        }
        self.touched.insert(slot);
    }

    /// Sends a member the records that it lacks, and then every new one. It has all records up to
    /// its own commit point, or newer ones of their keys.
    pub(super) fn begin_member(
        &mut self,
        id: ServerId,
        slot: SlotId,
        report: &RecordReport,
        cx: &mut Context<'_>,
    ) {
        let Some(replica) = self.replica(slot) else { return };
        let last = replica.pending.last().unwrap_or(replica.commit).max(replica.commit);
        // Neither side has pending records, so there is nothing to send and no acknowledgement to
        // wait for.
        let lacks_nothing =
            replica.pending.is_empty() && report.commit >= replica.commit && !replica.is_unfinished;
        let committed = self.known_committed(slot, cx.storage);
        // The member's pending records may be those of an unfinished copy, with holes between them.
        // This primary cannot fill these if it lacks records or tombstones itself.
        let may_leave_holes = (self.is_unverified(slot)
            || cx.storage.tombstone_floor(slot) > report.commit)
            && !mutant!("a member's last pending record proves its log");
        let whole_upto =
            if may_leave_holes { report.commit } else { report.commit.max(report.upto) };
        if committed > whole_upto {
            // A member that has lost acknowledged records refuses what follows, and resigns (R100).
            let at = replica.slot_epoch();
            self.send_slot(id, at, RepairMessage::Committed(committed).into(), cx);
        }
        let is_sent = reconciliation::send_missing(|| self.send_lacking(id, slot, report, cx));
        if !is_sent {
            // A log with a hole must not be sent, because the member would consider it complete
            // (R4).
            self.note_damage(slot);
            return self.set_stage(slot, id, Stage::Away);
        }
        self.set_stage(slot, id, Stage::Live { transfer: Transfer::Done });
        if !lacks_nothing {
            self.mark(id, slot, Meaning::Upto(last), cx);
        }
        if let Some(follower) = self.follower_mut(slot, id) {
            follower.is_complete = true;
            if lacks_nothing {
                follower.acked = follower.acked.max(last);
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
        let Some(replica) = self.replica(slot) else { return true };
        let has_more = report.commit < replica.commit || replica.is_unfinished;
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
        let Some(replica) = self.replica(slot) else { return true };
        let items = replica.pending.above(report.commit).map(|item| &item.info);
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

    /// Sends records without a mark. The mark of the last record covers all of them.
    fn send_again(&mut self, id: ServerId, slot: SlotId, records: &[Record], cx: &mut Context<'_>) {
        let Some(epoch) = self.replica(slot).map(|replica| replica.epoch) else { return };
        self.send_records(id, SlotEpoch { slot, epoch }, None, records, cx);
    }

    /// Sends a learner all pending records, and then every new one. The committed records follow in
    /// the background.
    fn begin_learner(
        &mut self,
        id: ServerId,
        slot: SlotId,
        mut report: RecordReport,
        cx: &mut Context<'_>,
    ) {
        let Some(replica) = self.replica(slot) else { return };
        let at = replica.slot_epoch();
        let Some(pending) = replica.pending_records(cx.storage) else {
            self.note_damage(slot);
            return self.set_stage(slot, id, Stage::Away);
        };
        let mut pairs = pending.iter().zip(pending.iter().skip(1));
        let has_batch = pairs.any(|(a, b)| whole_groups::are_one(a, b));
        if has_batch && !self.knows_batches(id) {
            // It is asked again later. The atomic batch is committed then.
            return self.set_stage(slot, id, Stage::Away);
        }
        let marks = &self.map.slot(slot).marks;
        let is_foreign = marks.is_of_other_history(id, report.commit);
        let base = if is_foreign { None } else { replica.base_for_learner(&report, cx.storage) };
        let commit = replica.commit;
        if base.is_none() {
            // A new copy would spread the primary's side of a dispute (R102).
            if marks.is_disputed() || !report.is_empty && !self.may_drop_old_copy(slot, cx) {
                return self.set_stage(slot, id, Stage::Away);
            }
            self.send_slot(id, at, SlotMessage::Fresh, cx);
            report.records.clear();
        }
        let base = base.unwrap_or(Lsn(0));
        let number = self.serials.draw();
        let transfer = Transfer::At { number, above: base, is_reading: false };
        self.set_stage(slot, id, Stage::Live { transfer });
        for records in
            whole_groups::groups(&complete_copies::sent_first(pending), whole_groups::are_one)
        {
            let upto = records.last().map(|record| record.lsn).unwrap_or_default();
            self.send_prepared(id, at, records, upto, cx);
        }
        let replacements = self.overwrite_leftovers(slot, report.records, cx);
        if let Some(follower) = self.follower_mut(slot, id) {
            follower.replacements = replacements;
            follower.sent_above = commit;
            follower.unstored_chunk_count = 0;
        }
        self.replication.throttle.enqueue(slot, id);
        self.send_requests(id, at, base, cx);
        self.request_pages(cx);
    }

    /// Sends a learner the last request of every client, because the records may be gone (R24).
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

impl Replica {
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

    /// Returns the lsn from which a learner's old copy is continued, or `None` if it must start
    /// with an empty one.
    fn base_for_learner(&self, report: &RecordReport, storage: &dyn Storage) -> Option<Lsn> {
        let floor = storage.tombstone_floor(self.slot);
        let held = report.held.max(report.commit);
        let base = complete_copies::continued_from(held, floor, report.is_empty)?;

        // A clearing that was never committed cannot be overwritten: that would end later writes
        // (R50).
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
        // Up to its commit point, the follower has all records that it needs.
        let names = part.records.iter().filter(|record| record.lsn > part.commit);
        self.records.extend(names.map(|record| ((record.lsn, record.key.clone()), record.request)));
        before
    }

    /// Returns whether the follower has reported a record.
    fn has(&self, lsn: Lsn, key: &Bytes) -> bool {
        self.records.contains_key(&(lsn, key.clone()))
    }
}
