//! The state of a slot on one server, for tests and people.

use super::replication::{Replica, RoleState};
use super::server_machine::Server;
use crate::slot_copies::SlotCopy;
use crate::storage::Storage;
use crate::types::{Bytes, Epoch, Lsn, SlotId, Time};

/// The state of a slot on one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotStatus {
    /// Its role, by the server's map.
    pub role: Role,
    /// The slot's epoch.
    pub epoch: Epoch,
    /// The commit point.
    pub commit: Lsn,
    /// Records above it: lsn and key.
    pub pending: Vec<(Lsn, Bytes)>,
    /// Whether it would now serve a read of a key without pending records.
    pub can_read: bool,
    /// Whether it would now accept a write.
    pub can_write: bool,
}

/// The role of a server in a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Nothing.
    None,
    /// It is being brought up to date.
    Learner,
    /// It holds a complete copy.
    Backup,
    /// It orders the writes.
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
        self.replicas.iter().filter_map(|replica| replica.describe_copy(storage)).collect()
    }

    /// Returns the state of a slot on this server.
    #[must_use]
    pub fn slot_status(&self, now: Time, slot: SlotId) -> SlotStatus {
        let replica = self.replica(slot);
        let pending = replica.into_iter().flat_map(|replica| replica.pending.iter());
        SlotStatus {
            role: self.role_in(slot),
            epoch: replica.map(Replica::epoch).unwrap_or_default(),
            commit: replica.map(Replica::commit_point).unwrap_or_default(),
            pending: pending.map(|item| (item.info.lsn, item.info.key.clone())).collect(),
            can_read: self.can_read(now, slot),
            can_write: self.can_write(slot),
        }
    }
}

#[doc(hidden)]
impl Server {
    /// Returns its role in a slot.
    #[must_use]
    pub fn role_in(&self, slot: SlotId) -> Role {
        self.replica(slot).map_or(Role::None, |replica| match replica.role() {
            RoleState::None => Role::None,
            RoleState::Primary(_) => Role::Primary,
            RoleState::Follower(role) if role.is_learner => Role::Learner,
            RoleState::Follower(_) => Role::Backup,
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
