//! How a slot gets the members that the ring asks for (R21, R22, R23).
//!
//! The ECS names learners. Every later change is requested by the slot's primary, which knows what each server holds:
//!
//! 1. When a learner's copy is complete, the primary asks for it to become a member (R22).
//! 2. If the ring names another member as primary, the primary hands the slot over to it (R23).
//! 3. If a member is not on the ring's list, it stops reading, and then the primary asks for its removal (R21).
//!
//! A server takes these steps for all its slots together, ten times a second. So many slots share one request, one decision of the
//! ECS and one change of the map. Changes that block clients are requested at once.

use std::time::Duration;

use crate::message::{Change, SlotMessage};
use crate::rules::{membership, progress, withdrawals};
use crate::server::replica::{Phase, Primary, Replica};
use crate::server::replication::follower_progress::Follower;
use crate::server::server_machine::{Context, Server};
use crate::types::{Number, ServerId, SlotId, Time};

/// How often the moves of a server's slots are continued.
const MOVE_EVERY: Duration = Duration::from_millis(100);
/// How long a slot waits after a move was refused or given up.
const QUIET: Duration = Duration::from_millis(200);
/// How long a hand-over may wait for the last writes, and a joining learner for its last records, before it is given up. Clients'
/// writes wait during this time. Slow disks get longer (R28).
const DRAIN_MAX: Duration = Duration::from_millis(500);
/// The most slots that a server hands over at the same time. The limit keeps each hand-over short.
const HAND_OVER_COUNT_MAX: usize = 64;

impl Server {
    /// Starts the next step of all moves, if it is time.
    pub(in crate::server) fn begin_moving(&mut self, now: Time) {
        if now.since(self.moved_at) >= MOVE_EVERY {
            self.moved_at = now;
            self.is_moving = self.ecs.is_ready();
        }
    }

    /// Takes the next step towards the members that the ring asks for.
    pub(in crate::server) fn take_next_move(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let now = cx.now;
        let is_free = |it: &Primary| it.requested_change.is_none() && now >= it.quiet_until;
        if !self.is_moving || !self.primary(slot).is_some_and(is_free) {
            return;
        }
        if self.relieve_stopping_member(slot, cx) {
            return;
        }
        let Some(primary) = self.primary(slot) else { return };
        let learner = primary.followers.iter().find(|(_, follower)| follower.is_learner);
        if let Some((id, follower)) = learner {
            if membership::may_join(follower.knows_complete, follower.is_complete) {
                self.promote(slot, *id, cx);
            }
            return;
        }
        let (me, ideal) = (self.me(), self.map.ideal(slot).to_vec());
        match ideal.first() {
            Some(first) if *first != me => self.hand_over(slot, *first, cx),
            Some(_) => self.remove_surplus(slot, &ideal, cx),
            None => {}
        }
    }

    /// Requests that a learner with a complete copy becomes a member. Writes wait for it from before the request on (R22).
    fn promote(&mut self, slot: SlotId, id: ServerId, cx: &mut Context<'_>) {
        let Some(learner) = self.map.slot(slot).learner.filter(|(learner, _)| *learner == id)
        else {
            return;
        };
        let Some(health) = self.peers.get(&id).map(|peer| &peer.health) else { return };
        let is_barred = progress::is_barred(health.is_quarantined(cx.now), self.lacks_copies(slot));
        if is_barred || health.stall.is_some() {
            return;
        }
        let has_lease = self.has_lease(slot, id, cx.now);
        let Some(replica) = self.replica_mut(slot) else { return };
        let (epoch, commit) = (replica.epoch, replica.commit);
        let Some(primary) = replica.primary_mut() else { return };
        let Some(follower) = primary.followers.get_mut(&id) else { return };
        // From now on commits wait for the learner, so that it can catch up (R22).
        membership::count_for_writes(&mut follower.counted_at, cx.now);
        if membership::is_caught_up(follower.acked, commit) && has_lease {
            self.request_change(slot, Change::Promote { slot, epoch, learner });
        }
    }

    /// Stops serving a slot, to hand it over to another member (R23).
    pub(in crate::server) fn hand_over(
        &mut self,
        slot: SlotId,
        to: ServerId,
        cx: &mut Context<'_>,
    ) {
        // Without the answer of the ECS, the slot would only be closed for longer.
        if self.ecs.is_owed() {
            return;
        }
        let replicas = &self.replicas;
        self.handing.retain(|slot| {
            let primary = replicas.get(usize::from(slot.index())).and_then(Replica::primary);
            primary.is_some_and(|primary| matches!(primary.phase, Phase::HandingOver { .. }))
        });
        if self.handing.len() >= HAND_OVER_COUNT_MAX {
            return;
        }
        withdrawals::before_hand_over(&self.permits, slot);
        let Some(primary) = self.primary_mut(slot) else { return };
        let is_fit = |follower: &Follower| follower.is_live() && follower.is_complete;
        if primary.followers.get(&to).is_some_and(is_fit) {
            primary.phase = Phase::HandingOver { to, since: cx.now };
            self.handing.push(slot);
            self.touched.insert(slot);
        }
    }

    /// Requests the hand-over when no record is pending.
    pub(in crate::server) fn hand_over_when_drained(&mut self, slot: SlotId, to: ServerId) {
        let is_ready = self.ecs.is_ready();
        let Some(replica) = self.replica_mut(slot) else { return };
        let (epoch, is_drained) = (replica.epoch, replica.pending.is_empty());
        let Some(primary) = replica.primary_mut() else { return };
        if primary.requested_change.is_none() && is_drained && is_ready {
            self.request_change(slot, Change::HandOver { slot, epoch, to });
        }
    }

