//! Simulates a whole standalone server in virtual time: the production [`node::Node`] with its
//! threads, on the production engine and a simulated disk.
//!
//! ```text
//! start ─▶ compare the store with the ledger ─▶ clients and a fault ─▶ kill or power cut ─▶ start …
//! ```
//!
//! | file | what it does |
//! |---|---|
//! | `scheduler` | lets one thread run at a time, and keeps the clock |
//! | `process` | starts the server, and stands in for its operating system |
//! | `clients` | the connections, which send the requests of `workloads/transactions` |
//! | `faults` | what goes wrong with the disk, and how a process ends |
//! | `ledger` | the records that were written, and what a restart must find of them |
//!
//! At the end of a run, the transaction checker compares all replies with the records that have
//! survived.
//!
//! **Owns** the server, its threads and its disk.
//!
//! **May call** `workloads/` for requests and their checks, `check/` for the committed records, and
//! `hosts/` for the engine's settings.

mod clients;
mod faults;
mod ledger;
mod process;
mod scheduler;
#[cfg(test)]
mod tests;

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bitcask::{CrashMode, SimWorld};
use fastrand::Rng;

use crate::plan::{Plan, Policy, Under};
use crate::report::{Report, Violation};
use crate::trace::Trace;
use crate::workloads::transactions::{Evidence, Transactions, Workload};
pub(crate) use clients::BURST_EVERY;
use faults::Faults;
use ledger::Ledger;
use process::Process;
use scheduler::Scheduler;

/// The number of successive processes that serve clients in one run.
const INCARNATION_COUNT: usize = 4;

/// The state that survives the crash of a process.
struct World {
    plan: Plan,
    disk: SimWorld,
    scheduler: Arc<Scheduler>,
    workload: Arc<Workload>,
    /// The first microsecond that `TIME` has not returned yet.
    unused_us: AtomicU64,
    state: Mutex<State>,
}

/// The state that threads change. No thread waits while it holds the lock.
struct State {
    rng: Rng,
    transactions: Transactions,
    ledger: Ledger,
    faults: Faults,
    trace: Trace,
    report: Report,
}

impl Plan {
    /// Returns the plan of a seed for a standalone server. A third of the plans have lists, and a
    /// fifth have no syncs.
    pub fn standalone(seed: u64) -> Self {
        Self {
            is_standalone: true,
            slots: node::standalone::welcome().slot_count,
            storage: Under::Engine,
            policy: if seed.is_multiple_of(5) { Policy::Never } else { Policy::Always },
            has_lists: seed.is_multiple_of(3),
            has_close_deadlines: seed % 12 == 11,
            ..Self::with_transactions(seed)
        }
    }
}

/// Runs a plan.
pub(crate) fn run(plan: &Plan) -> Report {
    let world = World::new(plan);
    let outcome = world.live();
    let now = world.scheduler.now();
    let state = world.state();
    Report {
        violation: outcome.err().map(|what| Violation { at: now, what }),
        trace: state.trace.lines().map(str::to_owned).collect(),
        lived: now,
        ..state.report.clone()
    }
}

impl World {
    fn new(plan: &Plan) -> Arc<Self> {
        let mut rng = plan.rng(60);
        let transactions = Transactions::new(plan);
        Arc::new(Self {
            plan: plan.clone(),
            disk: SimWorld::new(rng.u64(..)),
            scheduler: Arc::default(),
            workload: Arc::clone(&transactions.workload),
            unused_us: AtomicU64::new(0),
            state: Mutex::new(State {
                rng,
                transactions,
                ledger: Ledger::new(plan.slots),
                faults: Faults::default(),
                trace: Trace::new(plan.is_traced),
                report: Report { seed: plan.seed, ..Report::default() },
            }),
        })
    }

    fn live(self: &Arc<Self>) -> Result<(), String> {
        for _ in 0..INCARNATION_COUNT {
            Process::run(self, Process::serve)?;
        }
        self.conclude()
    }

    /// Lets a last process resolve the open votes, and checks what is then stored.
    fn conclude(self: &Arc<Self>) -> Result<(), String> {
        Process::run(self, |process| {
            process.start()?;
            process.world.disk.crash(CrashMode::Kept);
            process.world.disk.heal();
            Ok(())
        })?;
        Process::run(self, |process| {
            process.open_store()?;
            process.world.check_history()
        })
    }

    fn check_history(&self) -> Result<(), String> {
        let state = self.state();
        let evidence = Evidence {
            transactions: &state.transactions,
            truth: state.ledger.survivors(),
            has_lists: self.plan.has_lists,
            now: self.scheduler.now(),
        };
        evidence.check()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a new random generator, forked from the run's.
    fn rng(&self) -> Rng {
        self.state().rng.fork()
    }

    /// Adds a line to the trace, if there is one.
    fn tell(&self, line: impl FnOnce() -> String) {
        if self.plan.is_traced {
            self.state().trace.line(self.scheduler.now(), format_args!("{}", line()));
        }
    }
}
