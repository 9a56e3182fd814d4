//! The time of day, by which values expire.
//!
//! One server with a wrong clock must not expire values early. So a server uses its computer's
//! clock, unless the other servers show that it is wrong (R29: expiry goes by the median clock).
//! The state machine decides, and [`set`] publishes its decision to all threads.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cluster::AgreedTime;

use crate::{clock, simulation};
use records::held_time;

/// The value that marks a clock as unknown.
const UNKNOWN: i64 = i64::MIN;

static MEDIAN_MS: AtomicI64 = AtomicI64::new(UNKNOWN);
static TRUSTED_MS: AtomicI64 = AtomicI64::new(UNKNOWN);

/// Publishes the time that the servers agree on to all threads.
pub fn set(agreed: AgreedTime) {
    if simulation::is_on() {
        // Simulated servers share one process and so these statics. Their clocks are right, so
        // nothing needs to be published.
        return;
    }
    MEDIAN_MS.store(agreed.median_ms.unwrap_or(UNKNOWN), Ordering::Relaxed);
    TRUSTED_MS.store(agreed.trusted_ms.unwrap_or(UNKNOWN), Ordering::Relaxed);
}

fn agreed() -> AgreedTime {
    let known = |clock: &AtomicI64| Some(clock.load(Ordering::Relaxed)).filter(|ms| *ms != UNKNOWN);
    AgreedTime { median_ms: known(&MEDIAN_MS), trusted_ms: known(&TRUSTED_MS) }
}

fn own_time() -> Duration {
    simulation::with(|it| it.time_of_day())
        .unwrap_or_else(|| SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// Returns what this computer's own clock shows, in milliseconds since 1970-01-01 UTC.
pub fn own_ms() -> u64 {
    u64::try_from(own_time().as_millis()).unwrap_or(u64::MAX)
}

/// Returns the current time in milliseconds since 1970-01-01 UTC.
pub fn now_ms() -> u64 {
    if let Some(held_ms) = held_time::get() {
        return held_ms;
    }
    match agreed() {
        AgreedTime { median_ms: None, .. } => own_ms(),
        agreed => agreed.now_ms(clock::now(), own_ms()),
    }
}

/// Returns the current time in microseconds since 1970-01-01 UTC.
pub fn now_us() -> u64 {
    let own_us = u64::try_from(own_time().as_micros()).unwrap_or(u64::MAX);
    let agreed = agreed();
    if agreed.median_ms.is_none() {
        return own_us;
    }
    let now = clock::now();
    match agreed.now_ms(now, own_us / 1000) {
        now_ms if now_ms == own_us / 1000 => own_us,
        // The median clock is the monotonic clock plus whole milliseconds, so take the microseconds
        // from the monotonic clock.
        now_ms => now_ms.saturating_mul(1000).saturating_add(now.0 / 1000 % 1000),
    }
}

/// Calls `read` with [`now_ms`] frozen at `at_ms` for this thread. The store uses that clock, so
/// values expire as of `at_ms`. Values that have expired since then are still readable, because
/// merges remove a value only a minute after its expiry.
pub fn as_of<T>(at_ms: u64, read: impl FnOnce() -> T) -> T {
    held_time::as_of(at_ms, read)
}

/// Returns the time up to which merges may remove expired values.
pub fn merge_ms() -> u64 {
    agreed().merge_ms(clock::now(), own_ms())
}

/// Returns how far this computer's clock is ahead of the median of its own and its peers' clocks.
pub fn skew_ms() -> i64 {
    agreed().skew_ms(clock::now(), own_ms())
}
