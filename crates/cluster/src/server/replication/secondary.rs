//! Keeps a replica's or a learner's copy equal to the primary's, although the primary's messages
//! may be repeated, or come from a primary that has been replaced.
//!
//! A message of an old epoch is refused (R9). A record that is already here is not appended again
//! (R12). An appended record is acknowledged when it is durable; see `sessions`.

use bitcask::reserved::is_clearing;

use super::local_slot::{LocalSlot, SlotEpoch};
use super::log::is_published;
use super::reports::ReportRequest;
use crate::event::{Action, Link};
use crate::message::{CommitPoint, Message, SlotMessage};
use crate::rules::{complete_copies, old_messages, withdrawals};
use crate::server::server_machine::{Context, Server};
use crate::txn::ledger::FIRST_VOTE;
use crate::types::{Lsn, Record, ServerId, SlotId};

/// The contents of [`SlotMessage::Commit`].
#[derive(Clone, Copy)]
struct CommitNotice {
    commit: Lsn,
    floor: Lsn,
    request_floor: Lsn,
    has_reads: bool,
}

impl Server {
    /// Handles a message about a slot from a server that claims to be its primary.
    pub(super) fn take_slot_message(
        &mut self,
        from: ServerId,
        at: SlotEpoch,
        body: SlotMessage,
        cx: &mut Context<'_>,
    ) {
        let SlotEpoch { slot, epoch } = at;
        if let SlotMessage::Repair(message) = body {
            return self.handle_repair_message(from, slot, epoch, *message, cx);
        }

        // Accept only messages from the slot's primary, and none of an old epoch (R9).
        let Some(local) = self.local_slot(slot) else { return };
        let known = local.epoch;
        let role = local.as_secondary();
        let is_current = epoch >= known && role.is_some_and(|role| role.primary == from);
        let is_taken = old_messages::is_taken(&body, is_current, role.is_some());
        if is_taken && matches!(body, SlotMessage::Open { is_learner: false, .. }) {
            self.note_reconciliation(slot, cx.storage);
        }
        // Refuse in three more cases.
        //
        // A replica that lacks committed records refuses. It would be sent those records, but not
        // the deletes whose tombstones have been dropped (R100).
        //
        // A learner whose copy has writes that the slot has given up refuses until its files are
        // saved in a separate folder, because it may be told to drop that copy (R103).
        //
        // A learner also refuses until it has read the settings again, because its clients may
        // belong to a closed application (R178).
        let is_new_learner = matches!(body, SlotMessage::Open { is_learner: true, .. });
        if !is_taken
            || self.is_outdated(slot, cx)
            || is_new_learner && self.awaits_set_aside(slot, cx)
            || is_new_learner && self.awaits_settings(slot, epoch, cx.now)
        {
            return self.answer_primary(from, at, SlotMessage::Refused { known }, cx);
        }
        let has_space = match body {
            SlotMessage::Open { commit, is_learner, above } => {
                self.send_report(from, at, ReportRequest { commit, above, is_learner }, cx);
                true
            }
            SlotMessage::Prepare { commit, record } => {
                self.take_prepared(slot, commit, std::slice::from_ref(&record), cx)
            }
            SlotMessage::Group { commit, records } => {
                self.take_prepared(slot, commit, &records, cx)
            }
            SlotMessage::Chunk { records, upto } => self.take_chunk(slot, &records, upto, cx),
            SlotMessage::Fresh => {
                // This learner's old copy cannot be continued.
                if let Some(local) = self.local_slot_mut(slot).filter(|local| local.is_learner()) {
                    local.begin_anew(cx.storage);
                }
                true
            }
            SlotMessage::Commit { commit, floor, request_floor, has_reads } => {
                self.take_commit(
                    slot,
                    CommitNotice { commit, floor, request_floor, has_reads },
                    cx,
                );
                true
            }
            SlotMessage::StopReads => {
                self.stop_reads(slot);
                self.answer_primary(from, at, SlotMessage::ReadsStopped, cx);
                true
            }
            SlotMessage::Repair(_) => {
                unreachable!("any server may send it, so it was handled above")
            }
            // Only secondaries send these.
            SlotMessage::State(_) | SlotMessage::ReadsStopped | SlotMessage::Refused { .. } => true,
        };
        if !has_space {
            // The storage refused the records: it is full, or has failed. Nothing more can be
            // acknowledged on this session.
            self.close_inward(from, cx);
        }
    }

    /// Answers a primary on the session that the primary opened.
    pub(crate) fn answer_primary(
        &mut self,
        to: ServerId,
        at: SlotEpoch,
        body: SlotMessage,
        cx: &mut Context<'_>,
    ) {
        let Some(inward) = self.peers.get(&to).and_then(|peer| peer.sessions.inward.as_ref())
        else {
            return;
        };
        let message = Message::Slot { slot: at.slot, epoch: at.epoch, body };
        cx.actions.push(Action::Send(Link::In(to, inward.session), message));
    }

