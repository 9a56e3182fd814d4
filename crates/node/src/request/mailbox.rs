//! Where a connection's thread waits for its group: for its turn to lead, or for its replies.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::router::Grouped;

use crate::simulation::{self, Signal};

/// What a group tells a connection.
#[derive(Debug)]
pub(super) struct GroupResult {
    pub(super) grouped: Grouped,
    /// The position that must be synced before the client learns of it.
    pub(super) unsynced: Option<u64>,
}

#[derive(Debug, Default)]
struct MailboxState {
    has_turn: bool,
    result: Option<GroupResult>,
    is_closed: bool,
}

/// The waiting side.
#[derive(Debug, Default)]
pub(super) struct Mailbox {
    state: Mutex<MailboxState>,
    changed: Condvar,
}

/// The sending side. The wait ends when it is dropped, so also if a leader panics.
#[derive(Debug)]
pub(super) struct Address(pub(super) Arc<Mailbox>);

impl Mailbox {
    fn lock(&self) -> MutexGuard<'_, MailboxState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut MailboxState)) {
        change(&mut self.lock());
        self.changed.notify_one();
        simulation::signal(Signal::GroupChanged);
    }

    /// Waits for the end of the group before, for `limit` at most.
    pub(super) fn await_turn(&self, limit: Duration) {
        let limit = simulation::wait(Signal::GroupChanged, limit, || self.lock().has_turn);
        drop(self.changed.wait_timeout_while(self.lock(), limit, |state| !state.has_turn));
    }

    /// Waits for the result. There is none if the leader has panicked.
    pub(super) fn await_result(&self) -> Option<GroupResult> {
        simulation::wait(Signal::GroupChanged, Duration::MAX, || self.lock().is_closed);
        let waited = self.changed.wait_while(self.lock(), |state| !state.is_closed);
        waited.unwrap_or_else(PoisonError::into_inner).result.take()
    }
}

impl Address {
    pub(super) fn give_turn(&self) {
        self.0.change(|state| state.has_turn = true);
    }

    pub(super) fn send(self, result: GroupResult) {
        self.0.lock().result = Some(result);
    }
}

impl Drop for Address {
    fn drop(&mut self) {
        self.0.change(|state| state.is_closed = true);
    }
}
