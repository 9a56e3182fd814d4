//! Gives up a copy that cannot be read as a whole, and gets a new one from another member (R4).
//!
//! ```text
//! a record cannot be read ──▶ damaged ──▶ stops serving ──▶ asks to resign ──▶ not a member ──▶ empty learner
//!                                            ▲                   │
//!                                            └── refused: the ───┘ serves again, and asks again later
//!                                                only copy
//! ```
//!
//! A member that cannot read a record does not claim to have it. It sends no report rather than an incomplete one, and no other
//! server gets a log with a hole. It stops serving the slot before it asks to resign, because its successor does not wait for
//! leases (R21, R23).
//!
//! Not supported: fetching a single record from another member. If two members have each lost a different record, they cannot
//! repair each other. The last member keeps its copy, and reads of the lost record report the damage. Writing the key again repairs
//! it. While a slot's only copy has a hole, no learner can complete a copy of it.

use std::time::Duration;

use crate::event::{ReadTicket, Refusal, Reply};
use crate::message::Change;
use crate::server::replica::RoleState;
use crate::server::server_machine::{Context, Server};
use crate::types::{SlotId, Time};

/// How long a copy that could not be given up is used before this server asks again. It does not serve the slot while it asks.
const RESIGN_EVERY: Duration = Duration::from_secs(5);

impl Server {
    /// Remembers that part of a slot's copy cannot be read.
    pub(in crate::server) fn note_damage(&mut self, slot: SlotId) {
        if let Some(replica) = self.replica_mut(slot) {
            replica.is_damaged = true;
            self.damaged.insert(slot);
        }
    }

    /// Replies to a read whose value cannot be read.
    pub(in crate::server) fn handle_read_failure(
        &mut self,
        ticket: ReadTicket,
        cx: &mut Context<'_>,
    ) {
        self.note_damage(ticket.slot);
        let refusal = match self.may_read(ticket.slot, cx.now) {
            Ok(()) => self.refusal_of_damage(ticket.slot),
            Err(refusal) => refusal,
        };
        Self::reply(ticket.op, Reply::Refused(refusal), cx);
    }

    /// Returns the refusal of an update or a step. One that has met a record which cannot be read has the
    /// copy replaced, as a get does.
    pub(in crate::server) fn note_refusal(&mut self, slot: SlotId, refusal: Refusal) -> Refusal {
        if refusal != Refusal::Broken || self.has_failed {
            return refusal;
        }
        self.note_damage(slot);
        self.refusal_of_damage(slot)
    }

    /// Returns the refusal for a damaged copy. Another member can answer; if there is none, the value is lost.
    fn refusal_of_damage(&self, slot: SlotId) -> Refusal {
        match self.replica(slot).map(|replica| &replica.state) {
            Some(RoleState::Primary(_)) if self.is_sole(slot) => Refusal::Broken,
            Some(RoleState::Primary(_)) => Refusal::Stopped,
            Some(RoleState::Follower(_) | RoleState::None) | None => Refusal::NotResponsible,
        }
    }

    /// Returns whether this server is the slot's only member, and no other can become one unless this server requests it.
    pub(in crate::server) fn is_sole(&self, slot: SlotId) -> bool {
        let mut members = self.map.slot(slot).members();
        self.primary(slot).is_some_and(|primary| primary.requested_change.is_none())
            && members.all(|id| id == self.me())
    }

    /// Asks to resign from slots whose copy here is damaged, if they have other members.
    pub(in crate::server) fn resign(&mut self, now: Time) {
        let (me, number) = (self.me(), self.ecs.next_number());
        let damaged: Vec<SlotId> = self.damaged.iter().collect();
        for slot in damaged {
            let Some(replica) = self.replica(slot).filter(|replica| replica.is_damaged) else {
                // The copy has been replaced.
                self.damaged.remove(slot);
                continue;
            };
            let listed = self.map.slot(slot);
            let has_others = listed.is_member(me) && listed.members().any(|id| id != me);
            // The outcome of the primary's own request must be known first.
            let is_free =
                replica.primary().is_none_or(|primary| primary.requested_change.is_none());
            let is_due = replica.resign_at <= now && !self.resigning.contains_key(&slot);
            let epoch = replica.epoch;
            if has_others && is_free && is_due {
                self.permits.withdraw(slot);
                self.resigning.insert(slot, number);
                self.loose.push(Change::Resign { slot, epoch });
            }
        }
    }

    /// Serves slots again if the ECS refused the resignation.
    pub(in crate::server) fn forget_resignations(&mut self, now: Time) {
        let ecs = &self.ecs;
        let is_settled = |number: &crate::types::Number| ecs.is_settled(*number);
        let settled: Vec<SlotId> =
            self.resigning.iter().filter(|(_, n)| is_settled(n)).map(|(slot, _)| *slot).collect();
        for slot in settled {
            self.resigning.remove(&slot);
            if let Some(replica) = self.replica_mut(slot) {
                replica.resign_at = now + RESIGN_EVERY;
            }
        }
    }
}
