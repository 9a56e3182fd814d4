//! Collects the outcomes of operations that one connection waits for together. They finish on other
//! threads, and in any order. The host calls such a collection a *batch*; it is not a
//! [batch of requests](cluster::execution_paths::batch).
//!
//! Any thread may add outcomes: one that steps the state machine, or one that reads another
//! server's replies. The connection's thread waits for all of them, or leaves a callback for the
//! thread that adds the last one.

use std::fmt;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;

use client_memory::HeldValue;
use cluster::fence::Pass;
use cluster::{Refusal, Reply};

use crate::simulation::{self, Signal};

/// The outcome of an operation.
#[derive(Debug)]
pub enum OperationOutcome {
    /// The state machine's reply.
    Replied(Reply),
    /// A read failed, so the state machine has no reply.
    Failed(String),
    /// Nothing was executed, because the values have this many bytes and no memory is claimed for
    /// them.
    Large(usize),
    /// Another server's reply, exactly as it was received.
    Forwarded(Vec<u8>),
}

impl OperationOutcome {
    /// Returns the outcome of an operation that was not executed.
    pub(crate) fn refused(refusal: Refusal) -> Self {
        Self::Replied(Reply::Refused(refusal))
    }

    /// Returns the state machine's reply. Without one, the outcome is unknown.
    pub(crate) fn into_reply(self) -> Reply {
        if let Self::Replied(reply) = self { reply } else { Reply::Unknown }
    }

    /// Withdraws a reply that depends on records which may be lost. The reply becomes *unknown*, or
    /// a refusal if the operation wrote nothing.
    pub fn give_up(&mut self) {
        if let Self::Replied(reply) = self {
            *reply = std::mem::replace(reply, Reply::Unknown).given_up();
        }
    }
}

/// Parks this thread until it is [unparked](unpark), at most for `limit`.
pub(super) fn park(limit: Duration) {
    if simulation::with(|it| it.wait(Some(Signal::Unparked), limit)).is_none() {
        thread::park_timeout(limit);
    }
}

pub(super) fn unpark(thread: &Thread) {
    thread.unpark();
    simulation::signal(Signal::Unparked);
}

/// A callback that receives all outcomes. On a standalone server it also receives the position in
/// the server's writes that must be synced before a client learns of them.
type Then = Box<dyn FnOnce(Vec<OperationOutcome>, Option<u64>) + Send>;

/// The outcomes of some operations, by their positions.
#[derive(Default)]
pub struct Outcomes {
    state: Mutex<OutcomesState>,
    /// Whether one of the updates must run again. Later ones must not overtake it.
    is_halted: AtomicBool,
    /// The number of the connection whose order the operations keep.
    connection_number: u64,
}

#[derive(Default)]
struct OutcomesState {
    outcomes: Vec<Option<OperationOutcome>>,
    /// How many outcomes are still missing.
    left_count: usize,
    unsynced: Option<u64>,
    waiter: Option<Thread>,
    then: Option<Then>,
    /// The memory of large values. It stays counted until all outcomes have arrived.
    held: Vec<HeldValue>,
    /// The passes with which the fence has admitted another server's operations, kept until all
    /// outcomes have arrived.
    passes: Vec<Pass>,
}

impl fmt::Debug for Outcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Batch")
    }
}

impl Outcomes {
    /// Returns a batch for `count` outcomes of operations that belong to no connection.
    pub(crate) fn unordered(count: usize) -> Arc<Self> {
        let mut batch = Arc::default();
        Self::renew(&mut batch, count, u64::MAX);
        batch
    }

    /// Resets `batch` for `count` outcomes of one connection. Its memory is reused, unless another
    /// thread still holds it.
    pub fn renew(batch: &mut Arc<Self>, count: usize, connection_number: u64) {
        if Arc::get_mut(batch).is_none() {
            *batch = Arc::default();
        }
        let Some(batch) = Arc::get_mut(batch) else { unreachable!("nobody else has it") };
        *batch.is_halted.get_mut() = false;
        batch.connection_number = connection_number;
        let state = batch.state.get_mut().unwrap_or_else(PoisonError::into_inner);
        state.outcomes.clear();
        state.outcomes.shrink_to(count.max(crate::BATCH_COUNT_MAX));
        state.outcomes.resize_with(count, || None);
        state.left_count = count;
        state.unsynced = None;
        state.waiter = None;
        state.passes.clear();
    }

    /// Returns the number of the connection whose order the operations keep.
    pub(crate) fn connection_number(&self) -> u64 {
        self.connection_number
    }

