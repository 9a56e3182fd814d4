//! Keeps copies to learners from crowding out clients' writes. A token bucket limits the rate of
//! all copies together.

use std::collections::VecDeque;

use crate::types::{ServerId, SlotId, Time};

/// The bucket holds one second's worth of the rate, divided by this.
const BURST_PART: u64 = 8;

/// The transfers to learners in the order of their turns, and how many bytes may be sent.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    pub(super) queue: VecDeque<(SlotId, ServerId)>,
    /// The bytes that may be sent now. It falls below zero if the last chunk was longer than the
    /// budget.
    pub(super) budget: i64,
    /// The bytes of the last page. One large value makes a page far longer than a chunk.
    pub(super) page_len: u64,
    pub(super) filled_at: Option<Time>,
}

impl Throttle {
    pub(super) fn enqueue(&mut self, slot: SlotId, learner: ServerId) {
        if !self.queue.contains(&(slot, learner)) {
            self.queue.push_back((slot, learner));
        }
    }

    /// Adds to the budget what `rate`, in bytes a second, allows since the last call.
    pub(super) fn fill(&mut self, now: Time, rate: u64) {
        let burst = i64::try_from(rate / BURST_PART).unwrap_or(i64::MAX).max(1);
        let since = self.filled_at.map(|at| now.since(at));
        self.filled_at = Some(now);
        let Some(since) = since else {
            self.budget = burst;
            return;
        };
        let filled = u128::from(rate) * since.as_nanos() / 1_000_000_000;
        let filled = i64::try_from(filled).unwrap_or(i64::MAX);
        self.budget = self.budget.saturating_add(filled).min(burst);
    }
}
