//! Shows a slot's role, commit point and pending records to tests and operators, which cannot see
//! the server's private state.

use super::replication::{LocalSlot, RoleState};
use super::server_machine::Server;
use crate::slot_copies::SlotCopy;
use crate::storage::Storage;
use crate::types::{Bytes, Epoch, Lsn, SlotId, Time};

/// The state of a slot on one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotStatus {
    /// The server's role, according to its map.
    pub role: Role,
    /// The slot's epoch.
    pub epoch: Epoch,
    /// The commit point.
    pub commit: Lsn,
    /// The lsn and key of each record above the commit point.
    pub pending: Vec<(Lsn, Bytes)>,
    /// Whether the server would now serve a read of a key without pending records.
    pub can_read: bool,
    /// Whether the server would now accept a write.
    pub can_write: bool,
}

/// The role of a server in a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The server has no role in the slot.
    None,
    /// The server receives a copy, and is not a member yet.
    Learner,
    /// The server is a replica: it holds a complete copy.
    Backup,
    /// The server orders the slot's writes.
    Primary,
}

impl Server {
    /// Returns whether a slot needs regular checks but is missing from the lists of slots to check.
    /// This must never happen.
    #[must_use]
    pub fn overlooks(&self, slot: SlotId) -> bool {
        self.overlooks_change(slot) || self.overlooks_answer(slot) || self.overlooks_damage(slot)
    }

    /// Returns the stored copies that have data, or had some before.
    #[must_use]
    pub fn copies(&self, storage: &dyn Storage) -> Vec<SlotCopy> {
        self.local_slots.iter().filter_map(|local| local.describe_copy(storage)).collect()
    }

    /// Returns the state of a slot on this server.
    #[must_use]
    pub fn slot_status(&self, now: Time, slot: SlotId) -> SlotStatus {
        let local = self.local_slot(slot);
        let pending = local.into_iter().flat_map(|local| local.pending.iter());
        SlotStatus {
            role: self.role_in(slot),
            epoch: local.map(LocalSlot::epoch).unwrap_or_default(),
            commit: local.map(LocalSlot::commit_point).unwrap_or_default(),
            pending: pending.map(|item| (item.info.lsn, item.info.key.clone())).collect(),
            can_read: self.can_read(now, slot),
            can_write: self.can_write(slot),
        }
    }
}

impl Server {
    /// Returns this server's role in a slot.
    #[must_use]
    pub fn role_in(&self, slot: SlotId) -> Role {
        self.local_slot(slot).map_or(Role::None, |local| match local.role() {
            RoleState::None => Role::None,
            RoleState::Primary(_) => Role::Primary,
            RoleState::Secondary(role) if role.is_learner => Role::Learner,
            RoleState::Secondary(_) => Role::Backup,
        })
    }

    /// Returns [`SlotStatus::can_read`].
    #[must_use]
    pub fn can_read(&self, now: Time, slot: SlotId) -> bool {
        !self.has_stopped() && self.may_read(slot, now).is_ok()
    }

    /// Returns [`SlotStatus::can_write`].
    #[must_use]
    pub fn can_write(&self, slot: SlotId) -> bool {
        !self.has_stopped() && self.may_write(slot).is_ok()
    }
}
