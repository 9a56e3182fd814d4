//! The clock that decides when values expire.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

/// The system clock, or a manual clock that a test sets. Clones of a clock share their time.
#[derive(Clone, Debug, Default)]
pub struct Clock(Source);

#[derive(Clone, Debug, Default)]
enum Source {
    #[default]
    System,
    Hand(Arc<AtomicU64>),
    Program(Arc<Functions>),
}

#[derive(Debug)]
struct Functions {
    now_ms: fn() -> u64,
    merge_ms: fn() -> u64,
}

impl Clock {
    /// Returns a manual clock for tests. It shows `now_ms`, in milliseconds since 1970-01-01 UTC,
    /// until it is set to another time.
    #[must_use]
    pub fn by_hand(now_ms: u64) -> Self {
        Self(Source::Hand(Arc::new(AtomicU64::new(now_ms))))
    }

    /// Returns a clock that gets the time from two callbacks. Merges remove expired values
    /// permanently, so they use `merge_ms`, which may lag while the program distrusts its own time.
    #[must_use]
    pub fn of_program(now_ms: fn() -> u64, merge_ms: fn() -> u64) -> Self {
        Self(Source::Program(Arc::new(Functions { now_ms, merge_ms })))
    }

    /// Sets the time of a manual clock (see `by_hand`). Has no effect on other clocks.
    pub fn set(&self, now_ms: u64) {
        if let Source::Hand(hand) = &self.0 {
            hand.store(now_ms, Ordering::Release);
        }
    }

    /// Returns the time, in milliseconds since 1970-01-01 UTC.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        match &self.0 {
            Source::Hand(hand) => hand.load(Ordering::Acquire),
            Source::Program(functions) => (functions.now_ms)(),
            Source::System => {
                let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
            }
        }
    }

    /// Returns the time that merges use to decide which values have expired.
    pub(crate) fn merge_ms(&self) -> u64 {
        match &self.0 {
            Source::Program(functions) => (functions.merge_ms)(),
            Source::System | Source::Hand(_) => self.now_ms(),
        }
    }
}

/// Two clocks are equal when they always show the same time.
impl PartialEq for Clock {
    fn eq(&self, other: &Self) -> bool {
        match (&self.0, &other.0) {
            (Source::System, Source::System) => true,
            (Source::Hand(one), Source::Hand(other)) => Arc::ptr_eq(one, other),
            (Source::Program(one), Source::Program(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

impl Eq for Clock {}
