//! The clock for leases. It never goes back, and continues while the state machine is suspended.
//!
//! If it stopped during a suspension, a lease that ended long ago would seem valid. On Linux this clock is
//! `CLOCK_BOOTTIME`. Only differences between its times have a meaning.

use std::time::Duration;

use cluster::Time;
use rustix::time::{ClockId, clock_gettime};

use crate::simulation;

/// Returns the present moment.
pub(crate) fn now() -> Time {
    if let Some(now) = simulation::with(|it| it.now()) {
        return now;
    }
    let at = clock_gettime(ClockId::Boottime);
    let seconds = u64::try_from(at.tv_sec).unwrap_or(0);
    let nanos = u64::try_from(at.tv_nsec).unwrap_or(0);
    Time(seconds.saturating_mul(1_000_000_000).saturating_add(nanos))
}

/// Returns the time that has passed since a moment.
pub(crate) fn since(moment: Time) -> Duration {
    now().since(moment)
}

/// Pauses this thread.
pub(crate) fn sleep(time: Duration) {
    if simulation::with(|it| it.wait(None, time)).is_none() {
        std::thread::sleep(time);
    }
}
