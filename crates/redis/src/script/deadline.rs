//! The processor time that scripts may take.
//!
//! Reading a thread's processor time is a system call, and reading the wall clock is not. A thread
//! cannot use more time than passes, so the first is read only when the second says that the time
//! may be over.

use std::cell::Cell;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

use super::kill::Watch;

/// Longest time of the processor for a script under the server's lock: a quarter of a lease.
pub const TIME_MAX: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug)]
struct Deadline {
    /// In the thread's processor time.
    until: Duration,
    /// When that can be reached at the earliest.
    not_before: Instant,
    /// Only a long run can be killed.
    watch: Option<Watch>,
}

thread_local! {
    static DEADLINE: Cell<Option<Deadline>> = const { Cell::new(None) };
}

pub(super) fn processor_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let (seconds, nanos) = (u64::try_from(time.tv_sec), u32::try_from(time.tv_nsec));
    Duration::new(seconds.unwrap_or_default(), nanos.unwrap_or_default())
}

/// Runs `work`, whose scripts have the time of one together, because the server does nothing else
/// meanwhile.
pub(crate) fn share_time<T>(work: impl FnOnce() -> T) -> T {
    with_limit(TIME_MAX, None, work)
}

/// Runs `work`, whose scripts have `limit` together, unless this thread has a limit already.
pub(super) fn with_limit<T>(limit: Duration, watch: Option<Watch>, work: impl FnOnce() -> T) -> T {
    if DEADLINE.get().is_some() {
        return work();
    }
    let not_before = Instant::now() + limit;
    DEADLINE.set(Some(Deadline { until: processor_time() + limit, not_before, watch }));
    let done = work();
    DEADLINE.set(None);
    done
}

/// Calls `wait` without this thread's limit. The time of that does not count.
pub(super) fn suspend<T>(wait: impl FnOnce() -> T) -> T {
    let Some(Deadline { until, not_before, watch }) = DEADLINE.take() else { return wait() };
    let left = until.saturating_sub(processor_time());
    let waited = wait();
    DEADLINE.set(Some(Deadline { until: processor_time() + left, not_before, watch }));
    waited
}

/// Returns whether the time of this thread's scripts is over. If it is, it stays over.
pub(crate) fn is_over() -> bool {
    let Some(Deadline { until, not_before, watch }) = DEADLINE.get() else { return false };
    if watch.is_some_and(Watch::was_killed) {
        return true;
    }
    let now = Instant::now();
    if now < not_before {
        return false;
    }
    let left = until.saturating_sub(processor_time());
    DEADLINE.set(Some(Deadline { until, not_before: now + left, watch }));
    left.is_zero()
}

/// Returns whether `SCRIPT KILL` has ended that time.
pub(crate) fn was_killed() -> bool {
    DEADLINE.get().and_then(|deadline| deadline.watch).is_some_and(Watch::was_killed)
}
