//! The time of day, for values that expire.
//!
//! It is this machine's own clock, unless the other servers show that this is wrong (R29: expiry goes
//! by the median clock). The state machine decides, and [`set`] makes its decision known to all threads.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use cluster::AgreedTime;

use crate::clock;

/// Stands for a clock that is not known.
const UNKNOWN: i64 = i64::MIN;

static MEDIAN_MS: AtomicI64 = AtomicI64::new(UNKNOWN);
static TRUSTED_MS: AtomicI64 = AtomicI64::new(UNKNOWN);

/// Sets the clocks to go by.
pub fn set(agreed: AgreedTime) {
    MEDIAN_MS.store(agreed.median_ms.unwrap_or(UNKNOWN), Ordering::Relaxed);
    TRUSTED_MS.store(agreed.trusted_ms.unwrap_or(UNKNOWN), Ordering::Relaxed);
}

fn agreed() -> AgreedTime {
    let known = |clock: &AtomicI64| Some(clock.load(Ordering::Relaxed)).filter(|ms| *ms != UNKNOWN);
    AgreedTime { median_ms: known(&MEDIAN_MS), trusted_ms: known(&TRUSTED_MS) }
}

/// Returns what this machine's own clock shows, in milliseconds since 1970-01-01 UTC.
pub fn own_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the present time in milliseconds since 1970-01-01 UTC.
pub fn now_ms() -> u64 {
    match agreed() {
        AgreedTime { median_ms: None, .. } => own_ms(),
        agreed => agreed.now_ms(clock::now(), own_ms()),
    }
}

/// Returns the time up to which merges may remove expired values.
pub fn merge_ms() -> u64 {
    agreed().merge_ms(clock::now(), own_ms())
}

/// Returns how far this machine's clock is ahead of the median of its own and its peers' clocks.
pub fn skew_ms() -> i64 {
    agreed().skew_ms(clock::now(), own_ms())
}
