//! Lets the simulator run a whole standalone server, one thread at a time and in virtual time.
//!
//! A thread that has [entered](enter) an [`Environment`] takes the time from it and waits in it. In
//! all other threads these functions do nothing. Without the feature `mutants`, which only tests
//! use, the compiler removes them.
//!
//! A simulated thread must not block in any other way, nor wait here while it holds a lock.

use std::cell::OnceCell;
use std::time::Duration;

use bitcask::{Error, Write};
use cluster::Time;

thread_local! {
    static ENVIRONMENT: OnceCell<Box<dyn Environment>> = const { OnceCell::new() };
}

/// What threads wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// A batch has all its outcomes.
    BatchComplete,
    /// A group's leader has its turn, or a connection has its replies.
    GroupChanged,
    /// Batches wait in the inbox.
    InboxFilled,
    /// The helper thread must sync.
    SyncPassed,
    /// A sync has ended or failed.
    SyncEnded,
}

/// A place where a real thread may lose time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delay {
    /// Other threads may come between.
    Preemption,
    /// A sync is on its way to the disk.
    BeforeSync,
    /// It is on its way back, and does not cover what is written now.
    AfterSync,
    /// A request runs under the state machine's lock.
    RunUnderLock,
    /// A script that has proved long runs outside the lock.
    LongRun,
}

/// What stands in for the operating system, and watches the records.
pub trait Environment {
    /// Returns the time of all clocks.
    fn now(&self) -> Time;
    /// Starts a thread in this environment. It is unwound when the simulated process ends.
    fn spawn(&self, work: Box<dyn FnOnce() + Send>);
    /// Waits for a signal, for `limit` at most.
    fn wait(&self, signal: Option<Signal>, limit: Duration);
    /// Wakes all threads that wait for a signal.
    fn signal(&self, signal: Signal);
    /// Lets as much time pass as the seed says.
    fn delay(&self, delay: Delay);
    /// Returns whether a thread finds the state machine's lock taken.
    fn is_lock_contended(&self) -> bool;
    /// Notes a record or an atomic batch that is part of the next append.
    fn note_staged(&self, batch: &[Write<'_>]);
    /// Notes how that append has ended.
    fn note_append(&self, error: Option<&Error>);
    /// Notes the replies of the members that a group's run has kept.
    fn note_group_run(&self, replies: &mut dyn Iterator<Item = &[u8]>);
}

/// Makes this thread a simulated one.
///
/// # Panics
/// If it is one already.
pub fn enter(environment: Box<dyn Environment>) {
    assert!(ENVIRONMENT.with(|own| own.set(environment).is_ok()), "a thread has one environment");
}

/// Calls `call` if this thread is simulated.
#[inline]
pub(crate) fn with<T>(call: impl FnOnce(&dyn Environment) -> T) -> Option<T> {
    if !cfg!(feature = "mutants") {
        return None;
    }
    ENVIRONMENT.try_with(|own| own.get().map(|environment| call(&**environment))).ok()?
}

/// Returns whether this thread is simulated.
#[inline]
pub(crate) fn is_on() -> bool {
    with(|_| ()).is_some()
}

/// Lets a simulated thread lose time.
#[inline]
pub fn delay(delay: Delay) {
    with(|environment| environment.delay(delay));
}

/// Wakes the simulated threads that wait for a signal.
#[inline]
pub(crate) fn signal(signal: Signal) {
    with(|environment| environment.signal(signal));
}

/// Has a simulated thread wait until `is_done`, which it checks after each signal, or for `limit`.
/// Returns how long the thread must wait in real time: not at all then, and otherwise for `limit`.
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
