//! Keeps threads from starving at the state machine's lock. Also counts how often the lock was
//! held, which shows that the state machine is not stuck.
//!
//! A thread that has just released a lock usually takes it again before a sleeping thread wakes.
//! That is fast while the lock is held only briefly. After a long hold, such as a script's, the
//! threads that slept through it get *priority*. Otherwise clients could lock out the ticker and
//! other servers' records indefinitely.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Holding the lock at least this long gives the sleeping threads priority. It is a hundred times
/// the usual hold.
const LONG_HOLD: Duration = Duration::from_millis(2);

/// The bits of [`Turns::latecomers`] that count threads.
const COUNT_BITS: u32 = 32;

/// The threads that sleep at the lock.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// High bits: the sequence number of the last long hold that threads slept through. Low bits:
    /// the number of *latecomers*, the sleeping threads that arrived after that hold.
    latecomers: AtomicU64,
    /// How many threads slept through a long hold and are still asleep. Only the lock's holder
    /// changes this count.
    priority_count: AtomicU64,
    /// How often the state machine was stepped. Only the lock's holder changes it.
    step_count: AtomicU64,
}

impl Turns {
    /// Calls `lock`, which blocks until it has the lock, and counts this thread as a sleeper
    /// meanwhile.
    pub(super) fn sleep_in<T>(&self, lock: impl FnOnce() -> T) -> T {
        let hold = self.latecomers.fetch_add(1, Ordering::Relaxed) >> COUNT_BITS;
        let guard = lock();
        let is_latecomer = self.latecomers.load(Ordering::Relaxed) >> COUNT_BITS == hold;
        let count = if is_latecomer { &self.latecomers } else { &self.priority_count };
        count.fetch_sub(1, Ordering::SeqCst);
        guard
    }

    /// Returns whether any sleeping threads have priority. The last of them checks the inbox after
    /// its turn.
    pub(super) fn has_priority_sleepers(&self) -> bool {
        self.priority_count.load(Ordering::SeqCst) > 0
    }

    /// Calls `pause` until the sleepers with priority have had the lock. The lock itself is not
    /// fair: a caller that blocked on it now could take it while one of them is waking up.
    pub(super) fn wait_for_priority_sleepers(&self, pause: impl Fn()) {
        while self.has_priority_sleepers() {
            pause();
        }
    }

    /// Counts a hold that began at `begun_at`. Call it before the lock is released.
    pub(super) fn end_hold(&self, begun_at: Instant) {
        self.step_count.store(self.step_count().wrapping_add(1), Ordering::Relaxed);
        let (seen, count_mask) = (self.latecomers.load(Ordering::Relaxed), (1 << COUNT_BITS) - 1);
        if seen & count_mask > 0 && begun_at.elapsed() >= LONG_HOLD {
            let next_hold = (seen | count_mask).wrapping_add(1);
            let count = self.latecomers.swap(next_hold, Ordering::Relaxed) & count_mask;
            self.priority_count.fetch_add(count, Ordering::SeqCst);
        }
    }

    pub(super) fn step_count(&self) -> u64 {
        self.step_count.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_latecomer_does_not_use_up_the_priority_of_a_thread_that_slept_through_a_hold() {
        let turns = Turns::default();
        turns.sleep_in(|| {
            turns.end_hold(Instant::now() + LONG_HOLD * 1000);
            assert!(!turns.has_priority_sleepers(), "that hold was short");
            turns.end_hold(Instant::now() - LONG_HOLD);
            turns.sleep_in(|| ());
            assert!(turns.has_priority_sleepers());
        });
        assert!(!turns.has_priority_sleepers());
    }

    #[test]
    fn a_latecomer_continues_only_after_the_sleepers_with_priority_r108() {
        let turns = Turns::default();
        let (paused, pauses) = crossbeam_channel::bounded(0);
        std::thread::scope(|scope| {
            let turns = &turns;
            let latecomer = turns.sleep_in(move || {
                turns.end_hold(Instant::now() - LONG_HOLD);
                let latecomer = scope.spawn(move || {
                    turns.wait_for_priority_sleepers(|| paused.send(()).unwrap_or_default());
                    turns.has_priority_sleepers()
                });
                // The sleeper with priority wakes only when the latecomer has paused three times.
                assert_eq!(pauses.iter().take(3).count(), 3);
                latecomer
            });
            assert!(!latecomer.join().unwrap());
        });
    }
}
