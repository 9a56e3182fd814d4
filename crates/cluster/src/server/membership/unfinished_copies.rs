//! Frees the space of copies that this server began as a learner and has no space to finish. The
//! ECS decides which are dropped (R115).
//!
//! The ECS decides from a slightly stale report, so the server checks each copy again. The ECS
//! repeats its message as long as three things hold: the copy does not fit, the copy can be spared,
//! and its slot is served.

use crate::map::listed::Slot;
use crate::server::server_machine::{Context, Server};
use crate::types::{Epoch, Lsn, ServerId, SlotId};

impl Slot {
    /// Returns whether the map allows a server's unfinished copy to be dropped. The copy stays in
    /// these cases: the server holds the slot; a recovery has left the server out; the copy may be
    /// ahead of the primary's or differ from it (R101); or any copies of the slot are known to
    /// differ.
    pub(crate) fn can_spare_unfinished_copy(&self, server: ServerId) -> bool {
        !self.needs(server) && !self.marks.is_in_doubt(server) && !self.marks.is_disputed()
    }
}

impl Server {
    /// Drops the unfinished copies of `slots`. Skips a slot whose epoch is no longer the one that
    /// the ECS has named.
    pub(super) fn drop_unfinished(&mut self, slots: &[(SlotId, Epoch)], cx: &mut Context<'_>) {
        if self.disk.has_failed() || !self.membership.is_registered() {
            return;
        }
        let mut dropped = Vec::new();
        for &(slot, epoch) in slots {
            // A copy without a commit point is unfinished, because a learner gets its first commit
            // point when its copy is complete.
            let is_unfinished = self.local_slot(slot).is_some_and(|local| {
                local.epoch() == epoch && local.is_stored() && local.commit_point() == Lsn(0)
            });
            if is_unfinished
                && self.map.slot(slot).can_spare_unfinished_copy(self.me())
                && !self.awaits_set_aside(slot, cx)
                && let Some(local) = self.local_slot_mut(slot)
            {
                local.note_dropped();
                dropped.push(slot);
            }
        }
        if !dropped.is_empty() {
            cx.storage.drop_slots(&dropped);
        }
    }
}
