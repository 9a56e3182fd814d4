//! Group commit: lets many writes share one sync. This file decides which thread syncs the disk on
//! behalf of all waiting threads.
//!
//! Syncs are needed with `--sync always`, and for *forced* syncs. Whatever the policy, a learner
//! syncs its finished copy before it acknowledges that copy (R20).
//!
//! ```text
//! a thread has appended ─▶ is a sync running? ─ no ──▶ it syncs, tells the state machine, and continues
//!                                             └ yes ─▶ it leaves its records to the next sync, which the helper thread does
//! ```
//!
//! A single client's write therefore wakes no other thread. Under load, one sync serves all writes
//! that arrived during the previous one; they wait in the host's inbox meanwhile, except on a
//! standalone server. A thread that reads another server's lines may sync too. While the disk is
//! slow, or any database is relaxed (its writes do not wait for a sync, R144), only the helper
//! thread syncs, so that the other threads go on reading their connections. The ticker never syncs,
//! because leases depend on it.
//!
//! On a slow disk, the helper thread delays a sync of votes or resolutions briefly, so that more of
//! them share it (R92).
//!
//! After a failed sync the storage takes no more writes (R3: the kernel may have dropped the data,
//! and would report success next time).
//!
//! While a member's syncs take 1 ms or more, a transaction's resolution is delayed for as long as a
//! sync takes, 3 ms at most. A read of its keys waits with it. A vote is delayed for an eighth of a
//! sync's time, 1 ms at most. Any other record starts the sync at once (R92).

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bitcask::Error;
use cluster::SlotId;
use cluster::txn::{SyncPace, Urgency};

use crate::clock;
use crate::host::machine::Core;
use crate::node::Node;
use crate::simulation::{self, Delay, Signal};

/// After a sync that took this long, the helper thread does the next sync, because waking it costs
/// nothing in comparison.
const LONG_SYNC: Duration = Duration::from_millis(20);

/// Pause before a sync is repeated that failed because the disk was full.
const SPACE_WAIT: Duration = Duration::from_millis(100);

/// How long a large transaction waits for a sync between two waves of its steps. It renews no locks
/// meanwhile.
const CATCH_UP_MAX: Duration = Duration::from_millis(100);

/// Which thread syncs, if no sync is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncBy {
    /// The calling thread, unless the disk is slow. This saves waking another thread.
    ThisThread,
    /// The helper thread, because the caller must not wait for the disk.
    Helper,
}

/// The state of syncs.
#[derive(Debug, Default)]
pub(super) struct Syncer {
    state: Mutex<State>,
    /// Wakes the helper thread.
    helper_wakeup: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The position up to which threads wait for a sync. A *position* counts what this server has
    /// appended (see `adapter.rs`).
    wanted_position: u64,
    /// The position up to which everything is synced.
    synced_position: u64,
    /// The position that the running sync covers, or that the last one covered.
    begun_position: u64,
    /// Decides how long a sync is delayed for further votes (R92).
    pace: SyncPace,
    /// Whether some thread is syncing, or is about to.
    is_syncing: bool,
    /// Whether the helper thread must begin the next sync.
    is_helpers_turn: bool,
    /// Whether the last sync failed for lack of space, so that the helper must pause first.
    was_disk_full: bool,
    /// Whether the last sync took long.
    was_long: bool,
    has_ended: bool,
}

impl State {
    fn note_begun(&mut self, upto: u64) {
        self.begun_position = upto;
        if self.wanted_position <= upto {
            self.pace.note_sync_begun();
        }
    }
}

