//! Lets a test run alone: one that must meet a server's fixed time limits under load, or whose many
//! threads would starve the servers of other tests.
//!
//! A test shares the processors from its first process until its thread ends. A reservation waits
//! for those tests, and meanwhile no other begins.

use std::cell::{Cell, RefCell};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::thread;

static PROCESSORS: RwLock<()> = RwLock::new(());

thread_local! {
    static HAS_BEGUN: Cell<bool> = const { Cell::new(false) };
    static SHARE: RefCell<Option<RwLockReadGuard<'static, ()>>> = const { RefCell::new(None) };
}

/// Waits until no other test runs, and lets none begin until the result is dropped. Call it before
/// the test starts a server.
pub fn reserve() -> RwLockWriteGuard<'static, ()> {
    HAS_BEGUN.set(true);
    // With `--test-threads 1` this thread still has the share of an earlier test.
    SHARE.set(None);
    PROCESSORS.write().unwrap_or_else(PoisonError::into_inner)
}

/// Waits while the processors are reserved, unless this test has begun. The harness calls it for
/// each process, so only a test that starts them all on other threads needs to.
pub fn share() {
    // A thread without a name was started by a test.
    if thread::current().name().is_some() && !HAS_BEGUN.replace(true) {
        SHARE.set(Some(PROCESSORS.read().unwrap_or_else(PoisonError::into_inner)));
    }
}
