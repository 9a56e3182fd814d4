//! Ends the connections that have lost their application, as a stopping server does (R58, R157).
//!
//! ```text
//! blocking commands end ─▶ workers record their last jobs ─▶ the rest answer what has arrived ─▶ closed
//! ```
//!
//! Closing a socket at once would discard the reply to a pop, and with it a job.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::connection::clients::ClientInfo;
use crate::shared::Shared;

/// How long connections may take to send their last replies. A change waits 10 s for them, and a
/// worker has 3 s of that.
const LAST_REPLIES_MAX: Duration = Duration::from_secs(5);

/// The connections that are being ended.
#[derive(Debug, Default)]
pub(super) struct Endings(Mutex<Vec<Batch>>);

/// The connections that one read of the settings has found outdated.
#[derive(Debug)]
struct Batch {
    clients: Vec<i64>,
    /// When they were first told to answer what has arrived.
    told_at: Option<Instant>,
}

impl Endings {
    fn lock(&self) -> MutexGuard<'_, Vec<Batch>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Shared {
    /// Hands out no more elements to these clients. [`end_connections`](Self::end_connections)
    /// does the rest.
    pub(super) fn begin_to_end(&self, clients: Vec<i64>) {
        if clients.is_empty() {
            return;
        }
        self.blocked.wake(|state| {
            state.ending.extend(&clients);
            clients.clone()
        });
        self.applications.endings.lock().push(Batch { clients, told_at: None });
    }

    /// Takes the next step with the connections that must end. Returns whether any is left, and the
    /// caller must then call again soon.
    pub fn end_connections(&self, now: Instant) -> bool {
        let mut batches = self.applications.endings.lock();
        batches.retain_mut(|batch| self.advance(batch, now));
        !batches.is_empty()
    }

    /// Takes the next step with a batch. Returns whether any of its connections is left.
    fn advance(&self, batch: &mut Batch, now: Instant) -> bool {
        let left: Vec<_> = batch.clients.iter().filter_map(|id| self.clients.get(*id)).collect();
        let is_late = batch.told_at.is_some_and(|at| now >= at + LAST_REPLIES_MAX);
        if left.is_empty() || is_late {
            left.iter().for_each(|client| self.disconnect(client.id));
            self.blocked.lock().ending.retain(|id| !batch.clients.contains(id));
            return false;
        }
        // Behind the fence no worker can record its job, and all other clients wait for it (R177).
        if batch.told_at.is_some()
            || self.applications.is_behind_fence()
            || !left.iter().any(|client| self.has_open_pop(client, now))
        {
            batch.told_at.get_or_insert(now);
            left.iter().for_each(|client| (client.endpoints.end)());
        }
        true
    }

    /// Returns whether a client's pop is under way, or it may still be recording its job.
    fn has_open_pop(&self, client: &ClientInfo, now: Instant) -> bool {
        // A client notes its pop before it leaves its place, so none slips between the two checks.
        let is_waiting = self.blocked.lock().alarms.contains_key(&client.id);
        is_waiting || client.last_pop.may_be_unrecorded(now)
    }
}
