//! How long a moment may pause the commits, and how often a base may begin.
//!
//! A base begins hourly at most, or as often as a `--keep` below an hour. Chains that keep ending
//! get four bases at once, and then one in a quarter of an hour. A database that is no cache any
//! more gets a base at once.

use std::time::Duration;

use cluster::Time;
use cluster::history::{Moment, PAUSE_MAX, PAUSE_USUAL};

/// So many bases may begin at once, and so many within the shortest time between two usual ones.
/// A few restarts then cost no wait, and chains that keep ending fill no disk.
const BASE_BURST_COUNT: u32 = 4;

/// The longest pause of commits for the next moment (R128).
#[derive(Clone, Copy, Debug)]
pub(super) struct PauseLimit(pub(super) Duration);

impl PauseLimit {
    /// Follows the time that a moment has taken. That is two round trips, and a pause needs one.
    /// The limit at most doubles, so that one slow answer costs little.
    pub(super) fn follow(&mut self, moment: &Moment) {
        // A longer pause would not help with a server that does not answer, and stops all writes.
        if moment.slots.len() == usize::from(moment.slot_count) {
            let taken = Duration::from_micros(moment.pause_us);
            self.0 = taken.clamp(PAUSE_USUAL, (self.0 * 2).min(PAUSE_MAX));
        }
    }
}

/// A leaky bucket for the bases that begin (R134).
#[derive(Clone, Copy, Debug)]
pub(super) struct BaseBudget {
    /// The time that pays for one base.
    cost: Duration,
    paid_at: Time,
}

impl BaseBudget {
    pub(super) fn new(base_every_min: Duration) -> Self {
        Self { cost: base_every_min / BASE_BURST_COUNT, paid_at: Time::default() }
    }

    /// Counts a base, if one may begin now.
    pub(super) fn spend(&mut self, now: Time) -> bool {
        let is_allowed = self.paid_at.since(now) <= self.cost * (BASE_BURST_COUNT - 1);
        if is_allowed {
            self.paid_at = self.paid_at.max(now) + self.cost;
        }
        is_allowed
    }
}
