//! Lets deadlines fall inside commits (R76).
//!
//! Most requests use the first key, and write values that expire while the next burst of requests
//! is under way. So one request renews the value just before its deadline, and another reads it
//! just after.

use fastrand::Rng;

use super::BURST_EVERY;
use super::workload::{Kind, Request};
use crate::plan::Plan;
use crate::queue::{MS, Nanos};
use crate::standalone;

/// The key that the requests share.
const SHARED_KEY: usize = 0;

impl Plan {
    /// Returns the plan of a seed, with transactions whose values expire inside commits.
    pub fn with_close_deadlines(seed: u64) -> Self {
        Self { has_close_deadlines: true, ..Self::with_transactions(seed) }
    }
}

/// Gives a drawn request its key and its deadline. A third become gets.
pub(super) fn aim(request: &mut Request, now: Nanos, plan: &Plan, rng: &mut Rng) {
    if rng.u8(..4) > 0 {
        match request.keys.iter().position(|key| *key == SHARED_KEY) {
            Some(index) => request.keys.swap(0, index),
            None => request.keys[0] = SHARED_KEY,
        }
    }
    if rng.u8(..3) == 0 {
        request.kind = Kind::Get;
        request.keys.truncate(1);
        request.is_slow = false;
    }
    let every = if plan.is_standalone { standalone::BURST_EVERY } else { BURST_EVERY };
    // One value in four expires within its own commit.
    let from = if rng.u8(..4) == 0 { now } else { (now / every + 1) * every };
    let spread_ms = [2, 4, 12][rng.usize(..3)];
    request.expires_at_ms = Some(from / MS + rng.u64(1..=spread_ms));
}
