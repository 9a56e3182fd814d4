//! The blocked clients of a server behind one lock, and the alarms that wake their threads.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use crate::waiters::queues::{End, Waiters};

/// The blocked clients of a server.
#[derive(Debug, Default)]
pub(crate) struct BlockedClients(Mutex<BlockedState>);

/// The queues, and the alarm of each client in them.
#[derive(Debug, Default)]
pub(crate) struct BlockedState {
    pub(crate) waiters: Waiters,
    pub(crate) alarms: BTreeMap<i64, Arc<Alarm>>,
    pub(crate) is_stopping: bool,
    /// The clients whose connections are being closed because of their application (R157).
    pub(crate) ending: BTreeSet<i64>,
}

impl BlockedState {
    /// Returns whether a client must be disconnected instead of taking another element.
    pub(crate) fn must_end(&self, client: i64) -> bool {
        self.is_stopping || self.ending.contains(&client)
    }
}

/// Wakes a blocked client.
#[derive(Debug, Default)]
pub struct Alarm {
    has_rung: Mutex<bool>,
    bell: Condvar,
}

impl Alarm {
    pub(crate) fn has_rung(&self) -> MutexGuard<'_, bool> {
        self.has_rung.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ring(&self) {
        *self.has_rung() = true;
        self.bell.notify_one();
    }

    /// Waits until the alarm rings, at most for `limit`. Returns whether it has rung.
    pub fn wait(&self, limit: Duration) -> bool {
        let mut has_rung = self.has_rung();
        if !*has_rung && !limit.is_zero() {
            let woken = self.bell.wait_timeout(has_rung, limit);
            has_rung = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
        *has_rung
    }
}

impl BlockedClients {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BlockedState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes the state, and wakes the clients that `change` returns.
    pub(crate) fn wake(&self, change: impl FnOnce(&mut BlockedState) -> Vec<i64>) -> usize {
        let mut state = self.lock();
        let clients = change(&mut state);
        let alarms: Vec<_> =
            clients.iter().filter_map(|it| state.alarms.get(it).cloned()).collect();
        drop(state);
        alarms.iter().for_each(|alarm| alarm.ring());
        alarms.len()
    }

    /// Handles a hint that the key with this name may have an element.
    pub(crate) fn hint(&self, name: &[u8]) {
        self.wake(|state| state.waiters.hint(name));
    }

    /// Ends a client's wait, after any try in progress. Returns whether the client was waiting.
    pub(crate) fn end(&self, client: i64, end: End) -> bool {
        self.wake(|state| Vec::from_iter(state.waiters.end(client, end).then_some(client))) > 0
    }

    pub(crate) fn contains(&self, client: i64) -> bool {
        self.lock().waiters.is_blocked(client)
    }

    pub(crate) fn count(&self) -> usize {
        self.lock().waiters.blocked_count()
    }
}
