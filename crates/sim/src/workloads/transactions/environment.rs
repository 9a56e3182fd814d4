//! The clocks and the watcher of the shipped code in a simulated cluster.
//!
//! A run at a primary is part of a step of the world, and takes no time. A connection's thread may
//! *spend* time: its own clocks go on, and it pauses for as long before it next meets the world.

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

/// How long a long run takes at most. A few of them pass the time limit of a group.
const LONG_RUN_MAX: Nanos = 300 * MS;

/// The engine goes by the real clock, so with it the servers live in 2100 and no kept reply expires.
const ENGINE_EPOCH: Nanos = 4_102_444_800 * SECOND;

/// What the thread of one connection knows of the time, and has noted of its batch.
#[derive(Debug, Default)]
pub struct ThreadNotes {
    /// Its server's clock when its turn began, and the time that it has spent since.
    pub lease_now: Cell<Time>,
    pub spent: Cell<Nanos>,
    /// The present run of its batch, and the last one until another begins.
    pub running: RefCell<BatchRun>,
    pub last_run: RefCell<Option<Rc<BatchRun>>>,
    /// The end of the group that it has led, until the world has checked that.
    pub group_end: RefCell<Option<GroupEnd>>,
}

/// A run of a batch.
#[derive(Debug, Default)]
pub struct BatchRun {
    /// The runs of its requests in the log.
    pub numbers: Vec<usize>,
    /// The keys that it has guessed, until they are validated (R60).
    pub guessed: RefCell<BTreeSet<Bytes>>,
    pub is_group: bool,
}

/// The environment of all servers.
#[derive(Debug)]
pub struct ClusterEnvironment {
    pub now: Cell<Nanos>,
    /// The thread whose turn it is.
    pub thread: RefCell<Option<Rc<ThreadNotes>>>,
    /// Whether a parked thread has something new.
    pub has_unparked: Cell<bool>,
    /// How many members the groups of several have run.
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
        // A server's clock may be 1 % slow, and must not fall back after the pause.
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
