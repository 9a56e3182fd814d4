//! A slot's replica or learner: how it handles the messages of the primary.
//!
//! A message of an old epoch is refused (R9). A record that is already here is not appended again
//! (R12). An appended record is acknowledged when it is durable; see `sessions`.

use super::log::is_published;
use super::replica::{Replica, SlotEpoch};
use super::reports::ReportRequest;
use crate::event::{Action, Link};
use crate::message::{CommitPoint, Message, SlotMessage};
use crate::rules::{complete_copies, old_messages, withdrawals};
use crate::server::server_machine::{Context, Server};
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
        let Some(replica) = self.replica(slot) else { return };
        let known = replica.epoch;
        let role = replica.as_follower();
        let is_current = epoch >= known && role.is_some_and(|role| role.primary == from);
        let is_taken = old_messages::is_taken(&body, is_current, role.is_some());
        if is_taken && matches!(body, SlotMessage::Open { is_learner: false, .. }) {
            self.note_reconciliation(slot, cx.storage);
        }
        // An outdated replica would be sent what it lacks, but not the deletes below the floor (R100).
        // A learner may be told to begin anew, so a copy that has lost is set aside first (R103).
        let is_new_learner = matches!(body, SlotMessage::Open { is_learner: true, .. });
        if !is_taken
            || self.is_outdated(slot, cx)
            || is_new_learner && self.awaits_folder_aside(slot, cx)
        {
            return self.answer_primary(from, at, SlotMessage::Refused { known }, cx);
        }
        let has_room = match body {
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
                if let Some(replica) = self.replica_mut(slot).filter(|replica| replica.is_learner())
                {
                    replica.begin_anew(cx.storage);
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
            // Only followers send these.
            SlotMessage::State(_) | SlotMessage::ReadsStopped | SlotMessage::Refused { .. } => true,
        };
        if !has_room {
            // There is no room, even in the reserve. Nothing more can be acknowledged on this
            // session.
            self.close_inward(from, cx);
        }
    }

    /// Answers a primary on the session that it has opened.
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

    /// Appends the records of one lsn that this server lacks. Returns whether there was room.
    fn take_prepared(
        &mut self,
        slot: SlotId,
        commit: Option<Lsn>,
        records: &[Record],
        cx: &mut Context<'_>,
    ) -> bool {
        let replica = self.replicas.get_mut(usize::from(slot.index()));
        let Some(replica) = replica else { return true };
        // A learner is sent commit points only when its copy is complete.
        let needs_proof =
            replica.is_learner() && (commit.is_some() || replica.standing.is_confirmed());
        let has_room = withdrawals::before_record(&self.permits, slot, || {
            replica.keep_prepared(records, commit, cx.storage)
        });
        if needs_proof {
            self.keep_proof_of_log(slot, cx.storage);
        }
        has_room
    }

    /// Stores committed records that are copied to this learner. They are published at once,
    /// because clients cannot read from a learner.
    fn take_chunk(
        &mut self,
        slot: SlotId,
        records: &[Record],
        upto: Lsn,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(replica) = self.replica_mut(slot) else { return true };
        for record in records {
            if replica.pending.contains(record.lsn, &record.key)
                || is_published(cx.storage, slot, record)
            {
                continue;
            }
            let has_room = record.value.is_none() || cx.storage.takes_copies();
            if !has_room || cx.storage.append(slot, record).is_err() {
                return false;
            }
            cx.storage.publish(slot, record.lsn, &record.key);
            replica.is_unfinished |= record.lsn > replica.commit;
        }
        replica.held = replica.held.max(upto);
        if mutant!("a learner's commit point that moves early") {
            replica.commit = replica.commit.max(upto);
            cx.storage.set_commit_point(slot, replica.commit);
        }
        true
    }

    /// Publishes up to the primary's commit point, and takes over its floors.
    fn take_commit(&mut self, slot: SlotId, notice: CommitNotice, cx: &mut Context<'_>) {
        let CommitNotice { commit, floor, request_floor, has_reads } = notice;
        if !has_reads {
            self.permits.withdraw(slot);
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        // A learner was not sent the tombstones below the floor. The same is true of an unfinished
        // copy that became a member's in a recovery. All other members have these tombstones.
        let lacks_tombstones = replica.is_learner() || replica.commit < floor;
        replica.publish_upto(commit, cx.storage);
        // A copy may have brought votes, and it is read only after this message.
        replica.note_votes(cx.storage);
        if let Some(role) = replica.as_follower_mut() {
            role.has_reads = has_reads && !role.has_stopped && !role.is_learner;
        }
        if complete_copies::takes_floor(cx.storage.tombstone_floor(slot), floor) {
            if complete_copies::must_keep_floor(lacks_tombstones) {
                cx.storage.keep_tombstone_floor(slot, floor);
            } else {
                cx.storage.raise_tombstone_floors(&[(slot, floor)]);
            }
        }
        if request_floor > replica.request_floor {
            replica.request_floor = request_floor;
            cx.storage.raise_request_floors(&[(slot, request_floor)]);
        }
        // A learner gets this message when its copy is complete. Its leftovers are overwritten
        // below the commit point, so the point must survive a restart before the learner becomes a
        // member. The acknowledgement waits for that (R20). Unlike a record, a commit point
        // survives the end of the process only after a sync.
        if replica.is_learner() {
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
            let Some(replica) = self.replica_mut(*slot) else { continue };
            let is_replica =
                replica.as_follower().is_some_and(|role| role.primary == from && !role.is_learner);
            // An outdated replica has refused the records that came before (R100).
            let is_confirmed = replica.standing.is_confirmed();
            if is_replica && is_confirmed && replica.epoch == *epoch {
                replica.publish_upto(*commit, cx.storage);
            }
        }
    }

    fn stop_reads(&mut self, slot: SlotId) {
        withdrawals::before_removal(&self.permits, slot);
        if let Some(role) = self.replica_mut(slot).and_then(Replica::as_follower_mut) {
            role.has_stopped = true;
            role.has_reads = false;
        }
        self.note_rest(slot);
    }
}
