//! `SCRIPT KILL`: ends this process's long runs as if they had run out of time.
//!
//! A short run ends by itself within 100 ms, or becomes a long run. A request may run again, for
//! example after a wrong guess of a key, so its thread remembers that it was killed.

use std::cell::Cell;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use super::owner::{ByOwner, Owner};

/// The error of a killed script. Clients recognize it by its prefix.
pub(crate) const KILLED: &str =
    "ERR Script killed by user with SCRIPT KILL, so nothing of it was done";

/// The long runs of one owner.
#[derive(Debug)]
struct Runs {
    count: AtomicUsize,
    kill_count: AtomicU64,
}

static RUNS: ByOwner<Runs> = ByOwner(
    [const { Runs { count: AtomicUsize::new(0), kill_count: AtomicU64::new(0) } }; Owner::COUNT],
);

thread_local! {
    /// This thread's last long run.
    static LAST: Cell<Option<Watch>> = const { Cell::new(None) };
}

/// Detects whether a request was killed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Watch {
    /// Identifies the request: all runs of a request have the same seed.
    seed: u64,
    runs: &'static Runs,
    /// The owner's kill count before the request's first long run.
    kill_count: u64,
}

impl Watch {
    pub(super) fn was_killed(self) -> bool {
        self.runs.kill_count.load(SeqCst) != self.kill_count
    }
}

/// Registers a run as killable until this value is dropped.
pub(super) struct LongRun(pub(super) Watch);

impl LongRun {
    pub(super) fn begin(owner: Owner, seed: u64) -> Self {
        let runs = RUNS.get(owner);
        let earlier = LAST.get().filter(|last| last.seed == seed);
        let watch =
            earlier.unwrap_or(Watch { seed, runs, kill_count: runs.kill_count.load(SeqCst) });
        LAST.set(Some(watch));
        watch.runs.count.fetch_add(1, SeqCst);
        Self(watch)
    }
}

impl Drop for LongRun {
    fn drop(&mut self) {
        self.0.runs.count.fetch_sub(1, SeqCst);
    }
}

impl Runs {
    fn kill(&self) -> usize {
        let count = self.count.load(SeqCst);
        if count > 0 {
            self.kill_count.fetch_add(1, SeqCst);
        }
        count
    }
}

/// Kills all long runs in progress, and returns their number.
pub(crate) fn kill_all_long_runs() -> usize {
    RUNS.0.iter().map(Runs::kill).sum()
}

/// Kills one owner's long runs in progress, and returns their number.
pub(crate) fn kill_long_runs_of(owner: Owner) -> usize {
    RUNS.get(owner).kill()
}
