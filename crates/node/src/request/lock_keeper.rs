//! Keeps a busy transaction from losing its locks, which expire unless they are renewed (R61).
//!
//! A coordinator renews its locks whenever it waits for steps. While its thread runs a script or
//! sorts a million keys, the server's ticker thread renews them instead.
//!
//! The renewals stop if the coordinator's thread stays busy for 10 s longer than a script may run.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use cluster::txn::{Step, Transaction, TxnAction};
use cluster::{SlotId, Time};

use crate::clock;
use crate::node::Node;
use crate::request::steps::send_in_background;

/// How long a thread may be busy beyond its scripts' time limit. After that it is probably stuck on
/// a disk, and its keys must be released.
const BUSY_MAX: Duration = Duration::from_secs(10);

/// The locks of all transactions that this server coordinates.
#[derive(Debug, Default)]
pub(super) struct LockKeeper(Mutex<Vec<Weak<Mutex<Locks>>>>);

/// One transaction's entry in the [`LockKeeper`]. Its renewals end when the last clone is dropped.
#[derive(Clone)]
pub(super) struct KeptLocks(Arc<Mutex<Locks>>);

#[derive(Debug, Default)]
struct Locks {
    /// The step that renews the locks.
    renewal: Option<Step>,
    /// The step that renews the locks of a *long* attempt, which may keep its locks for longer.
    long_renewal: Option<Step>,
    /// The time from which the current run makes the attempt long, so that `long_renewal` is sent.
    long_from: Option<Time>,
    slots: Vec<SlotId>,
    renewed_at: Time,
    busy_since: Option<Time>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LockKeeper {
    pub(super) fn add(&self, now: Time) -> KeptLocks {
        let locks = Arc::new(Mutex::new(Locks { renewed_at: now, ..Locks::default() }));
        lock(&self.0).push(Arc::downgrade(&locks));
        KeptLocks(locks)
    }
}

impl KeptLocks {
    /// Sets the time since which the thread has been computing; `None` while it sends steps and
    /// waits for them.
    pub(super) fn set_busy(&self, since: Option<Time>) {
        lock(&self.0).busy_since = since;
    }

    /// Makes the attempt long at `at`, unless a time is set already.
    pub(super) fn set_long_from(&self, at: Time) {
        lock(&self.0).long_from.get_or_insert(at);
    }

    /// Cancels [`set_long_from`](Self::set_long_from), unless its time has come.
    pub(super) fn cancel_long(&self) {
        lock(&self.0).long_from.take_if(|at| *at > clock::now());
    }

    /// Returns whether the run has made the attempt long since the last call.
    pub(super) fn take_long(&self) -> bool {
        lock(&self.0).long_from.take().is_some()
    }

    /// Updates the tracked locks from a transaction's actions. Copying all locks at each step would
    /// cost too much for a run that waits for each key.
    pub(super) fn follow(&self, transaction: &Transaction, actions: &[TxnAction], now: Time) {
        let mut locks = lock(&self.0);
        locks.renewal = transaction.renewals().next().map(|(_, step)| step);
        locks.long_renewal = transaction.long_renewal();
        for action in actions {
            match action {
                TxnAction::Send(id, _, step) if step.as_lock().is_some_and(|it| it.is_first) => {
                    locks.slots.push(id.slot);
                }
                TxnAction::Tell(..) => locks.renewed_at = now,
                TxnAction::Settle(_) => locks.slots.clear(),
                _ => {}
            }
        }
    }
}

impl Node {
    /// Sends the renewals that are due.
    pub(crate) fn keep_locks(self: &Arc<Self>) {
        let now = clock::now();
        let busy_max = BUSY_MAX.saturating_add(self.requests.long_run_max);
        let mut steps = Vec::new();
        lock(&self.requests.lock_keeper.0).retain(|locks| {
            let Some(locks) = locks.upgrade() else { return false };
            let mut locks = lock(&locks);
            let becomes_long =
                locks.long_from.is_some_and(|at| at <= now) && locks.renewal != locks.long_renewal;
            if becomes_long {
                locks.renewal = locks.long_renewal.clone();
            }
            if locks.busy_since.is_some_and(|since| now.since(since) < busy_max)
                && (becomes_long || now.since(locks.renewed_at) >= Transaction::RENEW_EVERY)
                && let Some(step) = &locks.renewal
            {
                steps.extend(locks.slots.iter().map(|slot| (*slot, step.clone())));
                locks.renewed_at = now;
            }
            true
        });
        if !steps.is_empty() {
            send_in_background(self, steps, &self.map());
        }
    }
}
