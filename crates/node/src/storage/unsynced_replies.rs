//! Holds replies back until the disk has synced, on a standalone server with `--sync always`.
//!
//! Such a server has the only copy. The state machine treats a write as committed as soon as it is
//! written. But no client may learn of the write before it is synced (R3: an acknowledged write
//! survives a power loss):
//!
//! | reply | waits until |
//! |---|---|
//! | to a write, and all other replies of the same step | everything written before it is synced |
//! | to a read | the last write of the key's slot is synced |
//!
//! If a sync fails, waiting writes are answered with *unknown*, and reads of these slots are
//! refused from then on.

use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::SlotId;

use crate::simulation::{self, Signal};

/// How long a read waits for a sync: longer than a working disk takes.
const READ_WAIT_MAX: Duration = Duration::from_secs(10);

/// The waiting replies, ordered by *position*: the count of writes that must be synced before each
/// reply is sent.
pub(crate) struct UnsyncedReplies {
    /// For each slot, the position after its last write.
    written: Vec<AtomicU64>,
    /// Everything before this position is synced.
    synced: AtomicU64,
    has_failed: AtomicBool,
    waiting: Mutex<VecDeque<(u64, Waiting)>>,
    changed: Condvar,
}

/// A callback that sends held replies. Its argument says whether the sync has succeeded.
pub(crate) type Waiting = Box<dyn FnOnce(bool) + Send>;

impl fmt::Debug for UnsyncedReplies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UnsyncedReplies up to {:?}", self.synced)
    }
}

impl UnsyncedReplies {
    /// Returns the initial state for `slot_count` slots, with no waiting replies.
    pub(crate) fn new(slot_count: u16) -> Self {
        Self {
            written: (0..slot_count).map(|_| AtomicU64::new(0)).collect(),
            synced: AtomicU64::new(0),
            has_failed: AtomicBool::new(false),
            waiting: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Returns the number of slots.
    pub(crate) fn slot_count(&self) -> usize {
        self.written.len()
    }

    /// Records that a write of the slot ends at this position. Call this before the write becomes
    /// visible.
    pub(crate) fn note_write(&self, slot: SlotId, position: u64) {
        if let Some(written) = self.written.get(usize::from(slot.index())) {
            written.store(position, Ordering::Release);
        }
    }

    /// Returns whether everything before this position is synced.
    pub(crate) fn is_synced(&self, position: u64) -> bool {
        self.synced.load(Ordering::Acquire) >= position
    }

    /// Returns whether the last write of the slot is synced.
    pub(crate) fn is_slot_synced(&self, slot: SlotId) -> bool {
        let written = self.written.get(usize::from(slot.index()));
        written.is_none_or(|written| self.is_synced(written.load(Ordering::Acquire)))
    }

    /// Returns whether a write of the slot may never be synced, because the disk failed.
    pub(crate) fn has_lost_write(&self, slot: SlotId) -> bool {
        self.has_failed.load(Ordering::Acquire) && !self.is_slot_synced(slot)
    }

    /// Holds a reply back until everything before this position is synced.
    pub(crate) fn send_after_sync(&self, position: u64, waiting: Waiting) {
        let mut queue = self.lock();
        if self.is_synced(position) {
            drop(queue);
            return waiting(true);
        }
        if !self.has_failed.load(Ordering::Acquire) {
            let index = queue.partition_point(|(at, _)| *at <= position);
            return queue.insert(index, (position, waiting));
        }
        drop(queue);
        waiting(false);
    }

    /// Waits until all writes of the slot that a reader may have seen are synced. Returns whether
    /// they are.
    pub(crate) fn wait_for_slot(&self, slot: SlotId) -> bool {
        if self.is_slot_synced(slot) || mutant!("a read of a write that is not synced") {
            return true;
        }
        let has_ended = || self.is_slot_synced(slot) || self.has_lost_write(slot);
        let limit = simulation::wait(Signal::SyncEnded, READ_WAIT_MAX, has_ended);
        let until = Instant::now() + limit;
        let mut queue = self.lock();
        while !self.is_slot_synced(slot) {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() || self.has_failed.load(Ordering::Acquire) {
                return false;
            }
            queue =
                self.changed.wait_timeout(queue, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        true
    }

    /// Records that everything before this position is synced, and sends the replies that waited
    /// for that.
    pub(crate) fn release(&self, position: u64) {
        self.synced.fetch_max(position, Ordering::AcqRel);
        let mut queue = self.lock();
        let count = queue.iter().take_while(|(at, _)| *at <= position).count();
        let settled: Vec<_> = queue.drain(..count).collect();
        drop(queue);
        self.changed.notify_all();
        simulation::signal(Signal::SyncEnded);
        settled.into_iter().for_each(|(_, waiting)| waiting(true));
    }

    /// Marks the disk as failed, and calls all waiting callbacks with `false`.
    pub(crate) fn fail(&self) {
        self.has_failed.store(true, Ordering::Release);
        let settled = std::mem::take(&mut *self.lock());
        self.changed.notify_all();
        simulation::signal(Signal::SyncEnded);
        let is_synced = mutant!("replies released by a failed sync");
        settled.into_iter().for_each(|(_, waiting)| waiting(is_synced));
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(u64, Waiting)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
