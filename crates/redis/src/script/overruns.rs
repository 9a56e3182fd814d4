//! Keeps a burst of endless scripts from holding the state machine's lock for 10 ms each (R123).
//!
//! A script first tries a way that holds others up, and leaves it when its time there is over (R87).
//! After one script of an application has, its further ones get a tenth of that time for a second.
//! No result depends on that: a script that leaves runs again as a batch.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::deadline::{self, TIME_MAX};
use super::owner::{ByOwner, Owner};
use super::pool;

/// The part of its time that a script gets after an overrun. Most scripts need far less.
const REDUCED_PART: u32 = 10;

/// How long that lasts. So an application's overruns take a hundredth of the lock's time, and a
/// millisecond for each further script.
const REDUCED_MS: u64 = 1000;

/// Until when each application has less time, in milliseconds of [`deadline::wall_time`].
static REDUCED_UNTIL_MS: ByOwner<AtomicU64> = ByOwner([const { AtomicU64::new(0) }; Owner::COUNT]);

/// Runs `work`, whose scripts have `limit` together, or less if their application has just overrun it.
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
        // A busy machine can pause this thread for longer than the reduction lasts.
        assert!((0..10).any(|_| endless(noisy) == Some(LIMIT / REDUCED_PART)));
    }
}