    /// Notes that one of the updates must run again. Call this under the state machine's lock.
    pub(crate) fn halt(&self) {
        self.is_halted.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_halted(&self) -> bool {
        self.is_halted.load(Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, OutcomesState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the memory of a large value counted until all outcomes have arrived (R78).
    pub fn keep(&self, value: HeldValue) {
        self.lock().held.push(value);
    }

    /// Keeps the pass with which the fence has admitted another server's operations, until all
    /// outcomes have arrived (R179).
    pub fn keep_pass(&self, pass: Pass) {
        let mut state = self.lock();
        if state.left_count > 0 {
            state.passes.push(pass);
        }
    }

    /// Adds outcomes. Each position must get only one. No client may learn of them before
    /// `unsynced` is synced.
    pub fn add(
        &self,
        outcomes: impl IntoIterator<Item = (usize, OperationOutcome)>,
        unsynced: Option<u64>,
    ) {
        let mut state = self.lock();
        for (index, outcome) in outcomes {
            let Some(place) = state.outcomes.get_mut(index) else {
                unreachable!("it has a place for each")
            };
            *place = Some(outcome);
            state.left_count -= 1;
        }
        state.unsynced = state.unsynced.max(unsynced);
        Self::finish(state);
    }

    /// Wakes the waiting thread or calls the callback, if all outcomes have arrived.
    fn finish(mut state: MutexGuard<'_, OutcomesState>) {
        if state.left_count > 0 {
            return;
        }
        state.held.clear();
        state.passes.clear();
        if let Some(waiter) = state.waiter.take() {
            drop(state);
            unpark(&waiter);
        } else if let Some(then) = state.then.take() {
            let mut outcomes = Vec::with_capacity(state.outcomes.len());
            outcomes.extend(state.outcomes.drain(..).flatten());
            let unsynced = state.unsynced;
            drop(state);
            then(outcomes, unsynced);
        }
    }

    /// Waits for all outcomes, for `limit` at most. Returns whether they have all arrived. The
    /// thread may wake early, so `false` does not mean that `limit` has passed.
    pub fn wait(&self, limit: Duration) -> bool {
        let mut state = self.lock();
        if state.left_count > 0 && !limit.is_zero() {
            state.waiter = Some(thread::current());
            drop(state);
            park(limit);
            state = self.lock();
            state.waiter = None;
        }
        state.left_count == 0
    }

    /// Returns whether all outcomes have arrived. If not, the thread that adds the last one will
    /// unpark this thread.
    pub(super) fn poll(&self) -> bool {
        let mut state = self.lock();
        if state.left_count > 0 {
            state.waiter = Some(thread::current());
        }
        state.left_count == 0
    }

    /// Returns the position that must be synced before a client learns of the outcomes so far.
    #[must_use]
    pub fn unsynced(&self) -> Option<u64> {
        self.lock().unsynced
    }

    /// Calls `take` with each outcome that has arrived since the last call, in order and with its
    /// position.
    pub fn take(&self, mut take: impl FnMut(usize, OperationOutcome)) {
        let mut state = self.lock();
        for (index, place) in state.outcomes.iter_mut().enumerate() {
            if let Some(outcome) = place.take() {
                take(index, outcome);
            }
        }
    }

    /// Registers a callback for all outcomes and their [position](Self::unsynced). It is called at
    /// once if they are complete, and otherwise by the thread that adds the last one.
    pub fn then(&self, then: Then) {
        let mut state = self.lock();
        state.then = Some(then);
        Self::finish(state);
    }
}

/// Where the outcomes of some requests go.
#[derive(Debug)]
pub struct ReplyTo {
    /// The outcomes of their round.
    pub batch: Arc<Outcomes>,
    /// The requests' positions in `batch`.
    pub indexes: Range<usize>,
}

impl ReplyTo {
    pub(crate) fn new(batch: &Arc<Outcomes>, indexes: Range<usize>) -> Self {
        Self { batch: Arc::clone(batch), indexes }
    }

    /// Refuses requests that were not sent, so that another try is safe.
    pub(crate) fn refuse(self) {
        self.batch.add(
            self.indexes.map(|index| (index, OperationOutcome::refused(Refusal::Stopped))),
            None,
        );
    }

    /// Gives the outcome *unknown* to requests that were sent and will get no reply. They may have
    /// been executed.
    pub(crate) fn give_up(self) {
        self.batch.add(
            self.indexes.map(|index| (index, OperationOutcome::Replied(Reply::Unknown))),
            None,
        );
    }
}
