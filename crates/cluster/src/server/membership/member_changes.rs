//! Moves a slot to the members that the ring assigns to it, without losing a write or serving a
//! stale value along the way (R21, R22, R23).
//!
//! The ECS assigns learners. Every later change is requested by the slot's primary, which knows
//! what each server holds:
//!
//! 1. When a learner's copy is complete, the primary asks for it to become a member (R22).
//! 2. If another member should be primary, because the map prefers it (R196) or else because the
//!    ring names it, the primary hands the slot over to that member (R23).
//! 3. If the ring does not assign the slot to a replica, that replica stops serving reads. Then the
//!    primary requests its removal (R21).
//!
//! A server takes these steps for all its slots together, ten times a second. That way many slots
//! share one request, one decision of the ECS and one change of the map. Changes that block clients
//! are requested at once.

use std::time::Duration;

use crate::message::Change;
use crate::rules::{progress, withdrawals};
use crate::server::replication::{LocalSlot, Phase, Primary, Secondary};
use crate::server::server_machine::{Context, Server};
use crate::types::{Lsn, ServerId, SlotId, Time};

/// How often a server takes the next step in the moves of its slots.
const MOVE_EVERY: Duration = Duration::from_millis(100);
/// How long a slot waits after a move was refused or timed out.
pub(super) const QUIET: Duration = Duration::from_millis(200);
/// How long a hand-over may wait for the last writes, and a joining learner for its last records,
/// before the move is cancelled. Clients' writes wait during this time. The limit is longer on slow
/// disks (R28).
const DRAIN_MAX: Duration = Duration::from_millis(500);
/// The most slots that a server hands over at the same time. The limit keeps each hand-over short.
const HAND_OVER_COUNT_MAX: usize = 64;

impl Server {
    /// Enables moves for this step, if they are due and the ECS is reachable.
    pub(crate) fn begin_moving(&mut self, now: Time) {
        if now.since(self.membership.moved_at) >= MOVE_EVERY {
            self.membership.moved_at = now;
            self.membership.is_moving = self.membership.ecs.is_ready();
        }
    }

    /// Checks the slots that may need changes by this primary.
    pub(crate) fn touch_unsettled(&mut self, cx: &mut Context<'_>) {
        let slots: Vec<SlotId> = self.membership.unsettled.iter().collect();
        for slot in slots {
            if self.is_settled(slot) {
                self.membership.unsettled.remove(slot);
                continue;
            }
            self.give_up_slow_move(slot, cx.now);
            // Ask for reports again, because a secondary that refused a message may know the new
            // epoch by now.
            self.request_reports(slot, cx);
            self.touched.insert(slot);
        }
    }

    /// Returns whether this server has nothing to do for a slot as its primary.
    fn is_settled(&self, slot: SlotId) -> bool {
        let is_at_rest = |primary: &Primary| {
            let mut secondaries = primary.secondaries.values();
            primary.phase() == Phase::Serving
                && primary.moves.leaving_replica.is_none()
                && !secondaries.any(Secondary::is_away)
        };
        let Some(primary) = self.primary(slot) else { return true };
        let is_any_stopping = self.map.slot(slot).members().any(|id| self.map.is_stopping(id));
        is_at_rest(primary)
            && self.map.is_ideal(slot)
            && !is_any_stopping
            && !self.map.has_needless_marks(slot)
    }

    /// Returns whether a slot needs changes but is missing from `unsettled`. This must never
    /// happen.
    pub(crate) fn overlooks_change(&self, slot: SlotId) -> bool {
        !self.membership.unsettled.contains(slot) && !self.is_settled(slot)
    }

    /// Takes the next step towards the members that the ring assigns to a slot.
    pub(crate) fn take_next_move(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let now = cx.now;
        let is_free =
            |primary: &Primary| !primary.moves.awaits_outcome() && now >= primary.moves.quiet_until;
        if !self.membership.is_moving || !self.primary(slot).is_some_and(is_free) {
            return;
        }
        if self.relieve_stopping_member(slot, cx) || self.history.delays_moves(now) {
            return;
        }

        // A learner joins before any other move begins.
        let Some(primary) = self.primary(slot) else { return };
        let learner = primary.secondaries.iter().find(|(_, secondary)| secondary.is_learner());
        if let Some((id, secondary)) = learner {
            if secondary.may_join() {
                self.promote(slot, *id, cx);
            }
            return;
        }
        // Do not move a slot whose copies are known to differ, because one version would replace
        // the other (R102).
        if self.map.slot(slot).marks.is_disputed() {
            return;
        }
        // A removed member keeps its copy while the map marks that copy as absent (R101). Ask to
        // clear the marks once the slot has its ideal members, and this primary's copy needs no
        // comparison.
        if self.map.is_ideal(slot) && self.map.has_needless_marks(slot) && !self.is_unverified(slot)
        {
            let epoch = self.map.slot(slot).epoch;
            return self.request_change(slot, Change::ForgetCopies { slot, epoch });
        }

        // Hand the slot to its intended primary, which then removes the surplus replicas.
        let me = self.me();
        let ideal = self.map.ideal(slot).to_vec();
        match ideal.first() {
            Some(first) if *first != me => self.hand_over(slot, *first, cx),
            Some(_) => self.remove_surplus(slot, &ideal, cx),
            None => {}
        }
    }

