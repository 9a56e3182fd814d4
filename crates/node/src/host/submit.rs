//! Gives clients' requests to the state machine, without making threads queue for its lock.
//!
//! ```text
//! batch ─▶ is the lock free soon? ─ yes ─▶ the thread gives the state machine all batches of the inbox, then its own
//!                                 └ no ──▶ it leaves its batch in the inbox, and reads its socket again
//! the lock is released ─▶ is there a batch in the inbox? ─▶ the thread takes the lock again, or wakes the helper thread
//! ```
//!
//! Many batches thus become one append, and a write does not wake its connection's thread a second
//! time. A thread serves the inbox for at most [`ROUND_COUNT_MAX`] rounds or [`TURN_MAX`], because
//! its own client or the next sync may be waiting for that thread. Then the helper thread
//! continues.
//!
//! Writes that need a sync also wait in the inbox while this server syncs, at most until the next
//! tick. They could not be durable before the next sync, so they lose no time, and they become one
//! append and one message to each other server.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use bitcask::Intent;
use cluster::SlotId;
use crossbeam_channel::Receiver;

use crate::clock;
use crate::host::inbox::TURN_MAX;
use crate::host::open_operations::Queued;
use crate::node::Node;
use crate::request::operations::Operation;
use crate::request::outcomes::Outcomes;
use crate::simulation::{self, Delay, Signal};
use crate::storage::conversions::engine_slot;
use crate::storage::sync::SyncBy;

/// The maximum number of consecutive rounds in which one thread serves the inbox.
const ROUND_COUNT_MAX: usize = 8;

/// Bytes that may wait in the inbox. Above this limit a thread waits for the lock, and does not
/// read its connection.
const LEN_MAX: usize = 16 << 20;

impl Node {
    /// Prefetches the memory that look-ups of these keys need, so that their cache misses overlap.
    pub fn prefetch<'k>(&self, keys: impl Iterator<Item = (SlotId, &'k [u8])>, intent: Intent) {
        self.store.prefetch(keys.map(|(slot, key)| (engine_slot(slot), key)), intent);
    }

    /// Submits operations to the state machine in order, or leaves them to the thread that holds
    /// its lock. Their outcomes go to `batch`. Writes that need no other server are executed
    /// without copying their bytes.
    pub fn submit<'a>(
        self: &Arc<Self>,
        operations: impl ExactSizeIterator<Item = Operation<'a>> + Clone,
        batch: &Arc<Outcomes>,
    ) {
        let is_write = operations.clone().any(|operation| operation.needs_sync());
        // Operations that wait for other servers must be copied anyway. Copy them before taking the
        // lock.
        let has_sole_copies = self.host.has_sole_copies.load(Ordering::Relaxed);
        let copied =
            if has_sole_copies { None } else { Some(Queued::copy(batch, operations.clone())) };
        // Waiting for the lock is worthwhile only if it saves copying the operations, and if that
        // copying would cost about as much as executing them.
        let is_quick =
            copied.is_none() && !operations.clone().next().is_some_and(|it| it.may_run_long());
        let core = if is_write && self.host.inbox.is_paused() {
            None
        } else if is_quick {
            self.lock_soon(operations.len())
        } else {
            self.try_lock()
        };
        // Without the lock, leave the operations in the inbox, unless that is full.
        let core = match core {
            Some(core) => core,
            None if self.host.inbox.len() > LEN_MAX => self.lock(),
            None => {
                self.host.inbox.push(copied.unwrap_or_else(|| Queued::copy(batch, operations)));
                if !is_write {
                    // Reads must not wait for a sync, so end the inbox's pause.
                    self.host.inbox.resume();
                }
                simulation::delay(Delay::Preemption);
                return self.serve_inbox();
            }
        };
        let effects = Self::step(core, |core| {
            // Submit the inbox's batches first, because they may include earlier operations of this
            // connection.
            let is_next = self.host.inbox.deliver_some_to(core);
            // Commit the operations that need no copy. Submit the rest, or queue them behind the
            // batches that still wait.
            let may_commit = is_next && copied.is_none();
            let done_count =
                if may_commit { core.commit_first(operations.clone(), batch) } else { 0 };
            if done_count == operations.len() {
                return;
            }
            let mut steps =
                copied.unwrap_or_else(|| Queued::copy(batch, operations.skip(done_count)));
            if is_next && steps.len() == 1 {
                core.submit(steps.remove(0));
            } else if !steps.is_empty() {
                self.host.inbox.push(steps);
            }
        });
        self.execute(effects, SyncBy::ThisThread);
        self.serve_inbox();
    }

    /// Submits the batches that other threads left in the inbox while this one held the lock.
    pub(super) fn serve_inbox(self: &Arc<Self>) {
        let mut begun_at = None;
        for _ in 0..ROUND_COUNT_MAX {
            if !self.host.inbox.has_more() {
                return;
            }
            if clock::since(*begun_at.get_or_insert_with(clock::now)) >= TURN_MAX {
                break;
            }
            // If the lock is taken, its holder will serve the inbox next.
            let Some(core) = self.try_lock() else { return };
            let effects = Self::step(core, |core| {
                self.host.inbox.deliver_some_to(core);
            });
            self.execute(effects, SyncBy::ThisThread);
        }
        self.host.inbox.wake_helper();
    }

    /// Serves the inbox once, unless another thread holds the lock, and leaves any sync to the
    /// thread `sync`.
    pub(crate) fn serve_inbox_without_sync(self: &Arc<Self>) {
        if self.host.inbox.has_more()
            && let Some(core) = self.try_lock()
        {
            let effects = Self::step(core, |core| {
                self.host.inbox.deliver_some_to(core);
            });
            self.execute(effects, SyncBy::Helper);
            self.host.inbox.wake_helper();
        }
    }

    /// Leaves operations in the inbox. The caller must make sure that some thread serves the inbox.
    pub(crate) fn enqueue<'a>(
        &self,
        operations: impl Iterator<Item = Operation<'a>>,
        batch: &Arc<Outcomes>,
    ) {
        self.host.inbox.push(Queued::copy(batch, operations));
    }

    /// Wakes the helper thread to serve the inbox.
    pub(crate) fn serve_inbox_in_background(&self) {
        self.host.inbox.wake_helper();
    }

    /// Makes new writes wait in the inbox, because a sync begins.
    pub(crate) fn pause_writes(&self) {
        // Pause only an empty inbox. Otherwise waiting operations, such as scripts, would get only
        // one turn per sync.
        if self.host.inbox.len() == 0 {
            self.host.inbox.pause();
        }
    }

    /// Lets the next thread with the lock take the writes that wait in the inbox.
    pub(crate) fn resume_writes(&self) {
        self.host.inbox.resume();
    }

    /// Returns the bytes of clients' batches that wait for the state machine.
    pub fn queued_len(&self) -> usize {
        self.host.inbox.len()
    }

    /// Runs the helper thread, `clients`.
    pub(super) fn run_inbox_helper(
        self: &Arc<Self>,
        wakeups: &Receiver<()>,
        stopped: &Receiver<()>,
    ) {
        loop {
            simulation::wait(Signal::InboxFilled, Duration::MAX, || !wakeups.is_empty());
            crossbeam_channel::select! {
                recv(stopped) -> _ => return,
                recv(wakeups) -> _ => self.serve_inbox(),
            }
            thread::yield_now();
        }
    }
}
