//! Keeps copies to learners from crowding out clients' writes. A token bucket limits the rate of
//! all copies together.

use std::collections::VecDeque;

use crate::types::{ServerId, SlotId, Time};

/// The bucket's capacity is `1 / BURST_PART` of one second's worth of the rate.
const BURST_PART: u64 = 8;

/// The token bucket, and the queue of transfers to learners that take turns at it.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    pub(super) queue: VecDeque<(SlotId, ServerId)>,
    /// The bytes that may be sent now. Negative if the last chunk exceeded the budget.
    pub(super) budget: i64,
    /// The bytes of the last page that was read, as an estimate for the next. One large value makes
    /// a page far longer than a chunk.
    pub(super) page_len: u64,
    pub(super) filled_at: Option<Time>,
}

impl Throttle {
    pub(super) fn enqueue(&mut self, slot: SlotId, learner: ServerId) {
        if !self.queue.contains(&(slot, learner)) {
            self.queue.push_back((slot, learner));
        }
    }

    /// Refills the budget for the time since the last call, at `rate` bytes per second.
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
