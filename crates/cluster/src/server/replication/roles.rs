//! Turns a slot's entry in the map into this server's role: primary, replica, learner or none. A
//! change of role ends everything that depended on the old role, such as locks and waiting writes.

use super::local_slot::{Phase, Primary, RoleNumber, RoleState, SecondaryRole};
use super::secondary_progress::Secondary;
use crate::map::listed::Slot;
use crate::rules::{hand_over, reconciliation};
use crate::server::membership::Moves;
use crate::server::server_machine::{Context, Server};
use crate::types::{ServerId, SlotId, Time};

impl Server {
    /// Takes on the role that the map lists, if the slot has a new epoch.
    pub(crate) fn take_role(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let listed = self.map.slot(slot).clone();
        let Some(local) = self.local_slot(slot) else { return };
        if local.epoch == listed.epoch && local.role_number != RoleNumber::NONE {
            return;
        }
        let leads_this_term = local.term == listed.term && local.primary().is_some();
        self.membership.note_new_epoch(slot);
        self.touched.insert(slot);
        if listed.primary != Some((self.me(), self.incarnation())) {
            self.begin_secondary(slot, &listed, cx);
        } else if leads_this_term {
            self.stay_primary(slot, &listed, cx);
        } else {
            self.begin_primary(slot, &listed, cx);
        }
        if let Some(local) = self.local_slot_mut(slot) {
            local.epoch = listed.epoch;
            local.term = listed.term;
        }
        self.note_lineage(slot, cx.now);
        self.request_reports(slot, cx);
    }

    /// Becomes a slot's learner or replica, or takes no role if the map lists none.
    fn begin_secondary(&mut self, slot: SlotId, listed: &Slot, cx: &mut Context<'_>) {
        // End this server's work as the primary, if it was one.
        self.drop_waiters(slot, cx);
        self.end_events_of_term(slot, listed.term);
        if !mutant!("locks kept in a new term") {
            self.drop_locks(slot, cx);
        }
        let is_learner = listed.learner == Some((self.me(), self.incarnation()));
        let is_holder = is_learner || listed.backups.contains(&self.me());
        // A copy that may differ from the primary's serves no reads, so that clients get the
        // primary's values from every server (R102).
        let is_marked = listed.marks.is_in_doubt(self.me());
        let Some(local) = self.local_slot_mut(slot) else { return };
        // A replica that keeps its primary continues to count that primary's silence.
        if local.term != listed.term || local.as_secondary().is_none_or(|role| role.is_learner) {
            local.listed_at = cx.now;
        }
        local.role_number.advance();
        let was_primary = local.primary().is_some();
        local.state = match listed.primary_id() {
            Some(primary) if is_holder => RoleState::Secondary(SecondaryRole {
                primary,
                is_learner,
                was_primary,
                has_reads: hand_over::keeps_reads(was_primary),
                has_stopped_reads: is_marked,
            }),
            _ => RoleState::None,
        };
    }

    /// Becomes a slot's primary. The new primary serves nothing until all members are reconciled
    /// (R18).
    fn begin_primary(&mut self, slot: SlotId, listed: &Slot, cx: &mut Context<'_>) {
        if !mutant!("locks kept in a new term") {
            self.drop_locks(slot, cx);
        }
        self.end_events_of_term(slot, listed.term);
        self.events.note_new_term(self.map.version());
        let secondaries = self.new_secondaries(listed, cx.now);
        if let Some(last) = self.local_slot(slot).and_then(|local| local.pending.end()) {
            self.disk.await_sync(slot, last);
        }
        let Some(local) = self.local_slot_mut(slot) else { return };
        local.role_number.advance();
        local.listed_at = cx.now;
        let last = local.pending.last().unwrap_or(local.commit);
        let next_counter = reconciliation::first_counter(listed.term, last);
        local.state = RoleState::Primary(Box::new(Primary {
            phase: Phase::Reconciling,
            next_counter,
            secondaries: secondaries.into_iter().collect(),
            moves: Moves::new(cx.now),
            ..Primary::default()
        }));
    }

    /// Stays a slot's primary in a new epoch of the same term, and resets the secondaries'
    /// progress.
    fn stay_primary(&mut self, slot: SlotId, listed: &Slot, cx: &mut Context<'_>) {
        let fresh = self.new_secondaries(listed, cx.now);
        let Some(primary) = self.primary_mut(slot) else { return };
        let mut old = std::mem::take(&mut primary.secondaries);
        for (id, mut secondary) in fresh {
            if let Some(before) = old.remove(&id) {
                secondary.listed_at = before.listed_at;
            }
            primary.secondaries.insert(id, secondary);
        }
        primary.next_counter = 1;
        // The slot has a new epoch, so the outcome of any request to the ECS to change its members
        // is known.
        primary.moves.forget_request();
        primary.cancel_hand_over();
    }

    /// Returns the other holders of a slot, as secondaries whose progress is not known yet.
    fn new_secondaries(&mut self, listed: &Slot, now: Time) -> Vec<(ServerId, Secondary)> {
        let me = self.me();
        let mut secondaries = Vec::new();
        for id in listed.holders().filter(|id| *id != me) {
            let secondary = Secondary {
                is_learner: listed.learner_id() == Some(id),
                listed_at: now,
                serial: self.serials.draw(),
                ..Secondary::default()
            };
            secondaries.push((id, secondary));
        }
        secondaries
    }
}
