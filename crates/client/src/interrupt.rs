//! Ends operations early, for example when a person presses Ctrl-C.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A flag that ends operations early. While it is raised, all operations of the clients that have
/// it in their [`Config`](crate::Config) end with
/// [`Error::Interrupted`](crate::Error::Interrupted). The outcome of a write that may have been
/// sent is *unknown*, as after a time-out.
///
/// If a signal raises the flag, a waiting operation ends at once. Otherwise the operation ends
/// within a second, or when its attempt to connect ends. All clones share one flag. Any thread may
/// raise it, and so may a signal handler.
#[derive(Clone, Debug, Default)]
pub struct Interrupt {
    is_raised: Arc<AtomicBool>,
}

impl Interrupt {
    /// Ends all operations.
    pub fn raise(&self) {
        self.is_raised.store(true, Ordering::SeqCst);
    }

    /// Lets new operations run again.
    pub fn clear(&self) {
        self.is_raised.store(false, Ordering::SeqCst);
    }

    /// Returns whether the flag is raised.
    #[must_use]
    pub fn is_raised(&self) -> bool {
        self.is_raised.load(Ordering::SeqCst)
    }

    /// Returns the flag itself, for a signal handler to set.
    #[must_use]
    pub fn flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_raised)
    }
}
