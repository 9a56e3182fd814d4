//! Renews the locks of transactions whose own threads are too busy for that (R61).
//!
//! A coordinator renews its locks whenever it waits for steps. While it runs a script or sorts a
//! million keys, the ticker does.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use cluster::txn::{Lock, Step, Transaction, TxnAction};
use cluster::{SlotId, Time};

use crate::clock;
use crate::node::Node;
use crate::request::steps::send_in_background;

/// How long a thread may be busy besides the time of its scripts. After that it probably hangs at
/// a disk, and its keys must become free.
const BUSY_MAX: Duration = Duration::from_secs(10);

/// The transactions of a server.
#[derive(Debug, Default)]
pub(super) struct LockKeeper(Mutex<Vec<Weak<Mutex<Locks>>>>);

/// A transaction's part. Its renewals end when the last clone is dropped.
#[derive(Clone)]
pub(super) struct KeptLocks(Arc<Mutex<Locks>>);

#[derive(Debug, Default)]
struct Locks {
    renewal: Option<Step>,
    /// The renewal of a long attempt, and from when on the present run makes it one.
    long_renewal: Option<Step>,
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
    /// Says since when the thread has been computing, or that it sends steps and waits for them.
    pub(super) fn set_busy(&self, since: Option<Time>) {
        lock(&self.0).busy_since = since;
    }

    /// Makes the attempt long at this time, unless it is so earlier.
    pub(super) fn set_long_from(&self, at: Time) {
        lock(&self.0).long_from.get_or_insert(at);
    }

    /// Takes that back, unless the time has come.
    pub(super) fn cancel_long(&self) {
        lock(&self.0).long_from.take_if(|at| *at > clock::now());
    }

    /// Returns whether the run has made the attempt long since the last call.
    pub(super) fn take_long(&self) -> bool {
        lock(&self.0).long_from.take().is_some()
    }

    /// Follows a transaction's locks by its actions. To copy them all would cost too much for a run
    /// that waits for each key.
    pub(super) fn follow(&self, transaction: &Transaction, actions: &[TxnAction], now: Time) {
        let mut locks = lock(&self.0);
        locks.renewal = transaction.renewals().next().map(|(_, step)| step);
        locks.long_renewal = transaction.long_renewal();
        for action in actions {
            match action {
                TxnAction::Send(id, _, Step::Lock(Lock { is_first: true, .. })) => {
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
