//! Collects the loads of the slots with this server as primary, for the report to the ECS (see
//! `load_report`).

use std::time::Duration;

use super::load_report::{RATE_PARTS, Rate};
use crate::server::replication::Replica;
use crate::server::server_machine::{Context, Server};
use crate::types::{SlotId, SlotLoad, Time};

impl Server {
    /// Returns the loads for the request that is being sent, and records them as reported.
    pub(super) fn next_load_report(&mut self, cx: &Context<'_>) -> Vec<(SlotId, SlotLoad)> {
        if !self.membership.ecs.loads.is_due(cx.now) {
            return Vec::new();
        }
        let me = self.me();
        let is_led = |id: &SlotId| self.map.slot(*id).primary_id() == Some(me);
        let led: Vec<SlotId> = self.map.slots().map(|(id, _)| id).filter(is_led).collect();
        self.note_rates(&led, cx.now);
        let load = |id: SlotId| {
            let load = SlotLoad { stored_len: cx.storage.slot_len(id), op_rate: self.rate(id) };
            (id, load)
        };
        let all: Vec<_> = led.into_iter().map(load).collect();
        self.membership.ecs.loads.reported_at = Some(cx.now);
        self.membership.ecs.loads.next_report(&all)
    }

    /// Updates the operations a minute of each slot. The count starts again when this server
    /// becomes primary.
    fn note_rates(&mut self, led: &[SlotId], now: Time) {
        let span = self.membership.ecs.loads.reported_at.map_or(Duration::ZERO, |at| now.since(at));
        let mut rates = std::mem::take(&mut self.membership.ecs.loads.rates);
        rates.retain(|id, _| led.binary_search(id).is_ok());
        for id in led {
            let count = self.replica(*id).map_or(0, Replica::op_count);
            let count = count + self.permits.read_count(*id);
            rates.entry(*id).or_insert(Rate { count, parts: 0 }).note(count, span);
        }
        self.membership.ecs.loads.rates = rates;
    }

    fn rate(&self, id: SlotId) -> u64 {
        self.membership.ecs.loads.rates.get(&id).map_or(0, |rate| rate.parts / RATE_PARTS)
    }
}
