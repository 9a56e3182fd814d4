//! A workload that clears slots again and again, while clients use their keys (R50). A *clearing*
//! is the record with which `FLUSHALL` deletes a slot's keys.
//!
//! The ground truth treats a committed clearing as a tombstone for every unreserved key, so all
//! invariants apply. The history records it as a delete of each key, at the instant of its commit.
//! Counters and write-once keys do not expect such deletes, so the history is checked only for
//! linearizable registers with rising versions.
//!
//! Only [`Plan::with_clearings`] has this workload. It runs on the real engine, because the model
//! of the storage has no clearings.

use std::sync::Arc;

use bitcask::reserved::{CLEARING, is_reserved};
use cluster::{Ask, Compute, NewState, Record, Records, Reply, SlotId, Update};

use crate::check::history::{Kind, Operation, Status, Told};
use crate::hosts::asks::Owner;
use crate::plan::{Plan, Under};
use crate::queue::{MS, Nanos, What};
use crate::world::World;

/// The longest pause between two attempts in a slot.
const PAUSE_MAX: Nanos = 900 * MS;

/// The workload's client number in request ids and histories.
const CLIENT: u32 = u32::MAX;

/// The progress of a slot's clearings.
#[derive(Clone, Debug, Default)]
pub struct Clearings {
    /// The number of the last request that was answered. The next request is retried until it is
    /// answered too.
    answered: u64,
    /// The number of the last request that was committed.
    committed: u64,
}

/// The update that `FLUSHALL` sends to each slot.
#[derive(Debug)]
struct Clear;

impl Compute for Clear {
    fn byte_len(&self) -> usize {
        0
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        records.write(slot, CLEARING, NewState::Absent);
        Vec::new()
    }
}

/// Returns the request that clears a slot. Its key is [`CLEARING`].
pub fn clearing(request: Option<(u64, u64)>) -> Ask {
    Ask::Update { update: Update(Arc::new(Clear)), request }
}

/// Returns whether a clearing deletes the records of a key.
pub fn is_cleared(key: &[u8]) -> bool {
    !key.is_empty() && !is_reserved(key)
}

impl Plan {
    /// Returns the plan of a seed in which slots are cleared.
    pub fn with_clearings(seed: u64) -> Self {
        Self { has_clearings: true, storage: Under::Engine, ..Self::new(seed) }
    }
}

impl World {
    /// Requests a slot's next clearing, or retries the last one.
    pub fn clear(&mut self, index: u16) {
        if self.healed_at > 0 {
            return;
        }
        self.queue.push(self.now + self.net_rng.u64(MS..PAUSE_MAX), What::Clear { slot: index });
        let slot = SlotId::new(index).unwrap();
        let primary = self.ecs.map.slot(slot).primary_id();
        let Some(node) = self.servers.iter().position(|host| Some(host.id) == primary) else {
            return;
        };
        let number = self.clearings[usize::from(index)].answered + 1;
        let ask = clearing(Some((CLIENT.into(), number)));
        self.ask(Owner::Clearer, number, node, slot, CLEARING.into(), ask);
    }

    /// Handles the reply to a clearing.
    pub fn clearing_answered(&mut self, slot: SlotId, number: u64, reply: &Reply) {
        let clearings = &mut self.clearings[usize::from(slot.index())];
        if matches!(reply, Reply::Updated { .. } | Reply::Deleted) {
            clearings.answered = clearings.answered.max(number);
            if number > clearings.committed {
                self.fail(format!("R50: slot {} is not cleared, but says so", slot.index()));
            }
        }
    }

    /// Checks a clearing that a primary commits, and adds its deletes to the history. Call it
    /// before the clearing is added to the ground truth.
    pub fn clearing_committed(&mut self, slot: SlotId, record: &Record) {
        let index = usize::from(slot.index());
        let number = record.request.map_or(0, |request| request.number);
        if number <= std::mem::replace(&mut self.clearings[index].committed, number) {
            self.fail(format!("R50: slot {index} is cleared once more, at {}", record.lsn));
        }
        let truth = &self.truth[index];
        for key in truth.keys().filter(|key| is_cleared(key) && truth.value(key).is_some()) {
            self.history.call(Operation {
                client: CLIENT,
                key: key.clone(),
                op: Kind::Delete,
                value: None,
                call: self.now,
                ret: Some(self.now),
                status: Status::Ok,
                condition: None,
                told: Some(Told::Deleted),
                version: None,
                has_id: true,
                attempts: 1,
                ends: None,
            });
        }
    }
}
