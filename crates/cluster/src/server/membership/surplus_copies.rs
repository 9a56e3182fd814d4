//! Frees the space of slots that have moved to other servers. A copy is dropped only when every
//! server to which the ring assigns the slot is a member (R6).

use std::time::Duration;

use crate::server::replication::{LocalSlot, RoleState};
use crate::server::server_machine::{Context, Server};
use crate::types::SlotId;

/// How often surplus slots are dropped.
const DROP_EVERY: Duration = Duration::from_secs(1);

impl Server {
    /// Schedules this server's copy of a slot to be dropped, if the copy is surplus: the server has
    /// no role in the slot, and all the slot's ideal members are members.
    pub(crate) fn note_surplus(&mut self, slot: SlotId) {
        if self.is_surplus(slot) {
            self.membership.surplus.insert(slot);
        }
    }

    fn is_surplus(&self, slot: SlotId) -> bool {
        let me = self.me();
        let listed = self.map.slot(slot);
        let ideal = self.map.ideal(slot);
        // Keep the copy if a recovery has left this server out (`former`), or if the map has a mark
        // for the copy (R101). In both cases it may have records that no other server has.
        let is_elsewhere = listed.primary.is_some()
            && !listed.former.contains(&me)
            && (listed.marks.of(me).is_none() || mutant!("a marked copy dropped as surplus"))
            && !ideal.is_empty()
            && ideal.iter().all(|id| listed.is_member(*id))
            && !listed.is_holder(me)
            && !ideal.contains(&me);
        let is_here =
            |local: &LocalSlot| local.is_stored() && matches!(local.role(), RoleState::None);
        is_elsewhere && self.local_slot(slot).is_some_and(is_here)
    }

    /// Drops the surplus copies (R6), at most once in `DROP_EVERY`. A slot may come back before
    /// then while data moves; it then keeps its copy.
    pub(crate) fn drop_surplus(&mut self, cx: &mut Context<'_>) {
        if cx.now.since(self.membership.dropped_at) < DROP_EVERY {
            return;
        }
        self.membership.dropped_at = cx.now;
        self.drop_surplus_now(cx);
    }

    pub(super) fn drop_surplus_now(&mut self, cx: &mut Context<'_>) {
        let mut dropped = Vec::new();
        for slot in std::mem::take(&mut self.membership.surplus).iter() {
            // Check again, because this server may hold the slot again by now.
            if !self.is_surplus(slot) {
                continue;
            }
            if self.awaits_set_aside(slot, cx) {
                self.membership.surplus.insert(slot);
                continue;
            }
            if let Some(local) = self.local_slot_mut(slot) {
                local.note_dropped();
                dropped.push(slot);
            }
        }
        if !dropped.is_empty() {
            cx.storage.drop_slots(&dropped);
        }
    }
}
