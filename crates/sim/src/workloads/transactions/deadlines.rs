//! Makes values expire while a commit is in progress (R76).
//!
//! All requests use the first key, and write values that expire while the next burst of requests
//! is under way. So one request renews the value just before its deadline, and another reads it
//! just after.

use fastrand::Rng;

use super::workload::{Kind, Request};
use crate::plan::Plan;
use crate::queue::{MS, Nanos};
use crate::standalone;

/// The key that the requests share.
const SHARED_KEY: usize = 0;

/// The time between two bursts in a cluster. It is short, because a renewal rarely coincides with a
/// read.
const BURST_EVERY: Nanos = 100 * MS;

/// How long after the start of a burst the values expire.
const DEADLINE_AFTER_MS: u64 = 1;

impl Plan {
    /// Returns the plan of a seed, with transactions whose values expire inside commits.
    pub fn with_close_deadlines(seed: u64) -> Self {
        Self { has_close_deadlines: true, ..Self::with_transactions(seed) }
    }
}

/// Returns the time between two bursts.
fn burst_every(plan: &Plan) -> Nanos {
    if plan.is_standalone { standalone::BURST_EVERY } else { BURST_EVERY }
}

/// Returns when a connection to a cluster sends its next requests: around the next deadline.
pub(super) fn next_burst(now: Nanos, rng: &mut Rng) -> Nanos {
    (now / BURST_EVERY + 1) * BURST_EVERY + rng.u64(..2 * DEADLINE_AFTER_MS * MS)
}

/// Points a drawn request at the shared key, and sets its expiry. Most requests become a read or a
/// renewal of that key alone.
pub(super) fn aim(request: &mut Request, now: Nanos, plan: &Plan, rng: &mut Rng) {
    match request.keys.iter().position(|key| *key == SHARED_KEY) {
        Some(index) => request.keys.swap(0, index),
        None => request.keys[0] = SHARED_KEY,
    }
    let kinds = [Kind::Get, Kind::Get, Kind::Get, Kind::Change, Kind::Change, Kind::Snapshot];
    if let Some(&kind) = kinds.get(rng.usize(..kinds.len() + 2)) {
        request.kind = kind;
        request.keys.truncate(1);
        request.is_slow = false;
        request.is_apart = kind == Kind::Snapshot;
    }
    let every = burst_every(plan);
    // One value in six expires within its own commit.
    let from = if rng.u8(..6) == 0 { now } else { (now / every + 1) * every };
    request.expires_at_ms = Some(from / MS + DEADLINE_AFTER_MS);
}
