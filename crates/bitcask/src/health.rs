//! Tracks whether a store still accepts writes.
//!
//! After a failed write or sync, the store is *poisoned*: it accepts no writes until it is
//! reopened, because the contents of the disk are unknown (R3).

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::{Error, Result};
use crate::rules::durable_writes;

/// Whether the store is poisoned or closed. Either stops writes.
#[derive(Debug, Default)]
pub(crate) struct Health {
    cause: OnceLock<String>,
    is_closed: AtomicBool,
}

impl Health {
    /// Fails if the store accepts no writes.
    pub(crate) fn check(&self) -> Result<()> {
        if let Some(cause) = self.cause.get() {
            return Err(Error::Poisoned { cause: cause.clone() });
        }
        if self.is_closed.load(Ordering::Acquire) { Err(Error::Closed) } else { Ok(()) }
    }

    /// Returns what poisoned the store.
    pub(crate) fn cause(&self) -> Option<&str> {
        self.cause.get().map(String::as_str)
    }

    /// Poisons the store if `result` is a disk failure that may have left something half done (R3).
    /// A refusal leaves nothing half done.
    pub(crate) fn poison_on_failure<T>(&self, result: Result<T>) -> Result<T> {
        if let Err(error) = &result
            && !error.is_refusal()
        {
            self.poison(error);
        }
        result
    }

    /// Poisons the store, which stops all writes until it is reopened.
    pub(crate) fn poison(&self, error: &Error) {
        durable_writes::stop_writes(&self.cause, error);
    }

    /// Marks the store closed; returns whether it was open.
    pub(crate) fn close(&self) -> bool {
        !self.is_closed.swap(true, Ordering::AcqRel)
    }
}
