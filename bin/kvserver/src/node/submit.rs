//! Gives clients' requests to the machine, without making threads queue for its lock.
//!
//! ```text
//! batch ─▶ is the lock free soon? ─ yes ─▶ the thread gives the machine all batches of the inbox, then its own
//!                                 └ no ──▶ it leaves its batch in the inbox, and reads its socket again
//! the lock is released ─▶ is there a batch in the inbox? ─▶ the thread takes the lock again, or wakes the helper thread
//! ```
//!
//! So many batches become one append, and a write does not wake its connection's thread a second time. A thread serves the inbox for
//! at most [`ROUND_COUNT_MAX`] rounds or [`TURN_MAX`], because its own client or the next sync may be waiting for it. Then the helper
//! thread continues.
//!
//! Writes also wait in the inbox while this server syncs, at most until the next tick. They could not be durable before the next sync,
//! so they lose no time, and they become one append and one message to each other server.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Instant;

use crossbeam_channel::Receiver;
use protocol::Dialect;

use super::client_requests::ClientRequests;
use super::host::Node;
use super::inbox::TURN_MAX;
use super::machine::Core;
use super::operations::Batch;

/// Rounds in a row in which a thread serves the inbox.
const ROUND_COUNT_MAX: usize = 8;

/// Bytes that may wait in the inbox. Above it a thread waits for the lock, and does not read its connection.
const LEN_MAX: usize = 16 << 20;

impl Node {
    /// Gives operations to the machine, or leaves them to the thread that has it. `batch` then holds those that were
    /// not carried out at once. Returns whether there are any, and the position that must be synced before the client
    /// gets the replies to the others.
    pub(super) fn submit(
        self: &Arc<Self>,
        requests: &mut ClientRequests<'_>,
        dialect: Dialect,
        batch: &mut Arc<Batch>,
    ) -> (bool, Option<u64>) {
        requests.prefetch(&self.store);
        // These requests must wait anyway, so copy them before taking the lock.
        let has_sole_copies = self.has_sole_copies.load(Ordering::Relaxed);
        let mut operations =
            if has_sole_copies { Vec::new() } else { requests.copy_rest(dialect, batch) };
        let is_write = !requests.write_tokens.is_empty();
        let must_wait = is_write && self.inbox.is_paused();
        let core = if must_wait { None } else { self.lock_soon(requests.len()) };
        let core = match core {
            Some(core) => core,
            None if self.inbox.len() > LEN_MAX => self.lock(),
            None => {
                if has_sole_copies {
                    operations = requests.copy_rest(dialect, batch);
                }
                self.inbox.push(Arc::clone(batch), operations);
                if !is_write {
                    // Reads do not wait for a sync.
                    self.inbox.resume();
                }
                self.serve_inbox();
                return (true, None);
            }
        };
        let mut has_more = true;
        let effects = Self::step(core, |core| {
            // The inbox may hold earlier requests of this connection.
            let is_next = self.inbox.deliver_some_to(core);
            if has_sole_copies {
                if is_next {
                    requests.commit_first(core);
                }
                operations = requests.copy_rest(dialect, batch);
            }
            has_more = !operations.is_empty();
            match (has_more, is_next) {
                (true, true) => core.submit(batch, &mut operations),
                (true, false) => self.inbox.push(Arc::clone(batch), operations),
                (false, _) => {}
            }
        });
        if effects.is_lost {
            requests.give_up();
        }
        let sync_position = effects.unsynced.filter(|_| self.unsynced_replies.is_some());
        self.carry_out(effects);
        self.serve_inbox();
        (has_more, sync_position)
    }

    /// Handles the batches that other threads left in the inbox while this one had the machine.
    pub(super) fn serve_inbox(self: &Arc<Self>) {
        let mut begun_at = None;
        for _ in 0..ROUND_COUNT_MAX {
            if !self.inbox.has_more() {
                return;
            }
            if begun_at.get_or_insert_with(Instant::now).elapsed() >= TURN_MAX {
                break;
            }
            // The thread that has the lock will handle the inbox next.
            let Some(core) = self.try_lock() else { return };
            let effects = Self::step(core, |core| {
                self.inbox.deliver_some_to(core);
            });
            self.carry_out(effects);
        }
        self.inbox.wake_helper();
    }

    /// Returns the result of `inspect` for the machine, which it cannot change.
    pub(super) fn inspect<T>(&self, inspect: impl FnOnce(&Core) -> T) -> T {
        let found = inspect(&self.lock());
        self.inbox.wake_helper();
        found
    }

    /// Runs the helper thread.
    pub(super) fn run_inbox_helper(self: &Arc<Self>, calls: &Receiver<()>, stopped: &Receiver<()>) {
        loop {
            crossbeam_channel::select! {
                recv(stopped) -> _ => return,
                recv(calls) -> _ => self.serve_inbox(),
            }
            thread::yield_now();
        }
    }
}
