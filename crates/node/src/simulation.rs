//! Hooks that let the simulator run a server's code, one thread at a time and in virtual time. In a
//! cluster they cover the path of requests. For a standalone server they cover everything.
//!
//! A thread that has [entered](enter) an [`Environment`] gets its time from that environment, and
//! waits through it. In all other threads these functions do nothing. Without the feature
//! `mutants`, which only tests use, the compiler removes them.
//!
//! A simulated thread must not block in any other way, nor wait here while it holds a lock.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bitcask::{Error, Write};
use cluster::execution_paths::batch::{Batch, Group};
use cluster::router::Rest;
use cluster::{Records, SlotId, Time};

thread_local! {
    static ENVIRONMENT: RefCell<Option<Rc<dyn Environment>>> = const { RefCell::new(None) };
}

/// A function that runs a request on the given records, and returns its reply.
pub type RunOn<'r> = &'r dyn Fn(&mut dyn Records) -> Vec<u8>;

/// Tells the simulator which request a run belongs to.
#[derive(Clone, Copy, Debug)]
pub struct RunOf {
    /// The number that the simulator gave the request.
    pub number: u64,
    /// Whether the request runs in a batch.
    pub is_in_batch: bool,
}

/// An event that simulated threads can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// A parked thread has all its outcomes, its turn to lead a group, or its group's replies.
    Unparked,
    /// Batches wait in the inbox.
    InboxFilled,
    /// A sync has been handed to the helper thread.
    SyncPassed,
    /// A sync has ended or failed.
    SyncEnded,
}

/// A point at which a real thread may be delayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delay {
    /// The scheduler may run other threads here.
    Preemption,
    /// A sync has been called, and has not reached the disk yet.
    BeforeSync,
    /// The disk has synced, and the call has not returned yet. Records written now are not covered.
    AfterSync,
    /// A request runs under the state machine's lock.
    RunUnderLock,
    /// A script that has proved long runs outside the lock.
    LongRun,
}

/// How a group has ended.
#[derive(Debug)]
pub struct GroupEnd {
    /// When the group's leader began.
    pub begun_at: Time,
    /// Whether the group continued without some of its requests after a refusal.
    pub was_refused_before: bool,
    /// The slots that caused the refusal, if the group was refused.
    pub failed_slots: Vec<SlotId>,
    /// Each connection's number, and what happens to its requests that were not executed.
    pub rests: Vec<(u64, Rest)>,
}

impl GroupEnd {
    pub(crate) fn new<C>(begun_at: Time, batch: &Batch<'_, C>) -> Self {
        Self {
            begun_at,
            was_refused_before: batch.group().is_some_and(Group::was_refused_before),
            failed_slots: batch.transaction().failed_slots().to_vec(),
            rests: Vec::new(),
        }
    }
}

/// The simulator's replacement for the operating system. It also observes runs and appended
/// records. The methods with defaults are needed only to simulate a whole server.
pub trait Environment {
    /// Returns the time of the lease clock.
    fn now(&self) -> Time;
    /// Returns the time since 1970.
    fn time_of_day(&self) -> Duration;
    /// Returns the counter that holds the first microsecond which the command `TIME` has not
    /// returned yet.
    fn unused_us(&self) -> &AtomicU64;
    /// Wakes all threads that wait for a signal.
    fn signal(&self, signal: Signal);
    /// Lets virtual time pass. The seed decides how much.
    fn delay(&self, delay: Delay);
    /// Calls `run` for a request, and returns the reply that its client gets.
    fn watch_run(&self, request: RunOf, records: &mut dyn Records, run: RunOn<'_>) -> Vec<u8>;
    /// Notes the end of a batch's run. For a group, `group` holds the replies of the members that
    /// it has kept.
    fn note_batch_run(&self, group: Option<Vec<&[u8]>>);
    /// Notes how a group has ended.
    fn note_group_end(&self, _end: GroupEnd) {}
    /// Starts a thread in this environment. It is unwound when the simulated process ends.
    fn spawn(&self, _work: Box<dyn FnOnce() + Send>) {
        unreachable!("this environment has no threads")
    }
    /// Waits for a signal, for `limit` at most.
    fn wait(&self, _signal: Option<Signal>, _limit: Duration) {
        unreachable!("this environment has no threads")
    }
    /// Returns whether a thread finds the state machine's lock taken.
    fn is_lock_contended(&self) -> bool {
        false
    }
    /// Notes a record or an atomic batch that is part of the next append.
    fn note_staged(&self, _batch: &[Write<'_>]) {}
    /// Notes the result of the append that wrote the staged records.
    fn note_append(&self, _error: Option<&Error>) {}
}

/// A guard. The thread is simulated until the guard is dropped.
#[derive(Debug)]
pub struct Entered(());

impl Drop for Entered {
    fn drop(&mut self) {
        ENVIRONMENT.take();
    }
}

/// Makes this thread a simulated one.
///
/// # Panics
/// If the thread is simulated already.
#[must_use]
pub fn enter(environment: Rc<dyn Environment>) -> Entered {
    assert!(ENVIRONMENT.replace(Some(environment)).is_none(), "a thread has one environment");
    Entered(())
}

/// Calls `call` if this thread is simulated.
#[inline]
pub fn with<T>(call: impl FnOnce(&dyn Environment) -> T) -> Option<T> {
    if !cfg!(feature = "mutants") {
        return None;
    }
    let environment = ENVIRONMENT.try_with(|own| own.borrow().clone()).ok()??;
    Some(call(&*environment))
}

/// Calls `run`. The simulator watches what it reads and writes.
#[inline(always)]
pub fn watch_run(
    request: RunOf,
    records: &mut dyn Records,
    run: impl Fn(&mut dyn Records) -> Vec<u8>,
) -> Vec<u8> {
    match with(|environment| environment.watch_run(request, records, &run)) {
        Some(reply) => reply,
        None => run(records),
    }
}

/// Returns whether this thread is simulated.
#[inline]
pub(crate) fn is_on() -> bool {
    with(|_| ()).is_some()
}

/// Delays this thread if it is simulated.
#[inline]
pub fn delay(delay: Delay) {
    with(|environment| environment.delay(delay));
}

/// Wakes the simulated threads that wait for a signal.
#[inline]
pub(crate) fn signal(signal: Signal) {
    with(|environment| environment.signal(signal));
}

/// Makes a simulated thread wait until `is_done`, which it checks after each signal, or for
/// `limit`. Returns how long the caller must still wait in real time: zero if the thread is
/// simulated, and `limit` if it is not.
#[inline]
pub(crate) fn wait(signal: Signal, limit: Duration, is_done: impl Fn() -> bool) -> Duration {
    let waited = with(|environment| {
        let begun_at = environment.now();
        loop {
            let left = limit.saturating_sub(environment.now().since(begun_at));
            if left.is_zero() || is_done() {
                return;
            }
            environment.wait(Some(signal), left);
        }
    });
    if waited.is_some() { Duration::ZERO } else { limit }
}
