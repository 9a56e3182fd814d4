//! Tracks a change of a slot's members, from the decision to request it until its outcome is known.
//!
//! In that time the ECS may or may not have made the change, so whatever the primary does must be
//! correct in both cases (R21 to R23).

use super::member_changes::QUIET;
use crate::message::Change;
use crate::rules::withdrawals;
use crate::server::server_machine::{Context, Server};
use crate::types::{Epoch, Number, ServerId, SlotId, Time};

/// A primary's progress in changing the members of one slot.
#[derive(Debug, Default)]
pub(crate) struct Moves {
    /// The change whose outcome is not known.
    requested: Option<RequestedChange>,
    /// No new move begins before this time, because the last one was refused or timed out.
    pub(super) quiet_until: Time,
    /// The healthy replica that is about to be removed (R21).
    pub(super) leaving_replica: Option<ServerId>,
}

#[derive(Clone, Copy, Debug)]
struct RequestedChange {
    change: Change,
    /// The number of the request, once it is sent.
    number: Option<Number>,
}

impl Moves {
    /// Returns the initial state for a server that becomes the slot's primary now.
    pub(crate) fn new(now: Time) -> Self {
        Self { quiet_until: now, ..Self::default() }
    }

    /// Returns whether a change is requested, and its outcome is not known.
    pub(crate) fn awaits_outcome(&self) -> bool {
        self.requested.is_some()
    }

    /// Returns the learner that the ECS may already have made a member.
    pub(crate) fn joiner(&self) -> Option<ServerId> {
        match self.requested?.change {
            Change::Promote { learner: (id, _), .. } => Some(id),
            _ => None,
        }
    }

    /// Returns the member that the ECS may already have removed.
    pub(crate) fn requested_removal(&self) -> Option<ServerId> {
        match self.requested?.change {
            Change::Remove { member, .. } | Change::Exclude { member, .. } => Some(member),
            _ => None,
        }
    }

    /// Returns whether a replica must not read, because it is about to be removed (R21).
    pub(crate) fn is_leaving(&self, id: ServerId) -> bool {
        self.leaving_replica == Some(id)
    }

    /// Forgets the requested change, because its outcome is known.
    pub(crate) fn forget_request(&mut self) {
        self.requested = None;
        self.leaving_replica = None;
    }
}

impl Server {
    /// As a slot's primary, requests a change from the ECS. The request is sent when the step ends.
    pub(crate) fn request_change(&mut self, slot: SlotId, change: Change) {
        withdrawals::before_asking(&self.permits, slot);
        if let Some(primary) = self.primary_mut(slot) {
            primary.moves.requested = Some(RequestedChange { change, number: None });
            self.membership.unsent.insert(slot);
        }
    }

    /// As a slot's replica, requests the replacement of this epoch's primary.
    pub(crate) fn request_new_primary(&mut self, slot: SlotId, epoch: Epoch) {
        self.membership.urgent_changes.push(Change::Depose { slot, epoch });
    }

    /// Requests a change that concerns this server's copy of a slot. Returns `false` if no request
    /// is possible now. If the change ends this server's role, the server does not serve the slot
    /// until the outcome is known, because a successor does not wait for the server's leases to end
    /// (R23).
    pub(crate) fn request_for_copy(&mut self, slot: SlotId, change: Change) -> bool {
        // The outcome of a primary's last request must be known first.
        let is_free = self.primary(slot).is_none_or(|primary| !primary.moves.awaits_outcome());
        if !is_free || !self.membership.can_request_changes() {
            return false;
        }
        if let Change::Resign { .. } | Change::GiveWay { .. } = change {
            self.permits.withdraw(slot);
            self.membership.resigning.insert(slot, self.membership.next_request_number());
        }
        self.membership.urgent_changes.push(change);
        true
    }

    /// Returns whether an unsent change should be sent even while another request is in flight,
    /// because clients may be waiting for the change.
    pub(super) fn has_urgent_change(&self) -> bool {
        let change = |slot: &SlotId| self.primary(*slot)?.moves.requested.map(|asked| asked.change);
        let is_urgent = |change| {
            matches!(
                change,
                Change::Remove { .. } | Change::Exclude { .. } | Change::HandOver { .. }
            )
        };
        !self.membership.urgent_changes.is_empty()
            || self.membership.unsent.iter().filter_map(change).any(is_urgent)
    }

    /// Returns the changes for the next request, and records the number of that request.
    pub(super) fn collect_requested_changes(&mut self, number: Number, now: Time) -> Vec<Change> {
        let mut changes = self.own_changes(now);
        changes.append(&mut self.membership.urgent_changes);
        for slot in std::mem::take(&mut self.membership.unsent) {
            if let Some(asked) =
                self.primary_mut(slot).and_then(|primary| primary.moves.requested.as_mut())
            {
                asked.number = Some(number);
                changes.push(asked.change);
                self.membership.requested.insert(slot);
            }
        }
        changes
    }

    /// Forgets the requests whose outcome is known. The map shows whether the change was made.
    pub(super) fn forget_settled(&mut self, cx: &mut Context<'_>) {
        self.forget_settled_accusations();
        self.forget_resignations(cx.now);
        for slot in std::mem::take(&mut self.membership.requested) {
            match self.primary(slot).and_then(|primary| primary.moves.requested?.number) {
                Some(number) if !self.membership.ecs.is_settled(number) => {
                    self.membership.requested.insert(slot);
                }
                Some(_) => self.handle_refused_change(slot, cx.now),
                None => {}
            }
        }
    }

    /// Undoes the preparations for a change that the ECS has not made: the request is settled, and
    /// the slot still has the epoch that the request named.
    fn handle_refused_change(&mut self, slot: SlotId, now: Time) {
        let Some(primary) = self.primary_mut(slot) else { return };
        primary.moves.forget_request();
        primary.moves.quiet_until = now + QUIET;
        primary.cancel_hand_over();
        for secondary in primary.secondaries.values_mut() {
            secondary.cancel_move();
        }
        self.touched.insert(slot);
    }

    /// Returns whether this primary must not grant `replica` a read lease (R14). That is so if, in
    /// a slot that they share, the primary has requested a learner's promotion and lacks that
    /// learner's lease. The learner may already be a member, so the primary may not read either
    /// (R22).
    pub(crate) fn lacks_joiners_lease(&self, replica: ServerId, now: Time) -> bool {
        self.membership.requested.iter().chain(&self.membership.unsent).any(|slot| {
            let Some(primary) = self.primary(*slot) else { return false };
            let is_secondary = primary.secondaries.contains_key(&replica);
            is_secondary && primary.moves.joiner().is_some_and(|id| !self.has_lease(*slot, id, now))
        })
    }
}
