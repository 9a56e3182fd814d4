//! Supplies the production code in a simulated cluster with clocks, and with the hooks that log its
//! runs.
//!
//! A run at a primary is part of one step of the simulated world, and takes no time. A connection's
//! thread may *spend* time: its own clocks advance at once, and it pauses for that long before it
//! next interacts with the world.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use cluster::{Bytes, Records, Time};
use fastrand::Rng;
use node::simulation::{Delay, Environment, GroupEnd, RunOf, RunOn, Signal};

use super::workload::Workload;
use crate::plan::{Plan, Under};
use crate::queue::{MS, Nanos, SECOND};

/// The longest duration of a long run. A few such runs together exceed the time limit of a group.
const LONG_RUN_MAX: Nanos = 300 * MS;

/// The start of simulated time on the real engine. The engine uses the real clock, so the servers
/// run in the year 2100, and no kept reply expires.
const ENGINE_EPOCH: Nanos = 4_102_444_800 * SECOND;

/// The state of one connection's thread: its view of the time, and its notes on its current batch.
#[derive(Debug, Default)]
pub struct ThreadNotes {
    /// `lease_now` is the server's clock when the thread's turn began. `spent` is the time that the
    /// thread has spent since.
    pub lease_now: Cell<Time>,
    pub spent: Cell<Nanos>,
    /// `running` is the batch's run in progress. `last_run` is the previous run, kept until another
    /// begins.
    pub running: RefCell<BatchRun>,
    pub last_run: RefCell<Option<Rc<BatchRun>>>,
    /// How the last group that this thread led has ended, kept until the world has checked it.
    pub group_end: RefCell<Option<GroupEnd>>,
}

/// A run of a batch.
#[derive(Debug, Default)]
pub struct BatchRun {
    /// The numbers, in the workload's log, of the runs of the batch's requests.
    pub numbers: Vec<usize>,
    /// The keys that the run has read optimistically and that are not validated yet (R60).
    pub guessed: RefCell<BTreeSet<Bytes>>,
    pub is_group: bool,
}

/// The environment of all servers.
#[derive(Debug)]
pub struct ClusterEnvironment {
    pub now: Cell<Nanos>,
    /// The thread whose turn it is.
    pub thread: RefCell<Option<Rc<ThreadNotes>>>,
    /// Whether a parked thread has been signalled since the last wake-up.
    pub has_unparked: Cell<bool>,
    /// How many requests have run in groups of two or more.
    pub member_count: Cell<u64>,
    workload: Arc<Workload>,
    epoch: Nanos,
    has_crowds: bool,
    unused_us: AtomicU64,
    rng: RefCell<Rng>,
}

impl ClusterEnvironment {
    pub fn new(plan: &Plan, workload: &Arc<Workload>) -> Self {
        Self {
            now: Cell::new(0),
            thread: RefCell::default(),
            has_unparked: Cell::new(false),
            member_count: Cell::new(0),
            workload: Arc::clone(workload),
            epoch: if plan.storage == Under::Engine { ENGINE_EPOCH } else { 0 },
            has_crowds: plan.has_crowds,
            unused_us: AtomicU64::new(0),
            rng: RefCell::new(plan.rng(23)),
        }
    }

    fn with_thread<T>(&self, work: impl FnOnce(&ThreadNotes) -> T) -> Option<T> {
        self.thread.borrow().as_deref().map(work)
    }
}

impl Environment for ClusterEnvironment {
    fn now(&self) -> Time {
        // Count only 98 % of the time spent: a server's clock may be 1 % slow, and must not step
        // back after the thread's pause.
        let own = self.with_thread(|it| Time(it.lease_now.get().0 + it.spent.get() * 98 / 100));
        own.unwrap_or(Time(self.now.get()))
    }

    fn time_of_day(&self) -> Duration {
        let spent = self.with_thread(|thread| thread.spent.get()).unwrap_or(0);
        Duration::from_nanos(self.epoch + self.now.get() + spent)
    }

    fn unused_us(&self) -> &AtomicU64 {
        &self.unused_us
    }

    fn signal(&self, _: Signal) {
        self.has_unparked.set(true);
    }

    fn delay(&self, delay: Delay) {
        self.with_thread(|thread| {
            let mut rng = self.rng.borrow_mut();
            let is_long = delay == Delay::LongRun || self.has_crowds && rng.u8(..64) == 0;
            let time = rng.u64(..if is_long { LONG_RUN_MAX } else { MS / 10 });
            thread.spent.set(thread.spent.get() + time);
        });
    }

    fn watch_run(&self, request: RunOf, records: &mut dyn Records, run: RunOn<'_>) -> Vec<u8> {
        self.with_thread(|thread| thread.last_run.take());
        let (number, reply) = self.workload.watch(request, records, run);
        self.with_thread(|thread| thread.running.borrow_mut().numbers.push(number));
        reply
    }

    fn note_batch_run(&self, group: Option<Vec<&[u8]>>) {
        let is_group = group.is_some();
        if let Some(count @ 2..) = group.map(|replies| self.workload.log_group(replies)) {
            self.member_count.set(self.member_count.get() + count as u64);
        }
        self.with_thread(|thread| {
            thread.last_run.replace(Some(Rc::new(BatchRun { is_group, ..thread.running.take() })))
        });
    }

    fn note_group_end(&self, end: GroupEnd) {
        self.with_thread(|thread| {
            thread.last_run.take();
            thread.group_end.replace(Some(end));
        });
    }
}
