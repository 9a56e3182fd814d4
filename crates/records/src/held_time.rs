//! Freezes the time of day for one thread, so that all reads of a run agree on which values have
//! expired (R40). The server's clock checks [`get`] first.

use std::cell::Cell;

thread_local! {
    static HELD_MS: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Returns the time at which this thread's clock is frozen, or `None` if the clock is running.
#[must_use]
#[inline]
pub fn get() -> Option<u64> {
    HELD_MS.get()
}

/// Calls `read` with this thread's clock frozen at `at_ms`.
#[inline]
pub fn as_of<T>(at_ms: u64, read: impl FnOnce() -> T) -> T {
    hold(Some(at_ms), read)
}

/// Calls `work` with the clock running, even inside [`as_of`].
pub fn in_the_present<T>(work: impl FnOnce() -> T) -> T {
    hold(None, work)
}

#[inline]
fn hold<T>(at_ms: Option<u64>, work: impl FnOnce() -> T) -> T {
    /// Restores the clock's previous state, even after a panic.
    struct Release(Option<u64>);
    impl Drop for Release {
        fn drop(&mut self) {
            HELD_MS.set(self.0);
        }
    }
    let _release = Release(HELD_MS.replace(at_ms));
    work()
}
