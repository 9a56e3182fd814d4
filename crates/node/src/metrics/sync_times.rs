//! Times the sync calls of this process, to distinguish a slow disk from a hung disk (R28).
//!
//! | syncs of | count as running | count as the slowest, and for a slow disk |
//! |---|---|---|
//! | the log, the manifest and maps | yes | yes |
//! | the engine's other background threads | no: they may have much to write | yes |
//! | merges | no | no |

use std::collections::VecDeque;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use cluster::SyncTimes;

/// How long a finished sync is remembered.
const REMEMBER_FOR: Duration = Duration::from_secs(60);

/// A disk is slow if most of its last syncs took this long: twenty times what a spinning disk
/// needs.
const SLOW_FROM: Duration = Duration::from_millis(200);

/// How many recent syncs decide whether the disk is slow. A single slow sync may be due to a pause
/// of the process.
const RECENT_COUNT: usize = 5;

static SYNCS: Mutex<Syncs> = Mutex::new(Syncs::new());

thread_local! {
    static CALLER: Caller = match thread::current().name().and_then(|it| it.strip_prefix("bitcask-")) {
        Some("merge") => Caller::Merge,
        Some(_) => Caller::Engine,
        None => Caller::Server,
    };
}

/// The kind of thread that makes a sync call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    Server,
    Merge,
    /// Any other thread of the engine.
    Engine,
}

#[derive(Debug)]
struct Syncs {
    /// When the running calls began.
    running: Vec<Instant>,
    /// The end time and duration of each call that was slower than all later ones. So the front is
    /// always the slowest call that is still remembered.
    slowest: VecDeque<(Instant, Duration)>,
    /// The end time and duration of the most recent calls.
    recent: VecDeque<(Instant, Duration)>,
}

impl Syncs {
    const fn new() -> Self {
        Self { running: Vec::new(), slowest: VecDeque::new(), recent: VecDeque::new() }
    }

    fn note(&mut self, now: Instant, took: Duration) {
        while self.slowest.back().is_some_and(|(_, before)| *before <= took) {
            self.slowest.pop_back();
        }
        self.slowest.push_back((now, took));
        self.recent.push_front((now, took));
        self.recent.truncate(RECENT_COUNT);
    }

    fn times(&mut self, now: Instant) -> SyncTimes {
        while self.slowest.front().is_some_and(|(at, _)| now - *at >= REMEMBER_FOR) {
            self.slowest.pop_front();
        }
        SyncTimes {
            running: self.running.iter().min().map_or(Duration::ZERO, |at| now - *at),
            slowest: self.slowest.front().map_or(Duration::ZERO, |(_, took)| *took),
        }
    }

    fn slow_time(&self, now: Instant) -> Option<Duration> {
        let recent = self.recent.iter().filter(|(at, _)| now - *at < REMEMBER_FOR);
        let mut all: Vec<Duration> = recent.map(|(_, took)| *took).collect();
        all.sort_unstable();
        all.into_iter().rev().nth(RECENT_COUNT / 2).filter(|took| *took >= SLOW_FROM)
    }
}

fn lock() -> MutexGuard<'static, Syncs> {
    SYNCS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes a sync call, and times it.
pub fn timed(sync: &dyn Fn() -> io::Result<()>) -> io::Result<()> {
    let caller = CALLER.with(|caller| *caller);
    if caller == Caller::Merge {
        return sync();
    }
    let begun_at = Instant::now();
    if caller == Caller::Server {
        lock().running.push(begun_at);
    }
    let outcome = sync();
    let (mut syncs, now) = (lock(), Instant::now());
    if let Some(index) =
        syncs.running.iter().position(|at| *at == begun_at && caller == Caller::Server)
    {
        syncs.running.swap_remove(index);
    }
    syncs.note(now, now - begun_at);
    outcome
}

/// Returns how long the oldest running sync has lasted, and the duration of the slowest sync of the
/// last minute.
pub fn times() -> SyncTimes {
    lock().times(Instant::now())
}

/// Returns how long syncs take, if the disk is slow.
pub fn slow_time() -> Option<Duration> {
    lock().slow_time(Instant::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_when_most_recent_syncs_are_and_each_sync_is_remembered_for_a_minute() {
        let (mut syncs, start) = (Syncs::new(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let seen = [(0, 900), (1, 1), (2, 800), (3, 700), (4, 1), (5, 1)].map(|(second, ms)| {
            syncs.note(at(second), Duration::from_millis(ms));
            syncs.slow_time(at(second)).map(|took| took.as_millis())
        });
        assert_eq!(seen, [None, None, None, Some(700), Some(700), None]);
        let slowest =
            [59, 60, 62, 63, 65].map(|second| syncs.times(at(second)).slowest.as_millis());
        assert_eq!(slowest, [900, 800, 700, 1, 0]);
    }
}
