//! A round: the steps of one phase. They are sent in *waves*, each after the previous one is
//! answered, so that a large transaction fills no queue and holds no server's lock for long (R62).

use std::collections::{BTreeMap, VecDeque};

use records::budget::Budget;

use super::steps::Step;
use crate::map::slot_set::SlotSet;
use crate::types::{Bytes, ServerId, SlotId, Time};

/// A step costs at least as much as this many keys.
const STEP_KEY_COUNT: usize = 2;

/// Keys of one slot that one step reads.
#[derive(Clone, Debug, Default)]
pub(super) struct Piece {
    pub(super) keys: Vec<Bytes>,
    pub(super) wants_values: bool,
    /// If set, long strings return only their outlines. A run that needs a string's bytes fetches
    /// them later, so no slot needs two steps.
    pub(super) has_outline: bool,
    /// The size of the values, if an answer has reported it. Otherwise 0.
    pub(super) known_len: usize,
}

/// How much work a step is for its primary.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Weight {
    pub(super) count: usize,
    pub(super) len: usize,
}

/// A step that has not been sent.
#[derive(Debug)]
pub(super) enum RoundTask {
    Read(Piece),
    Step(Step, Weight),
}

/// A step that has been sent and not yet answered.
#[derive(Debug)]
pub(super) struct Sent {
    pub(super) to: ServerId,
    /// Empty unless the step reads keys.
    pub(super) piece: Piece,
    /// Whether the step requests the attempt's first locks in its slot.
    pub(super) is_first_lock: bool,
}

#[derive(Debug, Default)]
pub(super) struct Round {
    pub(super) queue: VecDeque<(SlotId, RoundTask)>,
    pub(super) open: BTreeMap<SlotId, Sent>,
    /// The number of the last wave, and when it was sent.
    pub(super) wave: u64,
    pub(super) sent_at: Time,
}

impl RoundTask {
    fn weight(&self) -> Weight {
        match self {
            Self::Read(piece) => Weight { count: piece.keys.len(), len: piece.known_len },
            Self::Step(_, weight) => *weight,
        }
    }
}

impl Round {
    /// Drops all steps. Late replies are ignored.
    pub(super) fn clear(&mut self) {
        self.queue.clear();
        self.open.clear();
    }

    pub(super) fn push_step(&mut self, slot: SlotId, step: Step, weight: Weight) {
        self.queue.push_back((slot, RoundTask::Step(step, weight)));
    }

    /// Queues a read, in pieces of up to `count_max` keys.
    pub(super) fn push_read(&mut self, slot: SlotId, whole: Piece, count_max: usize) {
        if whole.keys.len() <= count_max {
            return self.queue.push_back((slot, RoundTask::Read(whole)));
        }
        for keys in whole.keys.chunks(count_max) {
            let known_len = whole.known_len / whole.keys.len() * keys.len();
            let piece = Piece { keys: keys.to_vec(), known_len, ..whole };
            self.queue.push_back((slot, RoundTask::Read(piece)));
        }
    }

    /// Returns the total size of the values that the queued reads will return, as far as it is
    /// known.
    pub(super) fn known_len(&self) -> usize {
        self.queue.iter().fold(0, |sum, (_, task)| sum.saturating_add(task.weight().len))
    }

    /// Removes the next wave from the queue. A wave has at most one step for each slot, which keeps
    /// a slot's steps in order.
    pub(super) fn take_wave(&mut self, budget: &Budget) -> Vec<(SlotId, RoundTask)> {
        let mut slots = SlotSet::default();
        let mut step_count = 0;
        let mut sum = Weight::default();
        for (slot, task) in &self.queue {
            let weight = task.weight();
            sum.count += weight.count.max(STEP_KEY_COUNT);
            sum.len = sum.len.saturating_add(weight.len);
            let is_full = sum.count > budget.wave_count || sum.len > budget.wave_len;
            if is_full && step_count > 0 && !mutant!("all steps sent at once") {
                break;
            }
            if slots.contains(*slot) {
                break;
            }
            slots.insert(*slot);
            step_count += 1;
        }
        self.queue.drain(..step_count).collect()
    }
}