    /// Appends the records of one lsn that this server lacks. Returns `false` if the disk refused
    /// them.
    fn take_prepared(
        &mut self,
        slot: SlotId,
        commit: Option<Lsn>,
        records: &[Record],
        cx: &mut Context<'_>,
    ) -> bool {
        let local = self.local_slots.get_mut(usize::from(slot.index()));
        let Some(local) = local else { return true };
        // A learner is sent commit points only when its copy is complete. From then on it stores
        // proof of that, for use after a restart.
        let needs_proof = local.is_learner() && (commit.is_some() || local.standing.is_confirmed());
        for record in records {
            if *record.key == FIRST_VOTE {
                withdrawals::before_pending_vote(&self.permits, slot);
            } else if is_clearing(&record.key) {
                withdrawals::before_pending_clearing(&self.permits, slot);
            }
        }
        let has_space = local.append_prepared(records, commit, cx.storage);
        if needs_proof {
            self.keep_proof_of_log(slot, cx.storage);
        }
        has_space
    }

    /// Stores committed records that are copied to this learner. They are published at once,
    /// because clients cannot read from a learner. Returns `false` if the storage refused them.
    fn take_chunk(
        &mut self,
        slot: SlotId,
        records: &[Record],
        upto: Lsn,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(local) = self.local_slot_mut(slot) else { return true };
        for record in records {
            if is_published(cx.storage, slot, record) {
                continue;
            }
            if local.pending.contains(record.lsn, &record.key) {
                // The requests of one batch share their lsn, so only the client tells them apart.
                let is_other_request = record.is_request_only()
                    && !local.pending.iter().any(|item| item.info.request == record.request);
                if is_other_request && cx.storage.repair(slot, record).is_err() {
                    return false;
                }
                continue;
            }
            let has_space = record.value.is_none() || cx.storage.takes_copies();
            if !has_space || cx.storage.append(slot, record).is_err() {
                return false;
            }
            cx.storage.publish(slot, record.lsn, &record.key);
            local.is_unfinished |= record.lsn > local.commit;
        }
        local.copied_upto = local.copied_upto.max(upto);
        if mutant!("a learner's commit point that moves early") {
            local.commit = local.commit.max(upto);
            cx.storage.set_commit_point(slot, local.commit);
        }
        true
    }

    /// Publishes the records up to the primary's commit point, and adopts the primary's floors.
    fn take_commit(&mut self, slot: SlotId, notice: CommitNotice, cx: &mut Context<'_>) {
        let CommitNotice { commit, floor, request_floor, has_reads } = notice;
        if !has_reads {
            self.permits.withdraw(slot);
        }
        let Some(local) = self.local_slot_mut(slot) else { return };
        // A learner was not sent the tombstones below the floor. Nor was an unfinished copy whose
        // server became a member in a recovery. All other members have these tombstones.
        let lacks_tombstones = local.is_learner() || local.commit < floor;
        local.publish_upto(commit, cx.storage);
        // A transfer may have brought votes. Checking here is early enough, because the copy is
        // read only after this message.
        local.note_votes(cx.storage);
        if let Some(role) = local.as_secondary_mut() {
            role.has_reads = has_reads && !role.has_stopped_reads && !role.is_learner;
        }

        // Adopt the floors, so that all copies forget the same tombstones and requests.
        if complete_copies::takes_floor(cx.storage.tombstone_floor(slot), floor) {
            if complete_copies::must_keep_floor(lacks_tombstones) {
                cx.storage.keep_tombstone_floor(slot, floor);
            } else {
                cx.storage.raise_tombstone_floors(&[(slot, floor)]);
            }
        }
        if request_floor > local.request_floor {
            local.request_floor = request_floor;
            cx.storage.raise_request_floors(&[(slot, request_floor)]);
        }
        // A learner gets this message when its copy is complete. Its commit point must survive a
        // restart before it becomes a member, because the records that overwrite its leftovers
        // (records that were never committed) lie at or below that point. Unlike a record, a commit
        // point survives the end of the process only after a sync. So force a sync, for which the
        // acknowledgement waits (R20).
        if local.is_learner() {
            cx.storage.keep_commit_point(slot);
            self.keep_proof_of_log(slot, cx.storage);
            if !mutant!("a finished copy acknowledged before its sync") {
                cx.actions.push(Action::ForceSync(cx.storage.appended()));
            }
        }
        self.confirm_copy(slot);
        self.note_rest(slot);
    }

    /// Publishes records up to the commit points of many slots. Points of an old epoch are ignored:
    /// the primary will learn of the new epoch when its records are refused.
    pub(super) fn take_commit_points(
        &mut self,
        from: ServerId,
        points: &[CommitPoint],
        cx: &mut Context<'_>,
    ) {
        for CommitPoint { slot, epoch, commit } in points {
            let Some(local) = self.local_slot_mut(*slot) else { continue };
            let is_replica =
                local.as_secondary().is_some_and(|role| role.primary == from && !role.is_learner);
            // Ignore the point if this replica has restarted and is not confirmed yet. It may be
            // outdated, and then has refused the records up to this commit point (R100).
            let is_confirmed = local.standing.is_confirmed();
            if is_replica && is_confirmed && local.epoch == *epoch {
                local.publish_upto(*commit, cx.storage);
            }
        }
    }

    fn stop_reads(&mut self, slot: SlotId) {
        withdrawals::before_removal(&self.permits, slot);
        if let Some(role) = self.local_slot_mut(slot).and_then(LocalSlot::as_secondary_mut) {
            role.has_stopped_reads = true;
            role.has_reads = false;
        }
        self.note_rest(slot);
    }
}
