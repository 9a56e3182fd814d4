//! Keeps a damaged copy from blocking its slot, or from spreading its gaps to other copies: the
//! server resigns from the slot if it needs a record that it cannot read (R4).
//!
//! ```text
//! a record is needed and cannot be read ──▶ not repaired in time ──▶ stops serving ──▶ asks to resign ──▶ learner
//!                                                                       ▲                   │
//!                                                                       └── refused: the ───┘ serves again, and asks
//!                                                                           only copy         again later
//! ```
//!
//! A member that cannot read a record does not claim to have it. Rather than send an incomplete
//! report of its records, the member sends none, so no other server gets a log with a gap. The
//! member stops serving the slot before it asks to resign, because the others continue without
//! waiting for its leases to end (R21, R23).
//!
//! Usually `repair/` fetches the record from another server before a resignation is due. Otherwise
//! the server keeps its copy as a learner, because the others may need its records (R80).
//!
//! The last member keeps its role, and reads of a lost record report the damage. Writing the key
//! again repairs it. While a record is lost in all copies, no learner can make a full copy of the
//! slot.
//!
//! A resignation is due when a needed record has not arrived within a second.

use std::time::Duration;

use crate::event::{ReadTicket, Refusal};
use crate::message::Change;
use crate::server::server_machine::{Context, Server};
use crate::types::{Number, SlotId, Time};

/// How long this server keeps using a damaged copy after a refused resignation, before it asks
/// again. This server does not serve the slot while a request to resign is in flight.
const RESIGN_EVERY: Duration = Duration::from_secs(5);

/// How long a repair may take before this server resigns.
const REPAIR_MAX: Duration = Duration::from_secs(1);

/// Whether damage keeps this server from filling its role in one slot.
#[derive(Debug, Default)]
pub(crate) struct Damage {
    is_found: bool,
    /// No request to resign is sent before this time.
    resign_at: Time,
}

impl Damage {
    /// Returns whether this server has needed a record of the copy, and could not read it.
    pub(crate) fn is_found(&self) -> bool {
        self.is_found
    }

    /// Forgets the damage, because the copy was dropped or repaired, or its server is no longer a
    /// member.
    pub(crate) fn forget(&mut self) {
        self.is_found = false;
    }
}

impl Server {
    /// Remembers that this server needs a record of a slot, and cannot read it.
    pub(crate) fn note_damage(&mut self, slot: SlotId) {
        let repaired_at = self.ticked_at.map(|at| at + REPAIR_MAX);
        if let Some(local) = self.local_slot_mut(slot) {
            if let Some(at) = repaired_at.filter(|_| !local.damage.is_found) {
                local.damage.resign_at = local.damage.resign_at.max(at);
            }
            local.damage.is_found = true;
            self.membership.damaged.insert(slot);
        }
    }

    /// Returns whether a copy is damaged but missing from the set `damaged`. This must never
    /// happen.
    pub(crate) fn overlooks_damage(&self, slot: SlotId) -> bool {
        !self.membership.damaged.contains(slot)
            && self.local_slot(slot).is_some_and(|local| local.damage.is_found)
    }

    /// Replies to a read whose value cannot be read.
    pub(crate) fn handle_read_failure(&mut self, ticket: ReadTicket, cx: &mut Context<'_>) {
        let of_damage = self.refuse_for_damage(ticket.slot, cx);
        let refusal = self.may_read(ticket.slot, cx.now).err().unwrap_or(of_damage);
        cx.refuse(ticket.op, refusal);
    }

    /// Returns the refusal to send for an update or a step of a transaction. If the cause is an
    /// unreadable record, the request is refused like a read of that record.
    pub(crate) fn note_refusal(
        &mut self,
        slot: SlotId,
        refusal: Refusal,
        cx: &Context<'_>,
    ) -> Refusal {
        if refusal != Refusal::Broken || self.disk.has_failed() {
            return refusal;
        }
        self.refuse_for_damage(slot, cx)
    }

    /// Handles a request that needs an unreadable record, and returns the refusal. The refusal
    /// makes the client retry, unless no other server can supply the record.
    fn refuse_for_damage(&mut self, slot: SlotId, cx: &Context<'_>) -> Refusal {
        if self.primary(slot).is_none() {
            return Refusal::NotResponsible;
        }
        if self.awaits_repair(slot, cx.storage) {
            self.note_refusing(slot, cx.now);
            return Refusal::Stopped;
        }
        // If no record is damaged any more, the record was repaired since the read, so the client
        // may retry.
        let is_lost = cx.storage.damaged_count(slot) > 0;
        if is_lost || self.is_only_member(slot) { Refusal::Broken } else { Refusal::Stopped }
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
        let damaged: Vec<SlotId> = self.membership.damaged.iter().collect();
        for slot in damaged {
            let Some(local) = self.local_slot(slot).filter(|local| local.damage.is_found) else {
                // The damage is gone, because the copy has been repaired or replaced.
                self.membership.damaged.remove(slot);
                continue;
            };
            let listed = self.map.slot(slot);
            if !listed.is_member(me) && !mutant!("a damaged copy given up") {
                // This server is no longer a member, so it has nothing to resign from. The repair
                // continues.
                if let Some(local) = self.local_slot_mut(slot) {
                    local.damage.forget();
                }
                continue;
            }
            let has_others = listed.is_member(me) && listed.members().any(|id| id != me);
            if has_others && local.damage.resign_at <= now {
                self.ask_to_resign(slot);
            }
        }
    }

    /// Stops serving a slot, and asks to resign from it. Returns `false` if that is not possible
    /// now.
    pub(super) fn ask_to_resign(&mut self, slot: SlotId) -> bool {
        let Some(local) = self.local_slot(slot) else { return false };
        // The outcome of the primary's own request must be known first.
        let is_busy = local.primary().is_some_and(|primary| primary.moves.awaits_outcome());
        if is_busy || self.membership.is_resigning(slot) {
            return false;
        }
        let epoch = local.epoch();
        self.permits.withdraw(slot);
        self.membership.resigning.insert(slot, self.membership.ecs.next_number());
        self.membership.urgent_changes.push(Change::Resign { slot, epoch });
        true
    }

    /// Resumes serving the slots whose resignation the ECS has refused. An accepted resignation was
    /// forgotten earlier, when the slot got its new epoch.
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
            if let Some(local) = self.local_slot_mut(slot) {
                local.damage.resign_at = now + RESIGN_EVERY;
            }
        }
    }
}
