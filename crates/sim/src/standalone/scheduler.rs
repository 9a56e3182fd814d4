//! A deterministic scheduler: real threads take turns in virtual time.
//!
//! One thread runs until it waits. Then the clock jumps to the earliest wake-up time, and the
//! thread that is due runs. So the operating system decides nothing, and a seed repeats exactly.
//!
//! Coroutines would switch faster. But the production code waits deep inside its calls, where it
//! could reach a coroutine's handle only through `unsafe` code.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use node::simulation::Signal;

use crate::queue::Nanos;
use crate::run::describe_panic;

/// The clock, and the threads of one process at a time.
#[derive(Default)]
pub(super) struct Scheduler {
    state: Mutex<State>,
    ended: Condvar,
}

#[derive(Default)]
struct State {
    now: Nanos,
    threads: Vec<Thread>,
    /// The index of the thread whose turn it is.
    running: Option<usize>,
    /// How the process has ended, if it has.
    outcome: Option<Result<(), String>>,
}

struct Thread {
    handle: JoinHandle<()>,
    /// When the thread wakes. `Nanos::MAX` means never, unless its signal comes.
    wake_at: Nanos,
    awaited: Option<Signal>,
}

/// The panic payload that unwinds the threads of a process that has ended.
struct Killed;

impl Scheduler {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn now(&self) -> Nanos {
        self.state().now
    }

    /// Adds a thread, which runs when its turn comes. A panic in the thread ends the process.
    pub fn spawn(self: &Arc<Self>, work: impl FnOnce() + Send + 'static) {
        let mut state = self.state();
        let index = state.threads.len();
        let scheduler = Arc::clone(self);
        let handle = thread::spawn(move || {
            let ran = catch_unwind(AssertUnwindSafe(|| {
                scheduler.await_turn(index);
                work();
                scheduler.pause(Nanos::MAX);
            }));
            if let Err(cause) = ran
                && !cause.is::<Killed>()
            {
                scheduler.end(Err(describe_panic(&*cause)));
            }
        });
        let wake_at = state.now;
        state.threads.push(Thread { handle, wake_at, awaited: None });
    }

    /// Runs the threads until one [ends](Self::end) the process, and then unwinds them all.
    pub fn run(&self) -> Result<(), String> {
        self.pass_turn();
        let mut state = self.ended.wait_while(self.state(), |it| it.outcome.is_none()).unwrap();
        let threads = std::mem::take(&mut state.threads);
        state.running = None;
        drop(state);
        for Thread { handle, .. } in threads {
            handle.thread().unpark();
            handle.join().expect("its panics are caught");
        }
        self.state().outcome.take().unwrap()
    }

    /// Ends the process. No other thread gets a turn any more.
    pub fn end(&self, outcome: Result<(), String>) {
        self.state().outcome.get_or_insert(outcome);
        self.ended.notify_one();
    }

    /// Lets time pass in which no other thread runs.
    pub fn spend(&self, time: Nanos) {
        self.state().now += time;
    }

    /// Lets the other threads run for this time.
    pub fn pause(&self, time: Nanos) {
        self.wait(None, time);
    }

    /// Lets the other threads run until the signal comes, for `limit` at most.
    pub fn wait(&self, awaited: Option<Signal>, limit: Nanos) {
        let mut state = self.state_unless_killed();
        let index = state.running.expect("it is the caller's turn");
        // Each wait takes time, so that a thread that polls cannot stop the clock.
        state.threads[index].wake_at = state.now.saturating_add(limit.max(1));
        state.threads[index].awaited = awaited;
        drop(state);
        self.pass_turn();
        self.await_turn(index);
    }

    /// Wakes the threads that wait for a signal, each after its own `delay`.
    pub fn signal(&self, signal: Signal, mut delay: impl FnMut() -> Nanos) {
        let State { now, threads, .. } = &mut *self.state();
        for thread in threads.iter_mut().filter(|thread| thread.awaited == Some(signal)) {
            thread.wake_at = thread.wake_at.min(*now + delay());
        }
    }

    fn pass_turn(&self) {
        let mut state = self.state();
        let all = state.threads.iter().enumerate();
        let (wake_at, index) = all.map(|(index, thread)| (thread.wake_at, index)).min().unwrap();
        assert!(wake_at < Nanos::MAX, "all threads wait for ever");
        state.now = state.now.max(wake_at);
        state.running = Some(index);
        let next = state.threads[index].handle.thread().clone();
        drop(state);
        next.unpark();
    }

    fn await_turn(&self, index: usize) {
        while self.state_unless_killed().running != Some(index) {
            thread::park();
        }
    }

    fn state_unless_killed(&self) -> MutexGuard<'_, State> {
        let state = self.state();
        if state.outcome.is_some() {
            drop(state);
            resume_unwind(Box::new(Killed));
        }
        state
    }
}
