//! Holds the time of day still for one thread, so that all reads of a run find the same values
//! expired (R40). The server's clock asks [`get`] first.

use std::cell::Cell;

thread_local! {
    static HELD_MS: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Returns the time at which this thread's clock stands, unless the clock is running.
#[must_use]
#[inline]
pub fn get() -> Option<u64> {
    HELD_MS.get()
}

/// Calls `read`, while this thread's clock stands at `at_ms`.
#[inline]
pub fn as_of<T>(at_ms: u64, read: impl FnOnce() -> T) -> T {
    hold(Some(at_ms), read)
}

/// Calls `work` with the clock running, also within [`as_of`].
pub fn in_the_present<T>(work: impl FnOnce() -> T) -> T {
    hold(None, work)
}

#[inline]
fn hold<T>(at_ms: Option<u64>, work: impl FnOnce() -> T) -> T {
    /// Lets the clock go on, also after a panic.
    struct Release(Option<u64>);
    impl Drop for Release {
        fn drop(&mut self) {
            HELD_MS.set(self.0);
        }
    }
    let _release = Release(HELD_MS.replace(at_ms));
    work()
}
