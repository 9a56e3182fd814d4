//! Measures the bytes and operations of the slots of which this server is primary, so that the ECS
//! can plan moves. `load_report` decides which of them are reported.

use std::time::Duration;

use super::load_report::{RATE_PARTS, Rate};
use crate::server::server_machine::{Context, Server};
use crate::types::{SlotId, SlotLoad};

impl Server {
    /// Returns the loads for the request that is being sent, and records them as reported.
    pub(super) fn next_load_report(&mut self, cx: &Context<'_>) -> Vec<(SlotId, SlotLoad)> {
        // A standalone server reports no loads, because its coordinator has nowhere to move a slot.
        if self.config.is_standalone || !self.membership.ecs.loads.is_due(cx.now) {
            return Vec::new();
        }
        let led = self.map.slots_led_by(self.me());
        let read = self.slots_read_lately().collect();
        let loads = &mut self.membership.ecs.loads;
        let span = loads.reported_at.map_or(Duration::ZERO, |at| cx.now.since(at));
        loads.reported_at = Some(cx.now);
        loads.used.add_all(&read);
        loads.rates.resize(self.local_slots.len(), None);
        let mut measured = Vec::new();
        for id in loads.slots_to_measure(led, cx.now).iter() {
            let index = usize::from(id.index());
            let Some(local) = self.local_slots.get(index) else { continue };
            let Some(rate) = loads.rates.get_mut(index) else { continue };
            let count = local.op_count() + self.permits.read_count(id);
            let rate = rate.get_or_insert(Rate { count, parts: 0 });
            rate.note(count, span);
            if rate.parts > 0 {
                // The rate decays even if the slot is idle, so the next report must measure it
                // again.
                loads.used.insert(id);
            }
            let op_rate = rate.parts / RATE_PARTS;
            measured.push((id, SlotLoad { stored_len: cx.storage.slot_len(id), op_rate }));
        }
        loads.next_report(&measured)
    }
}
