//! Detects that this machine was paused while its clock stood still.
//!
//! When a virtual machine is paused, copied or moved, its clock may continue from where it stopped.
//! Then the server's leases look younger than they are, and it could return old values (R13). The
//! lease renewals of other servers reveal this, because each carries the time of the sender's
//! clock:
//!
//! ```text
//! this server's clock on arrival − sender's clock at sending  =  a constant + the delay
//!
//!   ─ ─ ·─ · · ─ ·─ · ─ ─ the smallest value of the last seconds
//!                      ·  ·  ·  far below it: no delay is that short, so this server's clock was paused
//! ```
//!
//! Once a pause is detected, a lease is valid only if it answers a renewal that was sent later. A
//! false alarm costs reads some milliseconds and does no harm. The remaining risk is the time
//! before the first lease renewal arrives, which is one lease at most. A pause also goes undetected
//! during the first `PERIOD` of a peer's renewals, when there is no earlier period to compare with.
//! Leases that this server has granted last longer than they should, which is safe.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{Incarnation, ServerId, Time};

/// The period over which the smallest difference between two clocks is taken. In two periods,
/// clocks drift apart by at most two milliseconds.
const PERIOD: Duration = Duration::from_secs(2);

/// What lease renewals have shown about this server's clock.
#[derive(Debug, Default)]
pub(super) struct ClockPauses {
    clocks: BTreeMap<ServerId, Clock>,
    /// When a pause was last noticed. Older leases are not valid.
    noticed_at: Option<Time>,
    /// How many pauses were noticed.
    pub(super) count: u64,
}

/// How far this server's clock is ahead of a peer's, in nanoseconds.
#[derive(Debug)]
struct Clock {
    incarnation: Incarnation,
    /// The smallest difference of the previous period.
    previous_min: Option<i128>,
    /// When the present period began.
    period_start: Time,
    /// The smallest difference of the present period.
    current_min: i128,
}

impl Clock {
    fn new(incarnation: Incarnation, now: Time, ahead: i128) -> Self {
        Self { incarnation, previous_min: None, period_start: now, current_min: ahead }
    }

    /// Records a difference, and returns how far it is below the smallest of the previous period,
    /// or zero if there is no such period.
    fn note(&mut self, now: Time, ahead: i128) -> i128 {
        let age = now.since(self.period_start);
        if age >= PERIOD {
            // Discard the old minimum after a long silence, because the clocks may have drifted far
            // apart.
            self.previous_min = (age < PERIOD * 2).then_some(self.current_min);
            self.period_start = now;
            self.current_min = ahead;
        }
        self.current_min = self.current_min.min(ahead);
        self.previous_min.map_or(0, |previous_min| previous_min - ahead)
    }
}

impl ClockPauses {
    /// Records a lease renewal, and returns whether this server's clock has fallen behind the
    /// sender's by `limit` or more.
    pub(super) fn note(
        &mut self,
        id: ServerId,
        incarnation: Incarnation,
        sent_at: Time,
        now: Time,
        limit: Duration,
    ) -> bool {
        let ahead = i128::from(now.0) - i128::from(sent_at.0);
        let clock = self.clocks.entry(id).or_insert_with(|| Clock::new(incarnation, now, ahead));
        if clock.incarnation != incarnation {
            *clock = Clock::new(incarnation, now, ahead);
        }
        let was_paused =
            u128::try_from(clock.note(now, ahead)).is_ok_and(|by| by >= limit.as_nanos());
        if was_paused {
            // Forget all clocks, or the other servers' clocks would reveal the same pause again.
            self.clocks.clear();
            self.noticed_at = Some(now);
            self.count += 1;
        }
        was_paused
    }

    /// Returns whether a lease that answers the renewal sent at `sent_at` can be trusted. It can if
    /// no pause was detected since then.
    pub(super) fn is_trusted(&self, sent_at: Time) -> bool {
        self.noticed_at.is_none_or(|at| sent_at > at)
    }
}
