//! `SCRIPT KILL`: ends the long runs of this process as if their time were over.
//!
//! A short run ends by itself within 100 ms, or becomes a long one. A request may run again, for
//! example after a wrong guess of a key, so its thread remembers that it was killed.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};

/// Clients know the reply to a killed script by its beginning.
pub(crate) const KILLED: &str =
    "ERR Script killed by user with SCRIPT KILL, so nothing of it was done";

static KILL_COUNT: AtomicU64 = AtomicU64::new(0);
static LONG_RUN_COUNT: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// This thread's last long run.
    static LAST: Cell<Option<Watch>> = const { Cell::new(None) };
}

/// Tells whether a request was killed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Watch {
    /// All runs of a request have the same seed.
    seed: u64,
    /// The kills before its first long run.
    kill_count: u64,
}

impl Watch {
    pub(super) fn was_killed(self) -> bool {
        KILL_COUNT.load(SeqCst) != self.kill_count
    }
}

/// A run that can be killed, until this is dropped.
pub(super) struct LongRun(pub(super) Watch);

impl LongRun {
    pub(super) fn begin(seed: u64) -> Self {
        let earlier = LAST.get().filter(|last| last.seed == seed);
        let watch = earlier.unwrap_or(Watch { seed, kill_count: KILL_COUNT.load(SeqCst) });
        LAST.set(Some(watch));
        LONG_RUN_COUNT.fetch_add(1, SeqCst);
        Self(watch)
    }
}

impl Drop for LongRun {
    fn drop(&mut self) {
        LONG_RUN_COUNT.fetch_sub(1, SeqCst);
    }
}

/// Kills the long runs that have begun, and returns how many there are.
pub(crate) fn kill_long_runs() -> usize {
    let count = LONG_RUN_COUNT.load(SeqCst);
    if count > 0 {
        KILL_COUNT.fetch_add(1, SeqCst);
    }
    count
}
