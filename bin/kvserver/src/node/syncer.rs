//! The state that threads share to decide which of them syncs. `sync.rs` explains how.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

/// The state of syncs.
#[derive(Debug, Default)]
pub(super) struct Syncer {
    pub(super) state: Mutex<State>,
    /// Wakes the helper thread.
    pub(super) passed: Condvar,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The position up to which threads wait for a sync.
    pub(super) wanted: u64,
    /// The position up to which everything is synced.
    pub(super) done: u64,
    pub(super) is_led: bool,
    pub(super) is_passed: bool,
    /// Whether the helper must pause first, because the disk is full.
    pub(super) is_late: bool,
    /// Whether the last sync took long.
    pub(super) was_long: bool,
    pub(super) has_ended: bool,
}

impl Syncer {
    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends the helper thread.
    pub(super) fn stop(&self) {
        self.lock().has_ended = true;
        self.passed.notify_all();
    }
}
