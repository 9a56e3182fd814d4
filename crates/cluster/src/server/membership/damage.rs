//! Gives up a copy that cannot be read as a whole, and gets a new one from another member (R4).
//!
//! ```text
//! a record cannot be read ──▶ damaged ──▶ stops serving ──▶ asks to resign ──▶ not a member ──▶ empty learner
//!                                            ▲                   │
//!                                            └── refused: the ───┘ serves again, and asks again later
//!                                                only copy
//! ```
//!
//! A member that cannot read a record does not claim to have it. It sends no report rather than an
//! incomplete one, and no other server gets a log with a hole. It stops serving the slot before it
//! asks to resign, because its successor does not wait for leases (R21, R23).
//!
//! Not supported: fetching a single record from another member. If two members have each lost a
//! different record, they cannot repair each other. The last member keeps its copy, and reads of
//! the lost record report the damage. Writing the key again repairs it. While a slot's only copy
//! has a hole, no learner can complete a copy of it.

use std::time::Duration;

use crate::event::{ReadTicket, Refusal};
use crate::message::Change;
use crate::server::replication::{Replica, RoleState};
use crate::server::server_machine::{Context, Server};
use crate::types::{Number, SlotId, Time};

/// How long a copy that could not be given up is used before this server asks again. It does not
/// serve the slot while it asks.
const RESIGN_EVERY: Duration = Duration::from_secs(5);

/// Whether this server's copy of one slot is damaged.
#[derive(Debug, Default)]
pub(crate) struct Damage {
    is_found: bool,
    /// No request to resign is sent before this time.
    resign_at: Time,
}

impl Damage {
    /// Returns whether part of the copy cannot be read.
    pub(crate) fn is_found(&self) -> bool {
        self.is_found
    }

    /// Forgets the damage, because the copy is dropped.
    pub(crate) fn forget(&mut self) {
        self.is_found = false;
    }
}

impl Server {
    /// Remembers that part of a slot's copy cannot be read.
    pub(crate) fn note_damage(&mut self, slot: SlotId) {
        if let Some(replica) = self.replica_mut(slot) {
            replica.damage.is_found = true;
            self.membership.damaged.insert(slot);
        }
    }

    /// Returns whether a damaged copy is missing from the list of them.
    pub(crate) fn overlooks_damage(&self, slot: SlotId) -> bool {
        !self.membership.damaged.contains(slot)
            && self.replica(slot).is_some_and(|replica| replica.damage.is_found)
    }

    /// Replies to a read whose value cannot be read.
    pub(crate) fn handle_read_failure(&mut self, ticket: ReadTicket, cx: &mut Context<'_>) {
        self.note_damage(ticket.slot);
        let refusal = match self.may_read(ticket.slot, cx.now) {
            Ok(()) => self.refusal_of_damage(ticket.slot),
            Err(refusal) => refusal,
        };
        cx.refuse(ticket.op, refusal);
    }

    /// Returns the refusal of an update or a step. One that has met a record which cannot be read
    /// has the copy replaced, as a get does.
    pub(crate) fn note_refusal(&mut self, slot: SlotId, refusal: Refusal) -> Refusal {
        if refusal != Refusal::Broken || self.disk.has_failed() {
            return refusal;
        }
        self.note_damage(slot);
        self.refusal_of_damage(slot)
    }

    /// Returns the refusal for a damaged copy. Another member can answer; if there is none, the
    /// value is lost.
    fn refusal_of_damage(&self, slot: SlotId) -> Refusal {
        match self.replica(slot).map(Replica::role) {
            Some(RoleState::Primary(_)) if self.is_only_member(slot) => Refusal::Broken,
            Some(RoleState::Primary(_)) => Refusal::Stopped,
            Some(RoleState::Follower(_) | RoleState::None) | None => Refusal::NotResponsible,
        }
    }

    /// Returns whether this server is the slot's only member, and no other can become one unless
    /// this server requests it.
    pub(crate) fn is_only_member(&self, slot: SlotId) -> bool {
        let mut members = self.map.slot(slot).members();
        self.primary(slot).is_some_and(|primary| !primary.moves.awaits_outcome())
            && members.all(|id| id == self.me())
    }

    /// Asks to resign from slots whose copy here is damaged, if they have other members.
    pub(crate) fn resign(&mut self, now: Time) {
        let me = self.me();
        let number = self.membership.ecs.next_number();
        let damaged: Vec<SlotId> = self.membership.damaged.iter().collect();
        for slot in damaged {
            let Some(replica) = self.replica(slot).filter(|replica| replica.damage.is_found) else {
                // The copy has been replaced.
                self.membership.damaged.remove(slot);
                continue;
            };
            let listed = self.map.slot(slot);
            let has_others = listed.is_member(me) && listed.members().any(|id| id != me);
            // The outcome of the primary's own request must be known first.
            let is_free = replica.primary().is_none_or(|primary| !primary.moves.awaits_outcome());
            let is_due = replica.damage.resign_at <= now && !self.membership.is_resigning(slot);
            let epoch = replica.epoch();
            if has_others && is_free && is_due {
                self.permits.withdraw(slot);
                self.membership.resigning.insert(slot, number);
                self.membership.urgent_changes.push(Change::Resign { slot, epoch });
            }
        }
    }

    /// Serves slots again if the ECS refused the resignation.
    pub(super) fn forget_resignations(&mut self, now: Time) {
        let ecs = &self.membership.ecs;
        let is_settled = |number: &Number| ecs.is_settled(*number);
        let settled: Vec<SlotId> = self
            .membership
            .resigning
            .iter()
            .filter(|(_, number)| is_settled(number))
            .map(|(slot, _)| *slot)
            .collect();
        for slot in settled {
            self.membership.resigning.remove(&slot);
            if let Some(replica) = self.replica_mut(slot) {
                replica.damage.resign_at = now + RESIGN_EVERY;
            }
        }
    }
}