    /// Requests the promotion of a learner with a complete copy, once the learner has caught up and
    /// granted a lease. Commits begin to wait for the learner before the request (R22).
    fn promote(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        let Some(learner) = self.map.slot(slot).learner.filter(|(learner, _)| *learner == id)
        else {
            return;
        };
        let Some(health) = self.peers.get(&id).map(|peer| &peer.health) else { return };
        let is_barred = progress::is_barred(health.is_quarantined(cx.now), self.lacks_copies(slot));
        if is_barred || health.is_stalled() {
            return;
        }
        let has_lease = self.has_lease(slot, id, cx.now);
        let Some(local) = self.local_slot_mut(slot) else { return };
        let epoch = local.epoch();
        let commit = local.commit_point();
        let early_upto = if local.has_early_replies() { local.reply_point() } else { Lsn(0) };
        let Some(primary) = local.primary_mut() else { return };
        let Some(secondary) = primary.secondaries.get_mut(&id) else { return };
        // From now on commits wait for the learner, so that it can catch up (R22).
        secondary.count_for_writes(cx.now);
        // A member must also have the relaxed writes that were acknowledged before their commit
        // (R142).
        let has_answered = secondary.written_upto() >= early_upto
            || mutant!("a learner promoted by the commit point");
        if secondary.is_caught_up(commit) && has_answered && has_lease {
            self.request_change(slot, Change::Promote { slot, epoch, learner });
        }
    }

    /// Stops serving a slot, to hand it over to another member (R23).
    pub(super) fn hand_over(&mut self, slot: SlotId, to: ServerId, cx: &mut Context<'_>) {
        // Wait until the ECS has answered the last request. A hand-over that began now would only
        // keep the slot closed for longer.
        if self.membership.ecs.awaits_answer() {
            return;
        }
        let local_slots = &self.local_slots;
        self.membership.handing_over.retain(|slot| {
            let primary = local_slots.get(usize::from(slot.index())).and_then(LocalSlot::primary);
            primary.is_some_and(|primary| matches!(primary.phase(), Phase::HandingOver { .. }))
        });
        if self.membership.handing_over.len() >= HAND_OVER_COUNT_MAX {
            return;
        }
        self.seal(slot, cx);
        withdrawals::before_hand_over(&self.permits, slot);
        let Some(primary) = self.primary_mut(slot) else { return };
        if primary.secondaries.get(&to).is_some_and(Secondary::can_take_over) {
            primary.begin_hand_over(to, cx.now);
            self.membership.handing_over.push(slot);
            self.touched.insert(slot);
        }
    }

    /// Requests the hand-over when no record is pending, and the slot's keyspace events have all
    /// been sent.
    pub(crate) fn hand_over_when_drained(&mut self, slot: SlotId, to: ServerId) {
        let is_ready = self.membership.ecs.is_ready() && !self.events.delays_hand_over(slot);
        let Some(local) = self.local_slot_mut(slot) else { return };
        let epoch = local.epoch();
        let is_drained = local.pending.is_empty();
        let Some(primary) = local.primary_mut() else { return };
        if !primary.moves.awaits_outcome() && is_drained && is_ready {
            self.request_change(slot, Change::HandOver { slot, epoch, to });
        }
    }

    /// Cancels a hand-over or a promotion that takes too long to prepare, unless it has been
    /// requested already.
    fn give_up_slow_move(&mut self, slot: SlotId, now: Time) {
        let secondaries =
            self.primary(slot).into_iter().flat_map(|primary| primary.secondaries.keys());
        let slowest = secondaries.filter_map(|id| Some(self.peers.get(id)?.health.syncs().slowest));
        let drain_max = progress::move_max(
            DRAIN_MAX,
            slowest.fold(self.liveness.own_syncs().slowest, Ord::max),
        );
        let Some(primary) = self.primary_mut(slot) else { return };
        if primary.moves.awaits_outcome() {
            return;
        }
        if let Phase::HandingOver { since, .. } = primary.phase()
            && now.since(since) >= drain_max
        {
            primary.cancel_hand_over();
            primary.moves.quiet_until = now + QUIET;
        }
        // Stop making commits wait for a joining learner that is too slow.
        for secondary in primary.secondaries.values_mut() {
            if secondary.counted_since().is_some_and(|at| now.since(at) >= drain_max) {
                secondary.stop_counting();
                primary.moves.quiet_until = now + QUIET;
            }
        }
    }

    /// Removes a replica to which the ring does not assign the slot, once all the slot's ideal
    /// members are members.
    fn remove_surplus(&mut self, slot: SlotId, ideal: &[ServerId], cx: &mut Context<'_>) {
        let listed = self.map.slot(slot);
        // Keep the surplus replicas during a repair too, because one of them may have the last
        // readable copy of a record (R80).
        if !ideal.iter().all(|id| listed.is_member(*id)) || self.awaits_repair(slot, cx.storage) {
            return;
        }
        let surplus = listed.backups.iter().find(|id| !ideal.contains(id)).copied();
        self.remove_replica(slot, surplus, cx);
    }

    /// Tells a healthy replica to stop serving reads, and then requests its removal (R21). If
    /// `surplus` is `None`, no replica is marked as leaving any more.
    pub(super) fn remove_replica(
        &mut self,
        slot: SlotId,
        surplus: Option<ServerId>,
        cx: &mut Context<'_>,
    ) {
        let Some(local) = self.local_slot_mut(slot) else { return };
        let epoch = local.epoch();
        let Some(primary) = local.primary_mut() else { return };
        primary.moves.leaving_replica = surplus;
        let Some(id) = surplus else { return };
        let Some(secondary) = primary.secondaries.get_mut(&id) else { return };
        if secondary.may_be_removed() {
            self.request_change(slot, Change::Remove { slot, epoch, member: id });
        } else {
            self.tell_to_stop_reads(slot, id, cx);
        }
    }
}
