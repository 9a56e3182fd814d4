//! Keeps threads from starving at the state machine's lock, and shows that the lock is being released.
//!
//! A thread that has just released a lock usually takes it again before a sleeping one wakes. That is
//! fast while holds are short. After a long hold, such as a script's, the threads that sleep go first.
//! Otherwise clients could keep the ticker and other servers' records out for as long as they like.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A hold from which on the sleeping threads go first: a hundred times the usual one.
const LONG_HOLD: Duration = Duration::from_millis(2);

/// The bits of [`Turns::latecomers`] that count threads.
const COUNT_BITS: u32 = 32;

/// The threads that sleep at the lock.
#[derive(Debug, Default)]
pub(super) struct Turns {
    /// The number of the last long hold that threads slept through, and how many have come since.
    latecomers: AtomicU64,
    /// How many threads that slept through a long hold still sleep. Only the lock's holder changes it.
    owed_count: AtomicU64,
    /// How often the state machine was stepped. Only the lock's holder changes it.
    step_count: AtomicU64,
}

impl Turns {
    /// Sleeps in `lock` until it returns the lock.
    pub(super) fn sleep_in<T>(&self, lock: impl FnOnce() -> T) -> T {
        let hold = self.latecomers.fetch_add(1, Ordering::Relaxed) >> COUNT_BITS;
        let guard = lock();
        let is_latecomer = self.latecomers.load(Ordering::Relaxed) >> COUNT_BITS == hold;
        let count = if is_latecomer { &self.latecomers } else { &self.owed_count };
        count.fetch_sub(1, Ordering::SeqCst);
        guard
    }

    /// Returns whether sleeping threads go first. The last of them looks into the inbox afterwards.
    pub(super) fn are_owed(&self) -> bool {
        self.owed_count.load(Ordering::SeqCst) > 0
    }

    /// Calls `pause` until the threads that go first have had the lock. The lock itself is not fair:
    /// a caller that went to sleep at it now could take it while one of them is waking up.
    pub(super) fn let_owed_pass(&self, pause: impl Fn()) {
        while self.are_owed() {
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
            self.owed_count.fetch_add(count, Ordering::SeqCst);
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
    fn a_thread_that_comes_after_a_long_hold_does_not_use_up_the_turn_of_one_that_slept() {
        let turns = Turns::default();
        turns.sleep_in(|| {
            turns.end_hold(Instant::now() + LONG_HOLD * 1000);
            assert!(!turns.are_owed(), "that hold was short");
            turns.end_hold(Instant::now() - LONG_HOLD);
            turns.sleep_in(|| ());
            assert!(turns.are_owed());
        });
        assert!(!turns.are_owed());
    }

    #[test]
    fn a_thread_that_lets_the_owed_pass_goes_on_only_after_their_turn_r108() {
        let turns = Turns::default();
        let (paused, pauses) = crossbeam_channel::bounded(0);
        std::thread::scope(|scope| {
            let turns = &turns;
            let latecomer = turns.sleep_in(move || {
                turns.end_hold(Instant::now() - LONG_HOLD);
                let latecomer = scope.spawn(move || {
                    turns.let_owed_pass(|| paused.send(()).unwrap_or_default());
                    turns.are_owed()
                });
                // The owed thread wakes up only when the latecomer has paused three times.
                assert_eq!(pauses.iter().take(3).count(), 3);
                latecomer
            });
            assert!(!latecomer.join().unwrap());
        });
    }
}
