//! Keeps a burst of endless scripts from holding the state machine's lock for 10 ms each (R123).
//!
//! A script first tries an execution path that holds up other requests, and leaves that path when
//! it runs out of time there (R87). After such an *overrun*, the application's other scripts get a
//! tenth of that time for one second. No result depends on this, because a script that leaves its
//! path runs again as a batch.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::deadline::{self, TIME_MAX};
use super::owner::{ByOwner, Owner};
use super::pool;

/// After an overrun, a script gets `1 / REDUCED_PART` of its time. Most scripts need far less.
const REDUCED_PART: u32 = 10;

/// How long the reduction lasts. So an application's overruns take a hundredth of the lock's time,
/// plus a millisecond for each further script.
const REDUCED_MS: u64 = 1000;

/// The time until which each application's limit is reduced, in milliseconds of
/// [`deadline::wall_time`].
static REDUCED_UNTIL_MS: ByOwner<AtomicU64> = ByOwner([const { AtomicU64::new(0) }; Owner::COUNT]);

/// Runs `work` with `limit` as its scripts' shared time, or with less if their application has just
/// overrun the limit.
pub(crate) fn with_time<T>(owner: Owner, limit: Duration, work: impl FnOnce() -> T) -> T {
    if owner == Owner::PLAIN || limit >= TIME_MAX || pool::skips_turns() {
        return deadline::with_limit(limit, None, work);
    }
    let until_ms = REDUCED_UNTIL_MS.get(owner);
    let now_ms = || u64::try_from(deadline::wall_time().as_millis()).unwrap_or(u64::MAX);
    if now_ms() < until_ms.load(Relaxed) {
        return deadline::with_limit(limit / REDUCED_PART, None, work);
    }
    deadline::with_limit(limit, None, || {
        let done = work();
        if deadline::is_over() {
            until_ms.store(now_ms().saturating_add(REDUCED_MS), Relaxed);
        }
        done
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_overrun_shortens_the_next_scripts_of_its_application_only_r123() {
        const LIMIT: Duration = Duration::from_millis(10);
        let endless = |owner| {
            with_time(owner, LIMIT, || {
                std::iter::repeat_with(deadline::passed_short_limit).flatten().next()
            })
        };
        let [noisy, other] = [62, 63].map(|home| Owner::of_home(home).unwrap());
        for owner in [noisy, other, Owner::PLAIN, Owner::PLAIN] {
            assert_eq!(endless(owner), Some(LIMIT));
        }
        // Try several times: a busy machine can pause this thread for longer than the reduction
        // lasts.
        assert!((0..10).any(|_| endless(noisy) == Some(LIMIT / REDUCED_PART)));
    }
}
