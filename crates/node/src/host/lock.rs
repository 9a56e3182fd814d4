//! The lock around the state machine, and how threads wait for it.
//!
//! The lock is usually held for a few microseconds, which is less than a thread needs to fall
//! asleep and wake. So a waiting thread spins first, then yields the processor if it can afford the
//! delay, and sleeps only as a last resort.

use std::sync::{MutexGuard, TryLockError};
use std::time::Duration;

use crate::host::machine::Core;
use crate::node::Node;
use crate::simulation;

/// Attempts to take the lock before this thread yields. Together they take about as long as one
/// batch holds the lock.
const TRY_COUNT: u32 = 100;

/// Spin-loop hints between two attempts, because each attempt slows the lock's holder.
const PAUSE_COUNT: u32 = 10;

/// How often a thread that can wait yields the processor before it sleeps. The count is low because
/// on busy processors each yield costs a whole time slice, and only a sleeping thread gets the lock
/// between long holds.
const YIELD_COUNT: u32 = 3;

/// A thread yields one more time for each this many operations in its batch, because it must copy
/// them into the inbox if it does not get the lock. More yields would raise throughput a little,
/// and make the slowest writes several times slower.
const OPERATIONS_PER_YIELD: u32 = 16;

/// The pause between two checks whether the sleeping threads with priority (`turns.rs`) have taken
/// the lock: about the time that a thread needs to wake.
const PRIORITY_PAUSE: Duration = Duration::from_micros(50);

impl Node {
    /// Takes the lock. The thread spins briefly and then sleeps; it never yields.
    pub(super) fn lock(&self) -> MutexGuard<'_, Core> {
        self.spin_for_lock(0).unwrap_or_else(|| self.sleep_at_lock())
    }

    /// Takes the lock for bulk work that may wait for the processor.
    ///
    /// The thread yields before it sleeps, because the lock's holder may have been preempted. This
    /// makes many concurrent writes faster. But a thread that yields runs after all others, which
    /// takes a tenth of a second with fifty threads. So the ticker must not call this, because
    /// leases depend on it.
    pub(super) fn lock_for_bulk_work(&self) -> MutexGuard<'_, Core> {
        self.spin_for_lock(YIELD_COUNT).unwrap_or_else(|| {
            self.host.turns.wait_for_priority_sleepers(|| std::thread::sleep(PRIORITY_PAUSE));
            self.sleep_at_lock()
        })
    }

    fn sleep_at_lock(&self) -> MutexGuard<'_, Core> {
        self.host.turns.sleep_in(|| self.host.core.lock().unwrap_or_else(|_| abort_after_panic()))
    }

    /// Takes the lock if it is released soon, which means within the time of a few batches of
    /// `operation_count` operations.
    pub(super) fn lock_soon(&self, operation_count: usize) -> Option<MutexGuard<'_, Core>> {
        if simulation::with(|it| it.is_lock_contended()) == Some(true) {
            return None;
        }
        self.spin_for_lock(
            1 + u32::try_from(operation_count).unwrap_or(u32::MAX) / OPERATIONS_PER_YIELD,
        )
    }

    /// Tries to take the lock, and yields up to `yield_count` times between the attempts.
    fn spin_for_lock(&self, yield_count: u32) -> Option<MutexGuard<'_, Core>> {
        for round in 0..=yield_count {
            if round > 0 {
                std::thread::yield_now();
            }
            for _ in 0..TRY_COUNT {
                if let Some(core) = self.try_lock() {
                    return Some(core);
                }
                (0..PAUSE_COUNT).for_each(|_| std::hint::spin_loop());
            }
        }
        None
    }

    /// Takes the lock if it is free, and if no thread has priority because it slept through a long
    /// hold (`turns.rs`).
    pub(super) fn try_lock(&self) -> Option<MutexGuard<'_, Core>> {
        if self.host.turns.has_priority_sleepers() {
            return None;
        }
        match self.host.core.try_lock() {
            Ok(core) => Some(core),
            Err(TryLockError::WouldBlock) => None,
            Err(TryLockError::Poisoned(_)) => abort_after_panic(),
        }
    }
}

/// Ends the process, because a panic under the lock may have left the state machine in an invalid
/// state.
fn abort_after_panic() -> ! {
    log::error!("stopping this process after a panic in the server's state machine");
    std::process::abort()
}
