//! The queue of clients' operations that wait for the state machine. It lets a connection's thread
//! go back to its socket instead of blocking on the state machine's lock.
//!
//! A thread that finds the state machine locked leaves its *batch*, the operations that it submits
//! together, in this queue. The next thread that takes the lock submits the waiting batches in
//! their order of arrival (`submit.rs`).

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cluster::Event;
use crossbeam_channel::{Receiver, Sender, bounded};

use crate::clock;
use crate::host::machine::Core;
use crate::host::open_operations::{Queued, QueuedSteps};
use crate::simulation::{self, Signal};

/// The bytes that are charged for each batch, besides its keys and values.
const BATCH_LEN: usize = 64;

/// How long a thread may submit batches to the state machine before it releases the lock: half a
/// tick.
pub(super) const TURN_MAX: Duration = Duration::from_millis(5);

fn len_of<'q>(steps: impl IntoIterator<Item = &'q Queued>) -> usize {
    steps.into_iter().map(|queued| queued.len + BATCH_LEN).sum()
}

/// The waiting batches.
#[derive(Debug)]
pub(super) struct Inbox {
    batches: Mutex<VecDeque<Queued>>,
    /// Bytes of the waiting batches, readable without the lock.
    len: AtomicUsize,
    /// Wakes the helper thread.
    helper: Sender<()>,
    /// Whether writes wait for the end of a sync.
    is_paused: AtomicBool,
    /// Whether the state machine has scripts that wait for their turn to run.
    wants_turn: AtomicBool,
}

impl Inbox {
    /// Returns an empty inbox, and the channel that wakes its helper thread.
    pub(super) fn new() -> (Self, Receiver<()>) {
        let (helper, wakeups) = bounded(1);
        let (batches, len, is_paused, wants_turn) = Default::default();
        (Self { batches, len, helper, is_paused, wants_turn }, wakeups)
    }

    /// Returns the bytes of the waiting batches.
    pub(super) fn len(&self) -> usize {
        self.len.load(Ordering::Relaxed)
    }

    pub(super) fn push(&self, steps: QueuedSteps) {
        let len = len_of(&steps);
        let mut batches = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
        batches.extend(steps);
        self.len.fetch_add(len, Ordering::Relaxed);
    }

    /// Requests a turn for a script that waits in the state machine. The request is served like a
    /// waiting batch.
    pub(super) fn push_turn(&self) {
        self.wants_turn.store(true, Ordering::SeqCst);
        self.wake_helper();
    }

    /// Returns whether batches or scripts wait, and the inbox is not paused. Call this after
    /// releasing the state machine's lock. A thread that finds the lock taken pushes its batch and
    /// then tries the lock again, so at least one of the two threads sees the batch.
    pub(super) fn has_more(&self) -> bool {
        fence(Ordering::SeqCst);
        (self.len() > 0 || self.wants_turn.load(Ordering::Relaxed)) && !self.is_paused()
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused.load(Ordering::SeqCst)
    }

    /// Makes writes wait here until [`resume`](Self::resume) is called.
    pub(super) fn pause(&self) {
        self.is_paused.store(true, Ordering::SeqCst);
    }

    /// Ends the pause. The next thread with the state machine's lock takes the waiting batches.
    pub(super) fn resume(&self) {
        self.is_paused.store(false, Ordering::SeqCst);
    }

    /// Submits waiting batches to the state machine in their order of arrival, for [`TURN_MAX`] at
    /// most. Returns whether all were submitted.
    pub(super) fn deliver_some_to(&self, core: &mut Core) -> bool {
        let wants_turn = self.wants_turn.load(Ordering::Relaxed);
        if !wants_turn && self.len() == 0 {
            return true;
        }
        let begun_at = clock::now();
        // Scripts that wait in the state machine go first.
        if wants_turn {
            self.wants_turn.store(false, Ordering::SeqCst);
            core.step(Event::Turn);
            // Most scripts are quick, and share one append.
            while clock::since(begun_at) < TURN_MAX && core.take_turn_request() {
                core.step(Event::Turn);
            }
        }
        // Take the whole queue, so that other threads can push while these batches are submitted.
        let mut taken = {
            let mut batches = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
            self.len.store(0, Ordering::Relaxed);
            std::mem::take(&mut *batches)
        };
        while let Some(queued) = taken.pop_front() {
            core.submit(queued);
            if clock::since(begun_at) >= TURN_MAX {
                break;
            }
        }
        if taken.is_empty() {
            return true;
        }
        // Time is up. Put the rest back, ahead of the batches that came meanwhile.
        let len = len_of(&taken);
        let mut newer = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
        taken.append(&mut newer);
        *newer = taken;
        self.len.fetch_add(len, Ordering::Relaxed);
        false
    }

    /// Wakes the helper thread if batches or scripts wait, and the inbox is not paused.
    pub(super) fn wake_helper(&self) {
        if self.has_more() {
            // A failure is harmless: the helper was woken already, or has ended.
            self.helper.try_send(()).unwrap_or_default();
            simulation::signal(Signal::InboxFilled);
        }
    }
}
