//! The clock for leases. It never goes back, and keeps running while the computer is suspended.
//!
//! A clock that stopped during a suspension would make a lease seem valid long after its end. On
//! Linux this clock is `CLOCK_BOOTTIME`. Only differences between its times have a meaning.

use std::time::Duration;

use cluster::Time;
use rustix::time::{ClockId, clock_gettime};

use crate::simulation;

/// Returns the current time.
pub(crate) fn now() -> Time {
    if let Some(now) = simulation::with(|it| it.now()) {
        return now;
    }
    let at = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(at.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(at.tv_nsec).unwrap_or(0);
    Time(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

/// Returns the time that has passed since `moment`.
pub(crate) fn since(moment: Time) -> Duration {
    now().since(moment)
}

/// Puts this thread to sleep. A simulated thread sleeps in virtual time.
pub(crate) fn sleep(time: Duration) {
    if simulation::with(|it| it.wait(None, time)).is_none() {
        std::thread::sleep(time);
    }
}
