//! The mailbox on which a connection's thread waits for its group: for its turn to lead, or for its
//! replies.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};

use cluster::Time;
use cluster::router::Grouped;

use crate::request::outcomes::unpark;
use crate::request::server::{RequestHost, wait_until};

/// The result that a group's leader sends to one connection.
#[derive(Debug)]
pub(super) struct GroupResult {
    pub(super) grouped: Grouped,
    /// On a standalone server, the position in its writes that must be synced before the client
    /// learns of the result.
    pub(super) unsynced: Option<u64>,
}

#[derive(Debug, Default)]
struct MailboxState {
    has_turn: bool,
    result: Option<GroupResult>,
    is_closed: bool,
}

/// The receiving side, on which one connection's thread waits.
#[derive(Debug)]
pub(super) struct Mailbox {
    pub(super) connection_number: u64,
    waiter: Thread,
    state: Mutex<MailboxState>,
}

/// The sending side of a mailbox. Dropping it ends the receiver's wait for the result, even if the
/// leader panics.
#[derive(Debug)]
pub(super) struct Address(pub(super) Arc<Mailbox>);

impl Mailbox {
    /// Returns a mailbox for this thread.
    pub(super) fn new(connection_number: u64) -> Arc<Self> {
        Arc::new(Self { connection_number, waiter: thread::current(), state: Mutex::default() })
    }

    fn lock(&self) -> MutexGuard<'_, MailboxState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the previous group has ended, at most until the deadline.
    pub(super) fn await_turn(&self, host: &impl RequestHost, deadline: Time) {
        wait_until(host, deadline, || self.lock().has_turn);
    }

    /// Waits for the result. Returns `None` if the leader has panicked.
    pub(super) fn await_result(&self, host: &impl RequestHost) -> Option<GroupResult> {
        wait_until(host, Time(u64::MAX), || self.lock().is_closed);
        self.lock().result.take()
    }
}

impl Address {
    pub(super) fn give_turn(&self) {
        self.0.lock().has_turn = true;
        unpark(&self.0.waiter);
    }

    pub(super) fn send(self, result: GroupResult) {
        self.0.lock().result = Some(result);
    }
}

impl Drop for Address {
    fn drop(&mut self) {
        self.0.lock().is_closed = true;
        unpark(&self.0.waiter);
    }
}
