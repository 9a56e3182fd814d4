//! Gracefully closes the connections that have lost access to their application or their site, in
//! the same steps as a server's shutdown (R58, R157, R213).
//!
//! ```text
//! blocking commands end ─▶ workers record their last jobs ─▶ the rest answer what has arrived ─▶ closed
//! ```
//!
//! Closing a socket at once would discard the reply to a pop, and with it a job.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use applications::ConnectionId;
use applications::site::Visitor;

use crate::connection::clients::{ClientInfo, Endpoints};
use crate::shared::Shared;

/// How long connections may take to send their last replies. A change of the settings waits 10 s
/// for the connections to close, and a worker may use 3 s of that to record its last job.
pub(super) const REVOKED_REPLIES_MAX: Duration = Duration::from_secs(5);

/// How long connections may take to send their last replies when the site closes. This is enough
/// for a failover, or for a script at the default time limit. Closing the site waits for running
/// requests anyway, so a shorter timeout would only discard their replies.
pub(super) const CLOSING_REPLIES_MAX: Duration = Duration::from_secs(30);

/// The connections that are being closed.
#[derive(Debug, Default)]
pub(super) struct Endings {
    batches: Mutex<Vec<Batch>>,
    /// The line protocol's connections that must be closed if the site closes, by connection
    /// number.
    line_connections: Mutex<BTreeMap<u64, Endpoints>>,
}

/// The connections that were revoked by one read of the settings.
#[derive(Debug, Default)]
struct Batch {
    clients: Vec<i64>,
    line_connections: Vec<u64>,
    /// When the connections were first told to answer the requests that they have received, and
    /// then close.
    told_at: Option<Instant>,
    /// How long after `told_at` the connections are closed, even with replies unsent.
    timeout: Duration,
}

impl Endings {
    fn lock(&self) -> MutexGuard<'_, Vec<Batch>> {
        self.batches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn line_connections(&self) -> MutexGuard<'_, BTreeMap<u64, Endpoints>> {
        self.line_connections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn add_line_connection(&self, number: u64, endpoints: Endpoints) {
        self.line_connections().insert(number, endpoints);
    }

    pub(super) fn remove_line_connection(&self, number: u64) {
        self.line_connections().remove(&number);
    }

    /// Returns the endpoints of the line connections in `numbers` that are still open.
    fn endpoints_of(&self, numbers: &[u64]) -> Vec<Endpoints> {
        let open = self.line_connections();
        numbers.iter().filter_map(|number| open.get(number).cloned()).collect()
    }
}

impl Shared {
    /// Starts to close these connections: their blocking commands receive no more elements.
    /// [`end_connections`](Self::end_connections) performs the remaining steps.
    pub(super) fn begin_to_end(&self, connections: BTreeSet<Visitor>, timeout: Duration) {
        if connections.is_empty() {
            return;
        }
        let mut batch = Batch { timeout, ..Batch::default() };
        for connection in connections {
            match connection {
                Visitor::Redis(ConnectionId(id)) => batch.clients.push(id),
                Visitor::Lines(number) => batch.line_connections.push(number),
            }
        }
        self.blocked.wake(|state| {
            state.ending.extend(&batch.clients);
            batch.clients.clone()
        });
        self.applications.endings.lock().push(batch);
    }

    /// Advances the closing of revoked connections by one step. Returns `true` if any remain open,
    /// in which case the caller must call again soon.
    pub fn end_connections(&self, now: Instant) -> bool {
        let mut batches = self.applications.endings.lock();
        batches.retain_mut(|batch| self.advance(batch, now));
        !batches.is_empty()
    }

    /// Advances the closing of a batch by one step. Returns whether any of its connections remain
    /// open.
    fn advance(&self, batch: &mut Batch, now: Instant) -> bool {
        let left: Vec<_> = batch.clients.iter().filter_map(|id| self.clients.get(*id)).collect();
        let is_late = batch.told_at.is_some_and(|at| now >= at + batch.timeout);
        let left_lines = self.applications.endings.endpoints_of(&batch.line_connections);
        if (left.is_empty() && left_lines.is_empty()) || is_late {
            left_lines.iter().for_each(|endpoints| (endpoints.close)());
            left.iter().for_each(|client| self.disconnect(client.id));
            self.blocked.lock().ending.retain(|id| !batch.clients.contains(id));
            return false;
        }
        // Tell the connections to finish once no worker still has a popped job to record. Do not
        // wait for workers while the server is behind the fence (see `Directory::is_behind_fence`):
        // they cannot record their jobs, and all other clients are blocked until these connections
        // close (R177).
        if batch.told_at.is_some()
            || self.applications.is_behind_fence()
            || !left.iter().any(|client| self.has_open_pop(client, now))
        {
            batch.told_at.get_or_insert(now);
            left.iter().for_each(|client| (client.endpoints.end)());
            left_lines.iter().for_each(|endpoints| (endpoints.end)());
        }
        true
    }

    /// Returns whether a client is blocked in a pop, or may still be recording the job that it
    /// popped.
    fn has_open_pop(&self, client: &ClientInfo, now: Instant) -> bool {
        // A client records its pop before it stops waiting, so one of the two checks sees every
        // pop.
        let is_waiting = self.blocked.lock().alarms.contains_key(&client.id);
        is_waiting || client.last_pop.may_be_unrecorded(now)
    }
}
