//! Limits the bytes per second that merges read and write, and how often recurring jobs run.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::error::{Error, Result};

/// The longest single wait, so that a waiter notices when the store closes.
const WAIT_MAX: Duration = Duration::from_millis(50);

/// A token bucket that starts empty, and holds at most `WAIT_MAX` worth of tokens.
#[derive(Debug, Default)]
pub(crate) struct RateLimit {
    /// The time at which the bytes taken so far are paid for at the allowed rate. Callers wait
    /// until then.
    paid_until: Mutex<Option<Instant>>,
    stopped: Condvar,
}

impl RateLimit {
    /// Takes `len` bytes, and waits until a rate of `rate` bytes a second allows it.
    ///
    /// # Errors
    /// `Closed` if `is_stopping` returns `true`.
    pub(crate) fn take(&self, len: u64, rate: f64, is_stopping: &dyn Fn() -> bool) -> Result<()> {
        let cost = Duration::from_secs_f64(len as f64 / rate);
        let mut paid_until = self.paid_until.lock().unwrap_or_else(PoisonError::into_inner);
        let due =
            paid_until.map_or_else(Instant::now, |at| at.max(Instant::now() - WAIT_MAX)) + cost;
        *paid_until = Some(due);
        loop {
            if is_stopping() {
                return Err(Error::Closed);
            }
            let left = due.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Ok(());
            }
            let waited = self.stopped.wait_timeout(paid_until, left.min(WAIT_MAX));
            paid_until = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Wakes all waiters, so that they notice that the store is closing.
    pub(crate) fn stop(&self) {
        self.stopped.notify_all();
    }
}

/// The time at which a job ran last, in milliseconds since 1970.
#[derive(Debug, Default)]
pub(crate) struct LastRun(AtomicU64);

impl LastRun {
    /// Returns a `LastRun` for a job that ran at `now_ms`.
    pub(crate) fn at(now_ms: u64) -> Self {
        Self(AtomicU64::new(now_ms))
    }

    /// Returns whether the job is due: `every_ms` have passed since it ran, or the clock was set
    /// back. If so, records `now_ms` as the time of its last run.
    pub(crate) fn is_due(&self, every_ms: u64, now_ms: u64) -> bool {
        let last_ms = self.0.load(Ordering::Relaxed);
        let is_due = now_ms < last_ms || now_ms - last_ms >= every_ms;
        if is_due {
            self.0.store(now_ms, Ordering::Relaxed);
        }
        is_due
    }
}
