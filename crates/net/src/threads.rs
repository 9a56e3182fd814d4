//! Starts threads for connections, and keeps some in reserve for connections between servers.
//!
//! Many clients can use up all threads that the system allows. A client's connection is then refused, but a connection of another
//! server must still be served, because it carries acknowledgements and leases. So a few threads are started in advance:
//!
//! ```text
//!   start ──▶ the system has a thread: the work runs on it
//!     └─ none: the work is returned ─▶ run_on_reserved ──▶ a reserved thread is free: it does the work, and waits again
//!                                        └─ none: the work is returned
//! ```
//!
//! The reserve belongs to the process. [`refill`] replaces busy threads as soon as the system allows new ones.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;

use crate::config::STACK_LEN;

/// The number of reserved threads: one in each direction for a dozen other servers, and some for
/// connections of unknown origin.
pub(crate) const RESERVED_THREAD_COUNT: usize = 32;

/// The work of a thread. It is told whether it runs on a reserved thread.
pub(crate) type Work = Box<dyn FnOnce(ThreadKind) + Send>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ThreadKind {
    /// The thread was started for this work.
    Own,
    /// The thread is a reserved one, which other connections may need.
    Reserved,
}

static RESERVED_THREADS: ReservedThreads = ReservedThreads::new();

/// Starts a thread for `work`. Returns the work if no thread can be started.
pub(crate) fn start(name: &str, stack_len: usize, work: Work) -> Result<(), (io::Error, Work)> {
    let shared_work = Arc::new(Mutex::new(Some(work)));
    let thread_work = Arc::clone(&shared_work);
    let run = move || {
        if let Some(work) = take(&thread_work) {
            work(ThreadKind::Own);
        }
    };
    let builder = thread::Builder::new().name(name.into()).stack_size(stack_len);
    let Err(error) = builder.spawn(run) else { return Ok(()) };
    let Some(work) = take(&shared_work) else { unreachable!("no thread has taken it") };
    Err((error, work))
}

fn take(work: &Mutex<Option<Work>>) -> Option<Work> {
    work.lock().unwrap_or_else(PoisonError::into_inner).take()
}

/// Runs `work` on a reserved thread, or returns it if none is free.
pub(crate) fn run_on_reserved(work: Work) -> Result<(), Work> {
    RESERVED_THREADS.run(work)
}

/// Runs work on which other connections depend: on a new thread if possible, and otherwise on a
/// reserved one.
///
/// # Errors
/// The operating system's error, if neither kind of thread is available.
pub(crate) fn start_or_use_reserved(name: &str, stack_len: usize, work: Work) -> io::Result<()> {
    let Err((error, work)) = start(name, stack_len, work) else { return Ok(()) };
    run_on_reserved(work).or(Err(error))
}

/// Starts threads until [`RESERVED_THREAD_COUNT`] are waiting, as far as the system allows.
pub(crate) fn refill() {
    RESERVED_THREADS.refill(RESERVED_THREAD_COUNT);
}

#[derive(Debug)]
struct ReservedThreads {
    state: Mutex<State>,
    work_came: Condvar,
}

#[derive(Default)]
struct State {
    wanted_count: usize,
    /// The number of threads that are waiting for work, or are about to.
    idle_count: usize,
    /// The queued work items. There are never more of them than waiting threads.
    works: VecDeque<Work>,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").field("idle_count", &self.idle_count).finish_non_exhaustive()
    }
}

impl ReservedThreads {
    const fn new() -> Self {
        let state = State { wanted_count: 0, idle_count: 0, works: VecDeque::new() };
        Self { state: Mutex::new(state), work_came: Condvar::new() }
    }

    fn refill(&'static self, count: usize) {
        loop {
            {
                let mut state = self.lock();
                state.wanted_count = count;
                if state.idle_count >= count {
                    return;
                }
                state.idle_count += 1;
            }
            let builder = thread::Builder::new().name("reserved".into()).stack_size(STACK_LEN);
            if builder.spawn(|| self.wait()).is_err() {
                self.lock().idle_count -= 1;
                return;
            }
        }
    }

    fn run(&self, work: Work) -> Result<(), Work> {
        let mut state = self.lock();
        if state.idle_count <= state.works.len() {
            return Err(work);
        }
        state.works.push_back(work);
        self.work_came.notify_one();
        Ok(())
    }

    /// The loop of a reserved thread.
    fn wait(&self) {
        let mut state = self.lock();
        loop {
            let Some(work) = state.works.pop_front() else {
                state = self.work_came.wait(state).unwrap_or_else(PoisonError::into_inner);
                continue;
            };
            state.idle_count -= 1;
            drop(state);
            work(ThreadKind::Reserved);
            state = self.lock();
            if state.idle_count >= state.wanted_count {
                return;
            }
            state.idle_count += 1;
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Each change is one step that cannot panic, so the state is valid after a panic elsewhere.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    /// A stack size that no address space can hold, so that starting the thread fails.
    const TOO_LONG: usize = 1 << 50;

    #[test]
    fn work_that_gets_no_thread_is_returned_and_runs_on_a_reserved_thread() {
        static POOL: ReservedThreads = ReservedThreads::new();
        let (reports, hears) = channel();
        let work = |number: u32| -> Work {
            let reports = reports.clone();
            Box::new(move |kind| reports.send((number, kind)).unwrap())
        };
        start("test", STACK_LEN, work(1)).map_err(|(error, _)| error).unwrap();
        assert_eq!(hears.recv().unwrap(), (1, ThreadKind::Own));
        let Err((_, back)) = start("test", TOO_LONG, work(2)) else { unreachable!() };
        let Err(back) = POOL.run(back) else { unreachable!("none is set aside") };
        POOL.refill(1);
        assert!(POOL.run(back).is_ok());
        assert_eq!(hears.recv().unwrap(), (2, ThreadKind::Reserved));
    }

    #[test]
    fn a_reserved_thread_runs_one_job_at_a_time_and_then_waits_again() {
        static POOL: ReservedThreads = ReservedThreads::new();
        POOL.refill(1);
        for _ in 0..3 {
            let (go_on, waits) = channel::<()>();
            let busy: Work = Box::new(move |_| waits.recv().unwrap_or_default());
            let mut busy = Some(busy);
            // Retry, because the thread may still be busy with the previous round.
            while let Some(work) = busy.take() {
                busy = POOL.run(work).err();
                thread::yield_now();
            }
            assert!(POOL.run(Box::new(|_| ())).is_err(), "it is busy");
            drop(go_on);
        }
    }
}
