//! Keeps the processors free for a test that needs seconds of them within a server's time limits.
//!
//! Several tests run on each processor, because most of them wait. While a test has reserved the
//! processors, those that have begun go on, and the others wait before they start their first server.

use std::cell::Cell;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

static RESERVATION: Mutex<()> = Mutex::new(());

thread_local! {
    static HAS_BEGUN: Cell<bool> = const { Cell::new(false) };
}

/// Reserves the processors until the result is dropped. Call it before the test starts a server.
pub fn reserve() -> MutexGuard<'static, ()> {
    HAS_BEGUN.set(true);
    RESERVATION.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits while the processors are reserved, unless this test has begun.
pub(crate) fn wait_to_begin() {
    // A thread without a name was started by a test.
    if thread::current().name().is_some() && !HAS_BEGUN.get() {
        drop(reserve());
    }
}
