//! Drops the unfinished copies that this server has no room to finish, when the ECS says so (R115).
//!
//! The ECS decides by a report that is a moment old, so the server checks each copy again. The ECS
//! repeats its word for as long as the copy is there.

use crate::map::listed::Slot;
use crate::server::server_machine::{Context, Server};
use crate::types::{Epoch, Lsn, ServerId, SlotId};

impl Slot {
    /// Returns whether nothing in the map speaks for keeping a server's unfinished copy. One that may
    /// be ahead of the primary's stays (R101), and so does one that a recovery has given up.
    pub(crate) fn can_spare_unfinished_copy(&self, server: ServerId) -> bool {
        !self.needs(server) && !self.marks.is_in_doubt(server) && !self.marks.is_disputed()
    }
}

impl Server {
    /// Drops the unfinished copies of those slots that still have these epochs.
    pub(super) fn drop_unfinished(&mut self, slots: &[(SlotId, Epoch)], cx: &mut Context<'_>) {
        if self.disk.has_failed() || !self.membership.is_registered() {
            return;
        }
        let mut dropped = Vec::new();
        for &(slot, epoch) in slots {
            // A learner gets its first commit point when its copy is complete.
            let is_unfinished = self.replica(slot).is_some_and(|replica| {
                replica.epoch() == epoch && replica.is_stored() && replica.commit_point() == Lsn(0)
            });
            if is_unfinished
                && self.map.slot(slot).can_spare_unfinished_copy(self.me())
                && !self.awaits_folder_aside(slot, cx)
                && let Some(replica) = self.replica_mut(slot)
            {
                replica.note_dropped();
                dropped.push(slot);
            }
        }
        if !dropped.is_empty() {
            cx.storage.drop_slots(&dropped);
        }
    }
}
