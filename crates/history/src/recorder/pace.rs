//! Limits how long taking a restore point may pause commits, and how often a base may begin.
//!
//! A base begins at most hourly, or once per `--keep` if that is below an hour. If chains keep
//! ending, four bases may begin at once, and then one every quarter of an hour. A database that is
//! no longer a cache gets a base at once.

use std::time::Duration;

use cluster::Time;
use cluster::history::{PAUSE_MAX, PAUSE_USUAL, RestorePoint};

/// The burst size of the rate limit: this many bases may begin at once, and this many more per
/// `base_every_min`. So a few restarts cause no wait, and chains that keep ending cannot fill the
/// disk.
const BASE_BURST_COUNT: u32 = 4;

/// The longest time for which the next restore point may pause commits (R128).
#[derive(Clone, Copy, Debug)]
pub(super) struct PauseLimit(pub(super) Duration);

impl PauseLimit {
    /// Adapts the limit to the time that taking `restore_point` needed. That time is two round
    /// trips, and a pause needs one. The limit at most doubles, so that one slow answer costs
    /// little.
    pub(super) fn follow(&mut self, restore_point: &RestorePoint) {
        // Adapt only if all slots answered. A longer pause would not help with a server that does
        // not answer, and it stops all writes.
        if restore_point.slots.len() == usize::from(restore_point.slot_count) {
            let taken = Duration::from_micros(restore_point.pause_us);
            self.0 = taken.clamp(PAUSE_USUAL, (self.0 * 2).min(PAUSE_MAX));
        }
    }
}

/// A leaky bucket that limits how often bases begin (R134).
#[derive(Clone, Copy, Debug)]
pub(super) struct BaseBudget {
    /// The time that it takes to earn one base.
    cost: Duration,
    paid_at: Time,
}

impl BaseBudget {
    pub(super) fn new(base_every_min: Duration) -> Self {
        Self { cost: base_every_min / BASE_BURST_COUNT, paid_at: Time::default() }
    }

    /// Returns whether a base may begin now, and if so, counts it.
    pub(super) fn spend(&mut self, now: Time) -> bool {
        let is_allowed = self.paid_at.since(now) <= self.cost * (BASE_BURST_COUNT - 1);
        if is_allowed {
            self.paid_at = self.paid_at.max(now) + self.cost;
        }
        is_allowed
    }
}
