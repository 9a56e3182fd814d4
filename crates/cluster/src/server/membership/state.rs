//! The shared state of `membership/`. It keeps sets of the slots that need changes, so that
//! periodic checks need not visit every slot. Other folders use it to query this server's
//! registration and its requests to the ECS.

use std::collections::{BTreeMap, BTreeSet};

use super::ecs_link::Ecs;
use super::fence_waits::FenceWaits;
use super::leaving::Leaving;
use super::stopping::Stopping;
use crate::map::Delta;
use crate::map::slot_set::SlotSet;
use crate::message::Change;
use crate::types::{Incarnation, Number, SlotId, Time};

/// The state of membership that belongs to no single slot.
#[derive(Debug, Default)]
pub(crate) struct Membership {
    pub(super) ecs: Ecs,
    /// The change of the map that is being made durable.
    pub(super) persisting: Option<Delta>,
    pub(super) persisting_since: Time,
    /// Later changes of the map, merged into one. They wait until `persisting` is durable.
    pub(super) next_delta: Option<Delta>,

    /// Slots of which this server is primary, and which may have a missing, surplus or unconnected
    /// secondary.
    pub(super) unsettled: SlotSet,
    /// When moves were last due. A move takes a slot towards the members that the ring assigns to
    /// it.
    pub(super) moved_at: Time,
    /// Whether moves are continued in this step.
    pub(super) is_moving: bool,
    /// Slots that are being handed over. Some may be finished: the list is cleaned up when it is
    /// needed.
    pub(super) handing_over: Vec<SlotId>,

    /// Slots with a change that has yet to be requested from the ECS.
    pub(super) unsent: BTreeSet<SlotId>,
    /// Slots with a change that was requested and whose outcome is not known.
    pub(super) requested: BTreeSet<SlotId>,
    /// Requests to replace a primary, and requests about this server's own copies, such as
    /// resignations. They are sent when the step ends, even if another request is in flight.
    pub(super) urgent_changes: Vec<Change>,
    /// The last request that concerned the server as a whole: `Leave`, `Stop` or `Fail`.
    pub(super) own_request: Option<SentRequest>,

    /// Slots whose copy on this server may be damaged.
    pub(super) damaged: SlotSet,
    /// Slots in which this server has asked to end its role, with the number of the request.
    pub(super) resigning: BTreeMap<SlotId, Number>,
    /// Slots that this server may drop, because other servers hold all copies.
    pub(super) surplus: SlotSet,
    pub(super) dropped_at: Time,

    /// `None` unless a signal has asked this server to leave.
    pub(super) leaving: Option<Leaving>,
    pub(super) stopping: Stopping,
    pub(super) fence_waits: FenceWaits,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SentRequest {
    pub(super) number: Number,
    pub(super) sent_at: Time,
}

impl Membership {
    /// Returns this server's incarnation, once its registration has taken effect.
    pub(crate) fn registered_as(&self) -> Option<Incarnation> {
        self.ecs.incarnation
    }

    pub(crate) fn is_registered(&self) -> bool {
        self.ecs.incarnation.is_some()
    }

    /// Returns whether this server is registered, and connected to the ECS.
    pub(crate) fn can_request_changes(&self) -> bool {
        self.ecs.is_ready()
    }

    /// Returns the number of the request that will carry this step's changes.
    pub(crate) fn next_request_number(&self) -> Number {
        self.ecs.next_number()
    }

    /// Returns whether a request to the ECS is settled: the map shows each of its changes that was
    /// made, and the others never will be.
    pub(crate) fn knows_outcome(&self, request: Number) -> bool {
        self.ecs.is_settled(request)
    }

    /// Returns the ECS's `--min-copies`, if it has one.
    pub(crate) fn chosen_min_copies(&self) -> Option<usize> {
        self.ecs.min_copies
    }

    /// Returns when this server began to store a change of the map, if that is not durable yet.
    pub(crate) fn storing_map_since(&self) -> Option<Time> {
        self.persisting.is_some().then_some(self.persisting_since)
    }

    /// Returns whether this server has asked to end its role in a slot, because its copy is damaged
    /// (R4), outdated or discarded. The server does not serve the slot until the outcome is known.
    pub(crate) fn is_resigning(&self, slot: SlotId) -> bool {
        self.resigning.contains_key(&slot)
    }

    pub(crate) fn has_resignations(&self) -> bool {
        !self.resigning.is_empty()
    }

    /// Removes from `slots` those in which this server has asked to end its role.
    pub(crate) fn remove_resigning(&self, slots: &mut SlotSet) {
        for slot in self.resigning.keys() {
            slots.remove(*slot);
        }
    }

    /// Makes the next load report measure a slot, because clients use it.
    pub(crate) fn note_use(&mut self, slot: SlotId) {
        self.ecs.loads.used.insert(slot);
    }

    /// Schedules regular checks of a slot, until it has the right members and all are connected.
    pub(crate) fn note_unsettled(&mut self, slot: SlotId) {
        self.unsettled.insert(slot);
    }

    /// Records that a slot has a new epoch, which settles a resignation from it.
    pub(crate) fn note_new_epoch(&mut self, slot: SlotId) {
        self.resigning.remove(&slot);
        self.note_unsettled(slot);
    }

    /// Returns whether moves are continued in this step.
    pub(crate) fn is_moving(&self) -> bool {
        self.is_moving
    }

    /// Suspends all moves until they are next due.
    pub(crate) fn pause_moves(&mut self) {
        self.is_moving = false;
    }
}
