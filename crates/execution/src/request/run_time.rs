//! Assigns each run its time. `TIME` increases strictly on each server, because scripts build
//! unique names from it. Expiry follows the wall clock, even when the clock is set back.

use std::sync::atomic::{AtomicU64, Ordering};

use node::{simulation, wall_clock};
use redis::RunTime;

/// If the clock is set back by up to a minute, `TIME` waits for it to catch up. `TIME` follows a
/// larger correction, because otherwise a clock that was hours ahead would freeze `TIME` for hours.
const SETBACK_US_MAX: u64 = 60_000_000;

/// The first microsecond that no run has reserved.
static UNUSED_US: AtomicU64 = AtomicU64::new(0);

/// Calls `change` with [`UNUSED_US`]. Simulated servers share a process, so each has its own
/// counter.
fn with_unused_us(mut change: impl FnMut(&AtomicU64)) {
    if simulation::with(|it| change(it.unused_us())).is_none() {
        change(&UNUSED_US);
    }
}

/// Returns the time of a run that begins at `now_us`, and reserves `count` microseconds for it.
pub(crate) fn take(now_us: u64, count: usize) -> RunTime {
    let mut shown_us = now_us;
    if count > 0 {
        with_unused_us(|unused| {
            _ = unused.try_update(Ordering::Relaxed, Ordering::Relaxed, |unused_us| {
                shown_us = first_us(unused_us, now_us, wall_clock::now_us);
                Some(shown_us.saturating_add(count as u64))
            });
        });
    }
    RunTime { now_ms: now_us / 1000, shown_us }
}

/// Makes later runs show a time after `shown_us`, which another server has shown (R89).
pub(crate) fn pass(shown_us: u64) {
    if shown_us > 0 {
        with_unused_us(|unused| {
            _ = unused.fetch_max(shown_us.saturating_add(1), Ordering::Relaxed)
        });
    }
}

/// Returns the first microsecond that a run shows. `clock` reads the time again, which
/// distinguishes a clock correction from a paused thread.
fn first_us(unused_us: u64, now_us: u64, clock: impl FnOnce() -> u64) -> u64 {
    if now_us >= unused_us || unused_us.saturating_sub(clock()) > SETBACK_US_MAX {
        now_us
    } else {
        unused_us
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_goes_back_only_if_the_clock_is_set_back_by_over_a_minute() {
        let unused_us = SETBACK_US_MAX + 1;
        for (now_us, clock_us, expected_us) in [
            (unused_us + 1, unused_us + 1, unused_us + 1),
            (1, 1, unused_us),
            (0, 0, 0),
            (0, unused_us, unused_us),
        ] {
            assert_eq!(first_us(unused_us, now_us, || clock_us), expected_us, "{now_us}");
        }
    }
}
