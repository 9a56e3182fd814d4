//! Takes the role that the map gives this server in a slot: primary, replica, learner or none.

use super::follower_progress::Follower;
use super::replica::{FollowerRole, Phase, Primary, RoleNumber, RoleState};
use crate::map::listed::Slot;
use crate::rules::{hand_over, reconciliation};
use crate::server::membership::Moves;
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId, Time};

impl Server {
    /// Takes the role that the map lists, if the slot has a new epoch.
    pub(crate) fn take_role(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let listed = self.map.slot(slot).clone();
        let Some(replica) = self.replica(slot) else { return };
        if replica.epoch == listed.epoch && replica.role_number != RoleNumber::NONE {
            return;
        }
        let leads_this_term = replica.term == listed.term && replica.primary().is_some();
        self.membership.note_new_epoch(slot);
        self.touched.insert(slot);
        if listed.primary != Some((self.me(), self.incarnation())) {
            self.begin_following(slot, &listed, cx);
        } else if leads_this_term {
            self.stay_primary(slot, &listed, cx);
        } else {
            self.begin_primary(slot, &listed, cx);
        }
        if let Some(replica) = self.replica_mut(slot) {
            replica.epoch = listed.epoch;
            replica.term = listed.term;
        }
        self.note_lineage(slot, cx.now);
        self.request_reports(slot, cx);
    }

    /// Becomes a slot's learner or replica, or gives up its role.
    fn begin_following(&mut self, slot: SlotId, listed: &Slot, cx: &mut Context<'_>) {
        self.drop_waiters(slot, cx);
        self.end_events_of_term(slot, listed.term);
        if !mutant!("locks kept in a new term") {
            self.drop_locks(slot, cx);
        }
        let is_learner = listed.learner == Some((self.me(), self.incarnation()));
        let is_holder = is_learner || listed.backups.contains(&self.me());
        // Clients get the primary's side of a dispute from every server (R102).
        let is_marked = listed.marks.is_in_doubt(self.me());
        let Some(replica) = self.replica_mut(slot) else { return };
        // A replica that keeps its primary goes on counting that primary's silence.
        if replica.term != listed.term || replica.as_follower().is_none_or(|role| role.is_learner) {
            replica.listed_at = cx.now;
        }
        replica.role_number.advance();
        let was_primary = replica.primary().is_some();
        replica.state = match listed.primary_id() {
            Some(primary) if is_holder => RoleState::Follower(FollowerRole {
                primary,
                is_learner,
                was_primary,
                has_reads: hand_over::keeps_reads(was_primary),
                has_stopped: is_marked,
            }),
            _ => RoleState::None,
        };
    }

    /// Becomes a slot's primary. It serves nothing until all members are reconciled (R18).
    fn begin_primary(&mut self, slot: SlotId, listed: &Slot, cx: &mut Context<'_>) {
        if !mutant!("locks kept in a new term") {
            self.drop_locks(slot, cx);
        }
        self.end_events_of_term(slot, listed.term);
        self.events.note_new_term(self.map.version());
        let followers = self.new_followers(listed, cx.now);
        if let Some(last) = self.replica(slot).and_then(|replica| replica.pending.end()) {
            self.disk.await_sync(slot, last);
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        replica.role_number.advance();
        replica.listed_at = cx.now;
        let last = replica.pending.last().unwrap_or(replica.commit);
        let next = reconciliation::first_counter(listed.term, last);
        replica.state = RoleState::Primary(Box::new(Primary {
            phase: Phase::Reconciling,
            next,
            followers: followers.into_iter().collect(),
            moves: Moves::new(cx.now),
            ..Primary::default()
        }));
    }

    /// Stays a slot's primary, with other members.
    fn stay_primary(&mut self, slot: SlotId, listed: &Slot, cx: &mut Context<'_>) {
        let fresh = self.new_followers(listed, cx.now);
        let Some(primary) = self.primary_mut(slot) else { return };
        let mut old = std::mem::take(&mut primary.followers);
        for (id, mut follower) in fresh {
            if let Some(before) = old.remove(&id) {
                follower.listed_at = before.listed_at;
            }
            primary.followers.insert(id, follower);
        }
        primary.next = 1;
        // The slot has a new epoch, so the outcome of the request is known.
        primary.moves.forget_request();
        primary.cancel_hand_over();
    }

    /// Returns the other holders of a slot, as followers of which nothing is known yet.
    fn new_followers(&mut self, listed: &Slot, now: Time) -> Vec<(ServerId, Follower)> {
        let me = self.me();
        let mut followers = Vec::new();
        for id in listed.holders().filter(|id| *id != me) {
            let follower = Follower {
                is_learner: listed.learner_id() == Some(id),
                listed_at: now,
                life: self.serials.draw(),
                ..Follower::default()
            };
            followers.push((id, follower));
        }
        followers
    }
}