    /// Gives up a move that takes too long to prepare.
    pub(in crate::server) fn give_up(&mut self, slot: SlotId, now: Time) {
        let followers = self.primary(slot).into_iter().flat_map(|it| it.followers.keys());
        let slowest = followers.filter_map(|id| Some(self.peers.get(id)?.health.syncs().slowest));
        let drain_max = progress::move_max(DRAIN_MAX, slowest.fold(self.syncs.slowest, Ord::max));
        let Some(primary) = self.primary_mut(slot) else { return };
        if primary.requested_change.is_some() {
            return;
        }
        if let Phase::HandingOver { since, .. } = primary.phase
            && now.since(since) >= drain_max
        {
            primary.phase = Phase::Serving;
            primary.quiet_until = now + QUIET;
        }
        // Commits wait for this learner. If it is too slow, it must not hold them up.
        for follower in primary.followers.values_mut() {
            if follower.counted_at.is_some_and(|at| now.since(at) >= drain_max) {
                follower.counted_at = None;
                primary.quiet_until = now + QUIET;
            }
        }
    }

    /// Removes a backup that the ring does not ask for, when all others are members.
    fn remove_surplus(&mut self, slot: SlotId, ideal: &[ServerId], cx: &mut Context<'_>) {
        let listed = self.map.slot(slot);
        if !ideal.iter().all(|id| listed.is_member(*id)) {
            return;
        }
        let surplus = listed.backups.iter().find(|id| !ideal.contains(id)).copied();
        self.remove_replica(slot, surplus, cx);
    }

    /// Has a healthy replica stop reading, and then requests its removal (R21). `None` ends the
    /// attempt to remove one.
    pub(in crate::server) fn remove_replica(
        &mut self,
        slot: SlotId,
        surplus: Option<ServerId>,
        cx: &mut Context<'_>,
    ) {
        let Some(replica) = self.replica_mut(slot) else { return };
        let at = (slot, replica.epoch);
        let Some(primary) = replica.primary_mut() else { return };
        primary.leaving_backup = surplus;
        let Some(id) = surplus else { return };
        let Some(follower) = primary.followers.get_mut(&id) else { return };
        if membership::may_let_go(follower.has_stopped_reads) {
            return self.request_change(slot, Change::Remove { slot, epoch: at.1, member: id });
        }
        if follower.is_live() && !follower.was_stopped {
            follower.was_stopped = true;
            follower.sent_has_reads = false;
            self.send_slot(id, at, SlotMessage::StopReads, cx);
        }
    }

    /// Returns whether there is a change to request for which clients wait.
    pub(in crate::server) fn has_urgent_change(&self) -> bool {
        let change = |slot: &SlotId| {
            self.replica(*slot)?.primary()?.requested_change.map(|asked| asked.change)
        };
        let is_urgent = |change| matches!(change, Change::Remove { .. } | Change::HandOver { .. });
        !self.loose.is_empty() || self.unsent.iter().filter_map(change).any(is_urgent)
    }

    /// Returns the changes for the next request, and records the number of that request.
    pub(in crate::server) fn collect_requested_changes(
        &mut self,
        number: Number,
        now: Time,
    ) -> Vec<Change> {
        let mut changes = self.own_changes(now);
        changes.append(&mut self.loose);
        for slot in std::mem::take(&mut self.unsent) {
            if let Some(asked) = self.primary_mut(slot).and_then(|p| p.requested_change.as_mut()) {
                asked.number = Some(number);
                changes.push(asked.change);
                self.asking.insert(slot);
            }
        }
        changes
    }

    /// Forgets the requests whose outcome is known. The map shows whether the change was made.
    pub(in crate::server) fn forget_settled(&mut self, cx: &mut Context<'_>) {
        for peer in self.peers.values_mut() {
            if peer.accused.is_some_and(|number| self.ecs.is_settled(number)) {
                peer.accused = None;
            }
        }
        self.forget_resignations(cx.now);
        for slot in std::mem::take(&mut self.asking) {
            match self.primary(slot).and_then(|p| p.requested_change?.number) {
                Some(number) if !self.ecs.is_settled(number) => {
                    self.asking.insert(slot);
                }
                Some(_) => self.handle_refused_change(slot, cx.now),
                None => {}
            }
        }
    }

    /// Handles a refused change: the slot still has the epoch that the request named.
    fn handle_refused_change(&mut self, slot: SlotId, now: Time) {
        let Some(primary) = self.primary_mut(slot) else { return };
        let Primary { requested_change, phase, followers, quiet_until, leaving_backup, .. } =
            primary;
        *requested_change = None;
        *leaving_backup = None;
        *quiet_until = now + QUIET;
        if let Phase::HandingOver { .. } = phase {
            *phase = Phase::Serving;
        }
        for follower in followers.values_mut() {
            follower.counted_at = None;
            follower.was_stopped = false;
        }
        self.touched.insert(slot);
    }

    /// Returns whether this server still lacks a lease from a joining server, in a slot in which `backup` is a backup. Then the
    /// backup gets no read lease either (R14, R22).
    pub(in crate::server) fn lacks_joiners_lease(&self, backup: ServerId, now: Time) -> bool {
        self.asking.iter().chain(&self.unsent).any(|slot| {
            let Some(primary) = self.primary(*slot) else { return false };
            let follows = primary.followers.contains_key(&backup);
            follows && requested_learner(primary).is_some_and(|id| !self.has_lease(*slot, id, now))
        })
    }
}

/// Returns the learner that the primary has asked to become a member.
pub(in crate::server) fn requested_learner(primary: &Primary) -> Option<ServerId> {
    match primary.requested_change?.change {
        Change::Promote { learner, .. } => Some(learner.0),
        _ => None,
    }
}
