//! Lets a query over all 4,096 slots, such as a key count, avoid visiting each slot. This file
//! finds the *quiet* slots, which need no visit (R98).
//!
//! A slot is quiet if this server may read it. At its primary, a quiet slot also has no pending
//! record, lock, vote or learner, so its published keys are complete. In other slots, a listing of
//! keys must wait for open votes, and for pending records that may renew an expired value (R77). A
//! query over all slots treats the quiet slots alike, and visits only the others.
//!
//! ```text
//! quiet = leased (by replica set) ∩ at rest (noted when a slot changes) − resigning − unverified − in a transaction
//! ```
//!
//! It is safe to miss a quiet slot: that only costs a visit.
//!
//! A listing or a count skips only those empty slots that are quiet both before and after it, under
//! one version of the map. On a standalone server their writes must be synced too. Otherwise the
//! listing could miss a key whose vote is still open, or a key that a successor has stored.
//!
//! All slots are visited when the map or the method of measuring changes, and while a peer is
//! unhealthy. Background maintenance visits them every ten seconds, and more often while memory or
//! the cache is full.

use super::replication::{Phase, RoleState};
use super::server_machine::Server;
use crate::map::slot_set::SlotSet;
use crate::types::{SlotId, Time};

impl Server {
    /// Returns the quiet slots.
    #[must_use]
    pub fn quiet_slots(&self, now: Time) -> SlotSet {
        self.quiet_slots_like(now, |_| true)
    }

    /// Returns the quiet slots whose primary this server is.
    #[must_use]
    pub fn quiet_led_slots(&self, now: Time) -> SlotSet {
        self.quiet_slots_like(now, |newest| self.map.slot(newest).primary_id() == Some(self.me()))
    }

    /// Returns the quiet slots of some replica sets (slots with the same members). `is_wanted` is
    /// asked once for each set, about the set's newest slot.
    fn quiet_slots_like(&self, now: Time, is_wanted: impl Fn(SlotId) -> bool) -> SlotSet {
        if !self.membership.is_registered()
            || self.has_stopped()
            || self.disk.has_failed()
            || self.has_unverified_copies()
        {
            return SlotSet::default();
        }
        let mut quiet =
            self.map.slots_like(|newest| is_wanted(newest) && self.has_leases_for(newest, now));
        quiet.intersect(&self.at_rest);
        // Leave out the slots that are queued for the next step. A write that began at the very end
        // of a step is not reflected in `at_rest` until then.
        quiet.remove_all(&self.touched);
        quiet.remove_all(self.transactions.slots());
        self.membership.remove_resigning(&mut quiet);
        quiet
    }

    /// Returns whether this server has the leases that its role in the map needs for reads (R13,
    /// R14).
    fn has_leases_for(&self, slot: SlotId, now: Time) -> bool {
        if mutant!("a slot quiet without leases") {
            return true;
        }
        let listed = self.map.slot(slot);
        let Some(primary) = listed.primary_id() else { return false };
        if primary == self.me() {
            // A slot with a learner is never quiet, because a learner that is about to join must
            // grant a lease too (R22).
            return listed.learner.is_none()
                && listed.backups.iter().all(|id| self.has_lease(slot, *id, now));
        }
        listed.is_member(self.me()) && self.read_lease_until(slot, primary) > Some(now)
    }

    /// Notes whether a slot is *at rest*: this server is a replica that may serve reads, or a
    /// serving primary without uncommitted writes. Call this after the slot's role, phase or such
    /// writes have changed.
    pub(super) fn note_rest(&mut self, slot: SlotId) {
        if self.is_at_rest(slot) {
            self.at_rest.insert(slot);
        } else {
            self.at_rest.remove(slot);
        }
    }

    fn is_at_rest(&self, slot: SlotId) -> bool {
        self.local_slot(slot).is_some_and(|local| match local.role() {
            RoleState::None => false,
            RoleState::Secondary(role) => role.has_reads,
            RoleState::Primary(primary) => {
                primary.phase() == Phase::Serving && self.last_uncommitted(slot).is_none()
            }
        })
    }

    /// Returns whether a slot counts as quiet although a visit would show otherwise. This must
    /// never happen.
    #[must_use]
    pub fn is_wrongly_quiet(&self, now: Time, slot: SlotId) -> bool {
        self.at_rest.contains(slot)
            && !(self.is_at_rest(slot) && self.can_read(now, slot))
            && self.quiet_slots(now).contains(slot)
    }
}
