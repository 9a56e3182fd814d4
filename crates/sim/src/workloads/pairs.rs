//! A workload with one pair of counters in each slot, which it increments atomically (R25).
//!
//! Each step adds one to both counters, in one update that reads both. So two things must hold
//! under any faults. The counters are always equal at every server that may read them. At the end
//! their value lies between the number of acknowledged steps and the number of started steps (R24).
//!
//! Only plans with [`has_pairs`](crate::plan::Plan) have this workload.

use std::sync::Arc;

use cluster::{Ask, Bytes, Compute, NewState, Records, Reply, SlotId, Update};

use crate::hosts::asks::Owner;
use crate::plan::Policy;
use crate::queue::{MS, Nanos, What};
use crate::workloads::client::slot_of;
use crate::world::World;

/// Pause between two steps of a pair.
const EVERY: Nanos = 70 * MS;

/// The workload's request ids begin here, above those of clients.
const CLIENT_FIRST: u64 = 1 << 32;

/// The keys and the progress of a slot's pair.
#[derive(Debug)]
pub struct Pair {
    keys: [Bytes; 2],
    begun_count: u64,
    done_count: u64,
    /// The number of the latest attempt.
    attempt: u64,
    /// Whether the last step has to be tried again, because its outcome is unknown.
    is_open: bool,
}

impl Pair {
    /// Returns a slot's pair before its first step.
    pub fn new(slot: u16, slot_count: u16) -> Self {
        let texts = (0_u32..).map(|number| format!("pair{number}"));
        let mut texts = texts.filter(|text| slot_of(text.as_bytes(), slot_count).index() == slot);
        let keys = [(); 2].map(|()| Bytes::from(texts.next().unwrap().into_bytes()));
        Self { keys, begun_count: 0, done_count: 0, attempt: 0, is_open: false }
    }
}

/// Adds one to both counters.
#[derive(Debug)]
struct CountBoth([Bytes; 2]);

fn number(value: &[u8]) -> u64 {
    std::str::from_utf8(value).unwrap().parse().unwrap()
}

impl Compute for CountBoth {
    fn byte_len(&self) -> usize {
        self.0.iter().map(|key| key.len()).sum()
    }

    fn may_run_long(&self) -> bool {
        true
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        let mut counts = [0; 2];
        for (key, count) in self.0.iter().zip(&mut counts) {
            let read = records
                .read(slot, key, &mut |current| *count = current.map_or(0, |it| number(it.value)));
            if read.is_err() {
                return Vec::new();
            }
        }
        for (key, count) in self.0.iter().zip(counts) {
            let value = (count + 1).to_string().into_bytes();
            records.write(slot, key, NewState::Value { value, expires_at_ms: None });
        }
        Vec::new()
    }
}

/// Returns whether a key belongs to a pair, so that only this workload changes it.
pub fn is_of_pair(key: &[u8]) -> bool {
    key.starts_with(b"pair")
}

impl World {
    /// Takes the next step of a slot's pair, or tries the last one again.
    pub fn count_pair(&mut self, index: u16) {
        if !self.is_reading {
            self.queue.push(self.now + EVERY, What::Pair { slot: index });
        }
        let slot = SlotId::new(index).unwrap();
        let primary = self.ecs.map.slot(slot).primary_id();
        let node = self.servers.iter().position(|host| Some(host.id) == primary);
        // No new step begins after the faults have ended.
        let is_over = self.healed_at > 0;
        let pair = &mut self.pairs[usize::from(index)];
        let Some(node) = node.filter(|_| pair.is_open || !is_over) else { return };
        if !pair.is_open {
            (pair.begun_count, pair.is_open) = (pair.begun_count + 1, true);
        }
        pair.attempt += 1;
        let (attempt, request) =
            (pair.attempt, (CLIENT_FIRST + u64::from(index), pair.begun_count));
        let keys = pair.keys.clone();
        let key = keys[0].clone();
        let update = Update(Arc::new(CountBoth(keys)));
        self.ask(
            Owner::Pair,
            attempt,
            node,
            slot,
            key,
            Ask::Update { update, request: Some(request) },
        );
    }

    /// Handles the reply to a step.
    pub fn pair_counted(&mut self, slot: SlotId, attempt: u64, reply: &Reply) {
        let pair = &mut self.pairs[usize::from(slot.index())];
        let is_done =
            matches!(reply, Reply::Updated { .. } | Reply::Stored(_) | Reply::Replaced(_));
        // Count only the reply to the latest attempt. A late reply may belong to an earlier attempt
        // of this step, or to an earlier step.
        if is_done && pair.is_open && attempt == pair.attempt {
            (pair.done_count, pair.is_open) = (pair.done_count + 1, false);
        }
    }

    /// Checks a slot's pair at every server that can read it.
    pub fn check_pair(&mut self, slot: SlotId) {
        let pair = &self.pairs[usize::from(slot.index())];
        let truth = &self.truth[usize::from(slot.index())];
        if truth.is_excused || truth.was_recovered() {
            return;
        }
        let mut wrong = None;
        for (node, host) in self.servers.iter().enumerate() {
            let Some(machine) = host.machine.as_ref() else { continue };
            // Skip servers that may not read. After a restart, their published records may lack a
            // record whose successor is still pending.
            let can_read = machine.slot_status(host.local(self.now), slot).can_read;
            if !can_read || host.disk.is_damaged(slot) {
                continue;
            }
            let numbers = pair.keys.each_ref().map(|key| {
                let value = host.disk.read(slot, key).and_then(|record| record.value);
                value.map_or(0, |value| number(&value))
            });
            let [a, b] = numbers;
            if a != b {
                wrong = Some(format!("s{} slot {} has {a} and {b}", node + 1, slot.index()));
            }
            let is_at_end = self.is_reading && self.plan.policy == Policy::Always;
            if is_at_end && !(pair.done_count..=pair.begun_count).contains(&a) {
                let Pair { done_count, begun_count, .. } = pair;
                wrong = Some(format!(
                    "s{} slot {} counts {a}: {done_count} were done, {begun_count} begun",
                    node + 1,
                    slot.index()
                ));
            }
        }
        if let Some(wrong) = wrong {
            self.fail(format!("R25: {wrong}"));
        }
    }
}
