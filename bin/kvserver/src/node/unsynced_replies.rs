//! Holds replies back until the disk has synced, on a standalone server with `--sync always`.
//!
//! Such a server has the only copy. The machine treats a write as committed as soon as it is written. But nobody may learn of the
//! write before it is synced (R3: an acknowledged write survives a power loss):
//!
//! | reply | waits until |
//! |---|---|
//! | to a write, and all other replies of the same step | everything written before it is synced |
//! | to a read | the last write of the key's slot is synced |
//!
//! If a sync fails, waiting writes are answered with *unknown*, and reads of these slots are refused from then on.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::SlotId;
use net::Ticket;

use super::operations::Answers;
use crate::failed_requests;

/// How long a read waits for a sync: longer than a working disk takes.
const READ_WAIT_MAX: Duration = Duration::from_secs(10);

/// The waiting replies, ordered by position.
#[derive(Debug)]
pub(super) struct UnsyncedReplies {
    /// For each slot, the position behind its last write.
    written: Vec<AtomicU64>,
    /// Everything before this position is synced.
    synced: AtomicU64,
    has_failed: AtomicBool,
    waiting: Mutex<VecDeque<(u64, Waiting)>>,
    changed: Condvar,
}

/// Replies to one or more clients.
#[derive(Debug)]
pub(super) enum Waiting {
    /// For one connection, encoded for both outcomes.
    Encoded { ticket: Ticket, done: Vec<u8>, given_up: Vec<u8>, unknown_count: usize },
    /// In the machine's form.
    Answers(Answers),
}

impl Waiting {
    fn settle(self, is_done: bool) {
        match self {
            Self::Encoded { ticket, done, given_up, unknown_count } => {
                if !is_done {
                    failed_requests::note_unknown(unknown_count);
                }
                ticket.complete(if is_done { done } else { given_up });
            }
            Self::Answers(mut answers) => {
                if !is_done {
                    answers.give_up();
                }
                answers.deliver(String::new);
            }
        }
    }
}

impl UnsyncedReplies {
    /// Returns an empty one for this number of slots.
    pub(super) fn new(slot_count: u16) -> Self {
        Self {
            written: (0..slot_count).map(|_| AtomicU64::new(0)).collect(),
            synced: AtomicU64::new(0),
            has_failed: AtomicBool::new(false),
            waiting: Mutex::default(),
            changed: Condvar::new(),
        }
    }

    /// Returns the number of slots.
    pub(super) fn slot_count(&self) -> usize {
        self.written.len()
    }

    /// Records that a write of the slot ends at this position. Call this before the write becomes visible.
    pub(super) fn note_write(&self, slot: SlotId, position: u64) {
        if let Some(written) = self.written.get(usize::from(slot.index())) {
            written.store(position, Ordering::Release);
        }
    }

    /// Returns whether everything before this position is synced.
    pub(super) fn is_synced(&self, position: u64) -> bool {
        self.synced.load(Ordering::Acquire) >= position
    }

    /// Returns whether the last write of the slot is synced.
    pub(super) fn is_slot_synced(&self, slot: SlotId) -> bool {
        let written = self.written.get(usize::from(slot.index()));
        written.is_none_or(|written| self.is_synced(written.load(Ordering::Acquire)))
    }

    /// Returns whether a write of the slot may never be synced, because the disk failed.
    pub(super) fn has_lost_write(&self, slot: SlotId) -> bool {
        self.has_failed.load(Ordering::Acquire) && !self.is_slot_synced(slot)
    }

    /// Holds a reply back until everything before this position is synced.
    pub(super) fn send_after_sync(&self, position: u64, waiting: Waiting) {
        let mut queue = self.lock();
        if self.is_synced(position) {
            drop(queue);
            return waiting.settle(true);
        }
        if !self.has_failed.load(Ordering::Acquire) {
            return queue.push_back((position, waiting));
        }
        drop(queue);
        waiting.settle(false);
    }

    /// Waits until all writes of the slot that a reader may have seen are synced. Returns whether they are.
    pub(super) fn wait_for_slot(&self, slot: SlotId) -> bool {
        if self.is_slot_synced(slot) {
            return true;
        }
        let until = Instant::now() + READ_WAIT_MAX;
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

    /// Sends the replies that waited for this position.
    pub(super) fn release(&self, position: u64) {
        self.synced.fetch_max(position, Ordering::AcqRel);
        let mut queue = self.lock();
        let count = queue.iter().take_while(|(at, _)| *at <= position).count();
        let settled: Vec<_> = queue.drain(..count).collect();
        drop(queue);
        self.changed.notify_all();
        settled.into_iter().for_each(|(_, waiting)| waiting.settle(true));
    }

    /// Gives up all waiting replies.
    pub(super) fn fail(&self) {
        self.has_failed.store(true, Ordering::Release);
        let settled = std::mem::take(&mut *self.lock());
        self.changed.notify_all();
        settled.into_iter().for_each(|(_, waiting)| waiting.settle(false));
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<(u64, Waiting)>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
