//! Detects that this machine was paused without its clock noticing.
//!
//! When a virtual machine is paused, copied or moved, its clock may continue from where it stopped.
//! Then its leases look younger than they are, and it could return old values (R13). The beacons of
//! other servers reveal this, because each carries the time of the sender's clock:
//!
//! ```text
//! this server's clock on arrival − sender's clock at sending  =  a constant + the delay
//!
//!   ─ ─ ·─ · · ─ ·─ · ─ ─ the smallest value of the last seconds
//!                      ·  ·  ·  far below it: no delay is that short, so this server's clock was paused
//! ```
//!
//! After that, only leases that answer later beacons count. A false alarm costs reads some
//! milliseconds and does no harm. The remaining risk is the time before the first beacon arrives,
//! which is one lease at most. Leases that this server has granted last longer than they should,
//! which is safe.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::types::{Incarnation, ServerId, Time};

/// The time over which the smallest difference is taken. In twice that time clocks drift apart by
/// two milliseconds at most.
const LOOK_FOR: Duration = Duration::from_secs(2);

/// What beacons have shown about this server's clock.
#[derive(Debug, Default)]
pub(super) struct Standstill {
    clocks: BTreeMap<ServerId, Clock>,
    /// When a pause was last noticed. Older leases do not count.
    noticed_at: Option<Time>,
    pub(super) count: u64,
}

/// How far this server's clock is ahead of a peer's, in nanoseconds.
#[derive(Debug)]
struct Clock {
    life: Incarnation,
    /// The smallest difference of the previous period.
    before: Option<i128>,
    since: Time,
    least: i128,
}

impl Clock {
    fn new(life: Incarnation, now: Time, ahead: i128) -> Self {
        Self { life, before: None, since: now, least: ahead }
    }

    /// Records a difference, and returns how far it is below the earlier ones.
    fn note(&mut self, now: Time, ahead: i128) -> i128 {
        let age = now.since(self.since);
        if age >= LOOK_FOR {
            // After a long silence the clocks may have drifted far.
            self.before = (age < LOOK_FOR * 2).then_some(self.least);
            self.since = now;
            self.least = ahead;
        }
        self.least = self.least.min(ahead);
        self.before.map_or(0, |before| before - ahead)
    }
}

impl Standstill {
    /// Records a beacon, and returns whether this server's clock has fallen behind by `limit`.
    pub(super) fn note(
        &mut self,
        id: ServerId,
        life: Incarnation,
        sent_at: Time,
        now: Time,
        limit: Duration,
    ) -> bool {
        let ahead = i128::from(now.0) - i128::from(sent_at.0);
        let clock = self.clocks.entry(id).or_insert_with(|| Clock::new(life, now, ahead));
        if clock.life != life {
            *clock = Clock::new(life, now, ahead);
        }
        let has_stood =
            u128::try_from(clock.note(now, ahead)).is_ok_and(|by| by >= limit.as_nanos());
        if has_stood {
            // The clocks of all other servers would show the same pause again.
            self.clocks.clear();
            self.noticed_at = Some(now);
            self.count += 1;
        }
        has_stood
    }

    /// Returns whether a lease that answers a beacon sent at `sent_at` counts.
    pub(super) fn is_trusted(&self, sent_at: Time) -> bool {
        self.noticed_at.is_none_or(|at| sent_at > at)
    }
}
