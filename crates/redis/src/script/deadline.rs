//! Limits the CPU time of scripts.
//!
//! Reading a thread's CPU time is a system call, and reading the wall clock is not. A thread cannot
//! use more CPU time than wall time passes, so the CPU time is read only when the wall clock says
//! that the limit may have been reached. Likewise the coarse wall clock, which is four times as
//! fast to read, saves most readings of the exact one.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;

use records::budget::Allowance;
use rustix::time::{ClockId, Timespec, clock_getres, clock_gettime};

use super::kill::{LongRun, Watch};
use super::owner::Owner;
use super::pool;

/// CPU time limit of a short script: a quarter of a lease.
pub const TIME_MAX: Duration = Allowance::NOT_LONG.script_time;

/// A script that ends sooner than this is not worth a system call to measure.
const MEASURED_MIN: Duration = Duration::from_millis(1);

/// How far the coarse clock may lag: one tick of the kernel, plus a second tick in case the first
/// is late.
static COARSE_LAG_MAX: LazyLock<Duration> =
    LazyLock::new(|| 2 * duration_of(clock_getres(ClockId::MonotonicCoarse)));

#[derive(Clone, Copy, Debug)]
struct Deadline {
    limit: Duration,
    /// The start time, by [`wall_time`].
    begun_at: Duration,
    /// The deadline, in the thread's CPU time.
    until: Duration,
    /// The earliest wall time at which `until` can be reached.
    not_before: Duration,
    /// While the coarse clock shows less than this, `not_before` has not been reached.
    coarse_not_before: Duration,
    /// Detects `SCRIPT KILL`. Only a long run can be killed.
    watch: Option<Watch>,
}

/// The long time limit that a script may get without being restarted.
struct Extension {
    owner: Owner,
    limit: Duration,
    seed: u64,
    on_long: Rc<dyn Fn()>,
}

thread_local! {
    static EXTENSION: Cell<Option<Extension>> = const { Cell::new(None) };
    /// The run that has taken its extension.
    static EXTENDED: Cell<Option<LongRun>> = const { Cell::new(None) };
    static DEADLINE: Cell<Option<Deadline>> = const { Cell::new(None) };
}

pub(super) fn processor_time() -> Duration {
    read_clock(ClockId::ThreadCPUTime)
}

/// Returns the monotonic time since an arbitrary origin. It is twice as fast as `Instant::now`, and
/// each command of a script calls it several times.
pub(super) fn wall_time() -> Duration {
    read_clock(ClockId::Monotonic)
}

#[inline]
fn read_clock(clock: ClockId) -> Duration {
    duration_of(clock_gettime(clock))
}

#[inline]
fn duration_of(time: Timespec) -> Duration {
    let (seconds, nanos) = (u64::try_from(time.tv_sec), u32::try_from(time.tv_nsec));
    Duration::new(seconds.unwrap_or_default(), nanos.unwrap_or_default())
}

/// Runs `work`, whose scripts share the time limit of a single script, because the server does
/// nothing else meanwhile.
pub(super) fn share_time<T>(work: impl FnOnce() -> T) -> T {
    with_limit(TIME_MAX, None, work)
}

/// Runs `work`, whose scripts may continue up to `limit` once this thread's current limit has
/// passed.
pub(crate) fn with_extension<T>(
    owner: Owner,
    limit: Duration,
    seed: u64,
    on_long: Rc<dyn Fn()>,
    work: impl FnOnce() -> T,
) -> T {
    EXTENSION.set(Some(Extension { owner, limit, seed, on_long }));
    let done = work();
    EXTENSION.set(None);
    EXTENDED.set(None);
    done
}

/// Extends the running script to the long limit, and returns whether that succeeded. The script
/// does not wait for another long script to end, because each waiting script would keep its memory.
fn extend(deadline: Deadline) -> bool {
    let Some(Extension { owner, limit, seed, on_long }) = EXTENSION.take() else { return false };
    if !pool::try_long_turn(owner) {
        return false;
    }
    let run = LongRun::begin(owner, seed);
    let until = deadline.until + limit.saturating_sub(deadline.limit);
    DEADLINE.set(Some(Deadline { limit, until, watch: Some(run.0), ..deadline }));
    EXTENDED.set(Some(run));
    on_long();
    true
}

/// Runs `work` with `limit` as its scripts' shared CPU time, unless this thread already has a
/// limit.
pub(super) fn with_limit<T>(limit: Duration, watch: Option<Watch>, work: impl FnOnce() -> T) -> T {
    if DEADLINE.get().is_some() {
        return work();
    }
    let begun_at = wall_time();
    let until = processor_time() + limit;
    let not_before = begun_at + limit;
    let coarse_not_before = not_before.saturating_sub(*COARSE_LAG_MAX);
    DEADLINE.set(Some(Deadline { limit, begun_at, until, not_before, coarse_not_before, watch }));
    let done = work();
    DEADLINE.set(None);
    done
}

/// Calls `wait` with this thread's limit suspended. The time spent in `wait` does not count.
pub(super) fn suspend<T>(wait: impl FnOnce() -> T) -> T {
    let Some(deadline) = DEADLINE.take() else { return wait() };
    let extension = EXTENSION.take();
    let left = deadline.until.saturating_sub(processor_time());
    let waited = wait();
    DEADLINE.set(Some(Deadline { until: processor_time() + left, ..deadline }));
    EXTENSION.set(extension);
    waited
}

/// Returns whether this thread's scripts have run out of time. Once `true`, the result stays
/// `true`.
pub(crate) fn is_over() -> bool {
    let Some(Deadline { not_before, coarse_not_before, watch, .. }) = DEADLINE.get() else {
        return false;
    };
    if watch.is_some_and(Watch::was_killed) {
        return true;
    }
    read_clock(ClockId::MonotonicCoarse) >= coarse_not_before
        && wall_time() >= not_before
        && is_used_up()
}

/// Returns whether the CPU time has reached the deadline, and records when to check again.
#[cold]
#[inline(never)]
fn is_used_up() -> bool {
    let Some(deadline) = DEADLINE.get() else { return false };
    let now = wall_time();
    let left = deadline.until.saturating_sub(processor_time());
    DEADLINE.set(Some(Deadline { not_before: now + left, ..deadline }));
    left.is_zero() && !extend(deadline)
}

/// Returns the limit of this thread's scripts, if they have exceeded it and it is not the long
/// limit.
pub(crate) fn passed_short_limit() -> Option<Duration> {
    if !is_over() {
        return None;
    }
    let deadline = DEADLINE.get()?;
    if deadline.watch.is_some() { None } else { Some(deadline.limit) }
}

/// Returns the approximate CPU time that this thread's scripts have used.
pub(crate) fn used_time() -> Duration {
    match DEADLINE.get() {
        Some(Deadline { limit, begun_at, until, .. }) if wall_time() >= begun_at + MEASURED_MIN => {
            limit.saturating_sub(until.saturating_sub(processor_time()))
        }
        _ => Duration::ZERO,
    }
}

/// Returns whether `SCRIPT KILL` has killed this thread's scripts.
pub(crate) fn was_killed() -> bool {
    DEADLINE.get().and_then(|deadline| deadline.watch).is_some_and(Watch::was_killed)
}
