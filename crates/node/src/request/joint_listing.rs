//! Lets a search read many slots at once. It first waits until the slots are *complete*: reads see
//! every acknowledged write (R77, R176).
//!
//! [`listing`](super::listing) returns a result for each slot, and drops those that it cannot
//! confirm. A search has one result for all slots, so it is confirmed or repeated as a whole.

use cluster::{Map, SlotId, SlotSet};

use crate::host::machine::Core;
use crate::node::Node;
use crate::{clock, wall_clock};

impl Node {
    /// Waits until the keys of the `wanted` slots that this server leads are complete. Then calls
    /// `look` with these slots and the time that decides expiry. Returns the slots and the result,
    /// or `None` if there are no such slots, or this server has lost one meanwhile.
    pub fn list_together<T>(
        &self,
        wanted: &SlotSet,
        look: impl FnOnce(&SlotSet, u64) -> T,
    ) -> Option<(SlotSet, T)> {
        let map = self.map();
        // Take the time first: no write after the check renews a value that had expired by then
        // (R76).
        let now_ms = wall_clock::now_ms();
        let mut led = map.slots_led_by(self.id);
        led.intersect(wanted);
        let mut slots = self.inspect(|core| core.machine().quiet_led_slots(clock::now()));
        slots.intersect(&led);
        led.remove_all(&slots);
        if !led.is_empty() {
            slots.extend(self.begin_lists(&Vec::from_iter(led.iter())).iter().map(|it| it.slot));
        }
        if slots.is_empty() {
            return None;
        }

        let found = look(&slots, now_ms);

        // Wait for a sync if necessary, because a crash of a standalone server could undo what was
        // seen in slots that are not synced.
        let position = self.inspect(Core::next_sync_position);
        let is_durable = self.is_synced(position)
            || slots.iter().all(|slot| self.is_slot_synced(slot))
            || self.await_sync(position);
        // Only committed records are published, so the result can be wrong only if this server has
        // dropped a copy meanwhile. Unchanged epochs and primaries rule that out.
        let has_copies = self.inspect(|core| has_same_terms(&map, core.machine().map(), &slots));
        (is_durable && has_copies).then_some((slots, found))
    }

    /// Calls `read` while no record can be published, so that `read` sees all of an atomic batch or
    /// none of it.
    pub fn between_batches<T>(&self, read: impl FnOnce() -> T) -> T {
        self.inspect(|_| read())
    }
}

/// Returns whether these slots have the same primaries and epochs in two maps.
fn has_same_terms(old: &Map, new: &Map, slots: &SlotSet) -> bool {
    let term = |map: &Map, slot: SlotId| (map.slot(slot).epoch, map.slot(slot).primary_id());
    old.version() == new.version() || slots.iter().all(|slot| term(old, slot) == term(new, slot))
}