impl Syncer {
    fn wake_helper(&self) {
        self.helper_wakeup.notify_one();
        simulation::signal(Signal::SyncPassed);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Ensures that everything up to `upto` gets synced.
    pub(crate) fn sync(self: &Arc<Self>, upto: u64, urgency: Option<Urgency>, by: SyncBy) {
        {
            let mut state = self.disk.syncer.lock();
            state.wanted_position = state.wanted_position.max(upto);
            // New records decide how long the next sync may be delayed. Wake a waiting helper if
            // that time has shrunk.
            let mut must_wait = false;
            if let Some(urgency) = urgency.filter(|_| upto > state.begun_position) {
                let now = clock::now();
                let old_wait = state.pace.wait(now);
                state.pace.note_records(now, urgency);
                let wait = state.pace.wait(now);
                must_wait = !wait.is_zero();
                if state.is_helpers_turn && wait < old_wait {
                    self.disk.syncer.wake_helper();
                }
            }
            // If another thread is syncing, that thread arranges the next sync too. Otherwise sync
            // here, or leave the sync to the helper.
            if state.is_syncing || state.synced_position >= state.wanted_position {
                return;
            }
            state.is_syncing = true;
            if by == SyncBy::Helper || state.was_long || must_wait || self.has_relaxed_databases() {
                state.is_helpers_turn = true;
                return self.disk.syncer.wake_helper();
            }
        }
        self.sync_once();
    }

    /// Syncs once. If more records need a sync by then, leaves them to the helper thread.
    fn sync_once(self: &Arc<Self>) {
        // Fix the position that this sync covers. Later writes may wait in the inbox meanwhile.
        let upto = self.inspect(Core::next_sync_position);
        if !self.disk.holds_replies() {
            self.disk.syncer.lock().note_begun(upto);
            self.pause_writes();
        }
        let begun_at = clock::now();
        simulation::delay(Delay::BeforeSync);
        let outcome = self.store.sync();
        simulation::delay(Delay::AfterSync);
        let sync_time = clock::since(begun_at);
        self.resume_writes();
        // Report the result to the held replies, or to the state machine.
        let is_disk_full = outcome.as_ref().is_err_and(Error::is_passing);
        match outcome {
            Ok(_) => match &self.disk.unsynced_replies {
                Some(unsynced_replies) => unsynced_replies.release(upto),
                None => self.report_durable(upto),
            },
            Err(error) if is_disk_full => log::warn!("no space for a sync: {error}"),
            Err(error) => {
                log::error!("a sync failed, so this server refuses writes: {error}");
                self.run(Core::fail_storage);
                if let Some(unsynced_replies) = &self.disk.unsynced_replies {
                    unsynced_replies.fail();
                }
            }
        }
        // Record the progress, and hand the next sync to the helper.
        let mut state = self.disk.syncer.lock();
        if !is_disk_full {
            // Advance the position even after a failure: the state machine gets the error, and
            // nothing waits for another sync.
            state.synced_position = state.synced_position.max(upto);
        }
        state.was_long = sync_time >= LONG_SYNC;
        state.pace.note_sync_time(sync_time);
        state.is_syncing = state.wanted_position > state.synced_position;
        (state.is_helpers_turn, state.was_disk_full) = (state.is_syncing, is_disk_full);
        let is_helpers_turn = state.is_helpers_turn;
        drop(state);
        if is_helpers_turn {
            self.disk.syncer.wake_helper();
        }
    }

    /// Runs the helper thread.
    pub(crate) fn run_sync_helper(self: &Arc<Self>) {
        let mut state = self.disk.syncer.lock();
        loop {
            let wait = state.pace.wait(clock::now());
            if state.is_helpers_turn && !wait.is_zero() {
                let woken = self.disk.syncer.helper_wakeup.wait_timeout(state, wait);
                state = woken.unwrap_or_else(PoisonError::into_inner).0;
                continue;
            }
            // A server that is stopping does not retry a sync on a full disk.
            if state.is_helpers_turn && !(state.has_ended && state.was_disk_full) {
                state.is_helpers_turn = false;
                let was_disk_full = std::mem::take(&mut state.was_disk_full);
                drop(state);
                if was_disk_full {
                    clock::sleep(SPACE_WAIT);
                }
                self.sync_once();
                state = self.disk.syncer.lock();
            } else if state.has_ended {
                return;
            } else if simulation::is_on() {
                drop(state);
                simulation::with(|it| it.wait(Some(Signal::SyncPassed), Duration::MAX));
                state = self.disk.syncer.lock();
            } else {
                state = self
                    .disk
                    .syncer
                    .helper_wakeup
                    .wait(state)
                    .unwrap_or_else(PoisonError::into_inner);
            }
        }
    }

    /// Ends the helper thread.
    pub(crate) fn stop_sync_helper(&self) {
        self.disk.syncer.lock().has_ended = true;
        self.disk.syncer.helper_wakeup.notify_all();
    }

    /// Waits until all writes of the slot that a reader may have seen are synced. Returns whether
    /// they are.
    pub(crate) fn await_slot_sync(&self, slot: SlotId) -> bool {
        self.disk.unsynced_replies.as_ref().is_none_or(|unsynced| unsynced.wait_for_slot(slot))
    }

    /// Returns whether the visible writes of a slot are synced.
    pub(crate) fn is_slot_synced(&self, slot: SlotId) -> bool {
        self.disk.unsynced_replies.as_ref().is_none_or(|unsynced| unsynced.is_slot_synced(slot))
    }

    /// Returns whether replies that wait for this position may be sent.
    #[must_use]
    pub fn is_synced(&self, position: u64) -> bool {
        self.disk.unsynced_replies.as_ref().is_none_or(|unsynced| unsynced.is_synced(position))
    }

    /// Calls `then` when everything before `position` is synced, or with `false` when that has
    /// failed.
    pub fn when_synced(&self, position: Option<u64>, then: impl FnOnce(bool) + Send + 'static) {
        match self.disk.unsynced_replies.as_ref().zip(position) {
            Some((unsynced, position)) if !unsynced.is_synced(position) => {
                unsynced.send_after_sync(position, Box::new(then));
            }
            _ => then(true),
        }
    }

    /// Waits until a position is synced. Returns `false` if the disk has failed.
    pub fn await_sync(&self, position: u64) -> bool {
        let (sender, synced) = crossbeam_channel::bounded(1);
        self.when_synced(Some(position), move |is_synced| _ = sender.send(is_synced));
        simulation::wait(Signal::SyncEnded, Duration::MAX, || !synced.is_empty());
        synced.recv() == Ok(true)
    }

    /// Waits briefly until the written records are synced. A standalone server answers a
    /// transaction's steps before their sync, so a large transaction would otherwise make the syncs
    /// of all clients ever longer (R69).
    pub(crate) fn let_syncs_catch_up(&self) {
        let Some(unsynced) = &self.disk.unsynced_replies else { return };
        let position = self.inspect(Core::next_sync_position);
        let (sender, ended) = crossbeam_channel::bounded(1);
        unsynced.send_after_sync(position, Box::new(move |_| _ = sender.send(())));
        let limit = simulation::wait(Signal::SyncEnded, CATCH_UP_MAX, || !ended.is_empty());
        ended.recv_timeout(limit).unwrap_or_default();
    }

    /// Waits until all writes that a reader may have seen are synced, the disk fails, or the wait
    /// for one slot times out.
    pub fn wait_synced(&self) {
        if let Some(unsynced) = &self.disk.unsynced_replies {
            SlotId::all().take(unsynced.slot_count()).all(|slot| unsynced.wait_for_slot(slot));
        }
    }
}
