//! Drops the copies that an operator has marked wrong, once the host has set the files aside (R103).
//!
//! ```text
//! marked wrong ──▶ no role ──▶ files set aside ──▶ copy dropped ──▶ reported ──▶ learner
//! ```
//!
//! The mark stays in the map until the report, so a crash at any step only repeats steps.

use std::time::Duration;

use super::notice::Notice;
use crate::event::Action;
use crate::map::marks::CopyState;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::SlotId;

/// How long to wait after the host has failed to set the files aside. Each failure is logged.
const RETRY_EVERY: Duration = Duration::from_secs(5);

impl Server {
    /// Returns whether this server has neither a role nor records in a slot.
    pub(super) fn is_discarded(&self, slot: SlotId, storage: &dyn Storage) -> bool {
        !self.map.slot(slot).is_holder(self.me())
            && self.replica(slot).is_none_or(|replica| replica.describe_copy(storage).is_none())
    }

    /// Has the host set the files aside, for wrong copies that take no more records.
    pub(super) fn begin_discard(&mut self, slots: Vec<SlotId>, cx: &mut Context<'_>) {
        // The slots that are about to follow can share the folder.
        let is_ready = self.lineage.being_set_aside.is_none()
            && !self.membership.has_resignations()
            && cx.now >= self.lineage.set_aside_at;
        if slots.is_empty() || !is_ready {
            return;
        }
        self.lineage.being_set_aside = Some(slots);
        if mutant!("a wrong copy dropped before it is set aside") {
            return self.finish_discard(true, cx);
        }
        cx.actions.push(Action::SetAside);
    }

    /// Drops the wrong copies, if the host has set their files aside.
    pub(crate) fn finish_discard(&mut self, is_set_aside: bool, cx: &mut Context<'_>) {
        let Some(mut slots) = self.lineage.being_set_aside.take() else { return };
        if !is_set_aside {
            self.lineage.set_aside_at = cx.now + RETRY_EVERY;
            return;
        }
        // An operator's recovery may have made this server a member again.
        slots.retain(|slot| {
            let listed = self.map.slot(*slot);
            listed.marks.state_of(self.me()) == Some(CopyState::Wrong)
                && !listed.is_holder(self.me())
        });
        // Creating the slots makes their drop durable, before the ECS hears of it.
        cx.storage.drop_slots(&slots);
        cx.storage.create(&slots);
        cx.actions.push(Action::Notice(Notice::Discarded(slots.len())));
        for slot in slots {
            if let Some(replica) = self.replica_mut(slot) {
                replica.note_dropped();
                replica.note_created();
            }
        }
    }
}
