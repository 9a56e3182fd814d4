//! Lets each test of the module `exclusive` run alone.
//!
//! Every test takes a read-write lock when it starts its first process, and holds it until its
//! thread ends. An exclusive test takes it for writing, so it waits for all running tests, and no
//! other test begins meanwhile.

use std::any::Any;
use std::cell::OnceCell;
use std::sync::{PoisonError, RwLock};
use std::thread;

static PROCESSORS: RwLock<()> = RwLock::new(());

thread_local! {
    /// This test's read or write guard of [`PROCESSORS`].
    static GUARD: OnceCell<Box<dyn Any>> = const { OnceCell::new() };
}

/// Waits until this test may begin, unless it already has. The harness calls this for each process.
/// So a test needs to call it only if it starts all its processes on other threads.
pub fn acquire() {
    // A test's thread has the test's name. A thread without a name was started by a test, and takes
    // no lock.
    if let Some(name) = thread::current().name() {
        GUARD.with(|guard| {
            guard.get_or_init(|| lock(&PROCESSORS, name));
        });
    }
}

fn lock(processors: &'static RwLock<()>, test_name: &str) -> Box<dyn Any> {
    if test_name.starts_with("exclusive::") {
        Box::new(processors.write().unwrap_or_else(PoisonError::into_inner))
    } else {
        Box::new(processors.read().unwrap_or_else(PoisonError::into_inner))
    }
}

#[test]
fn only_an_exclusive_test_keeps_all_others_out() {
    static LOCK: RwLock<()> = RwLock::new(());
    for (name, may_others_begin) in [("exclusive::a", false), ("cluster::exclusive::a", true)] {
        let _guard = lock(&LOCK, name);
        assert_eq!(LOCK.try_read().is_ok(), may_others_begin, "{name}");
        assert!(LOCK.try_write().is_err(), "{name}");
    }
}
