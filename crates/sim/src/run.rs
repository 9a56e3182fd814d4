//! Executes one run: the event loop, the checks after the faults have ended, and the report.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use cluster::{Epoch, SlotId};

use crate::hosts::node::State;
use crate::plan::{Plan, Policy};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::report::Report;
use crate::workloads::client::{Client, slot_of};
use crate::workloads::queues;
use crate::world::{READER_COUNT, World};

/// The maximum number of events in a run. A run with more is in an endless loop.
const EVENT_COUNT_MAX: u64 = 50_000_000;

/// How long after the faults a slot without a primary may still get one. After that, the slot may
/// be *excused*: exempted from the checks, because its data was lost as the plan allows.
const EXCUSE_AFTER: Nanos = 20 * SECOND;

/// The minimum time allowed for the final read of all keys. Some of those reads are slow on
/// purpose.
const READING_TIME_MIN: Nanos = 20 * SECOND;

/// Runs a plan.
pub fn run(plan: &Plan) -> Report {
    if plan.is_standalone {
        return crate::standalone::run(plan);
    }
    let mut world = World::new(plan);
    world.live();
    world.report()
}

/// Runs a plan. If the run fails, repeats it to get the last lines of its trace.
pub fn run_and_trace_failure(plan: &Plan) -> Report {
    let report = run(plan);
    if report.violation.is_none() || plan.is_traced {
        return report;
    }
    if plan.is_standalone {
        let trace = run(&Plan { is_traced: true, ..plan.clone() }).trace;
        return Report { trace, ..report };
    }
    let mut world = World::new(plan);
    world.trace.is_on = true;
    world.live();
    world.report()
}

/// Returns a panic as the text of a violation.
pub(crate) fn describe_panic(cause: &dyn Any) -> String {
    let text = cause.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| cause.downcast_ref::<&str>().copied());
    format!("a panic: {}", text.unwrap_or_default())
}

impl World {
    /// Executes events up to the first one at or after `until`.
    pub fn run_events_until(&mut self, until: Nanos) {
        while let Some((at, what)) = self.queue.pop() {
            self.now = at;
            self.happen(what);
            if at >= until {
                return;
            }
        }
    }

    /// Executes events until the end or the first violation. A panic in a state machine is a
    /// violation.
    pub fn live(&mut self) {
        let lived = catch_unwind(AssertUnwindSafe(|| {
            self.begin();
            self.run_events();
            self.conclude();
        }));
        if let Err(cause) = lived {
            self.fail(describe_panic(&*cause));
        }
    }

    fn run_events(&mut self) {
        let mut count = 0;
        let mut checked_at_step = 0;
        while !self.is_done && self.violation.is_none() {
            let Some((at, what)) = self.queue.pop() else { break };
            self.now = at;
            self.happen(what);
            self.watch_damaged_ledger();
            count += 1;
            assert!(count < EVENT_COUNT_MAX, "the world goes round in circles");
            let every = self.plan.check_every_steps;
            if every > 0
                && let Some(slot) = self.partitioned_slot()
            {
                self.look_at(slot);
            } else if every > 0 && self.steps >= checked_at_step + every {
                checked_at_step = self.steps;
                let index = (self.steps / every) % u64::from(self.plan.slots);
                self.look_at(SlotId::new(index as u16).unwrap());
            }
        }
    }

    /// Stops the clients from starting new operations, and begins to check periodically whether the
    /// run can end.
    pub fn stop_clients(&mut self) {
        self.clients.iter_mut().for_each(Client::stop);
        self.queue.push(self.now + 50 * MS, What::CheckDone);
    }

    /// Checks whether the cluster has fully recovered, and if so starts the final reads or ends the
    /// run.
    pub fn look(&mut self) {
        if self.now > self.healed_at + EXCUSE_AFTER {
            self.excuse();
        }
        // Allow more time if a slot is excused. Such a slot can no longer be copied, but attempts
        // to copy it occupy a learner's place now and then, which delays the other slots.
        let is_any_excused = self.truth.iter().any(|truth| truth.is_excused);
        let late = if is_any_excused { self.plan.heal_max } else { 0 };
        let missing_event = || if self.is_reading { self.missing_event() } else { None };
        let missing = self.unfinished().or_else(|| self.closed_database()).or_else(missing_event);
        match missing.or_else(|| self.missing_restore_point()) {
            None if self.is_reading => self.is_done = true,
            None if self.are_transactions_settled() => self.read_all(),
            None => {}
            Some(text) if self.now > self.deadline + late => {
                self.fail(format!("no progress in time: {text}"));
            }
            Some(_) => {}
        }
        self.queue.push(self.now + 50 * MS, What::CheckDone);
    }

    /// Excuses the slots whose last complete copy was lost in a way that the plan allows.
    fn excuse(&mut self) {
        let is_lost = |id| {
            let host = self.servers.iter().find(|host| host.id == id);
            host.is_some_and(|host| host.state == State::Lost)
        };
        for (id, slot) in self.ecs.map.slots() {
            let may_forget = self.plan.policy != Policy::Always;
            let is_gone = match slot.primary {
                None => {
                    slot.epoch > Epoch(0) && (may_forget || slot.former.iter().any(|f| is_lost(*f)))
                }
                Some(_) => slot.members().all(is_lost),
            };
            let is_excused = is_gone || self.is_beyond_repair(id);
            self.truth[usize::from(id.index())].is_excused |= is_excused;
        }
    }

    /// Starts fresh clients that read every key once more.
    fn read_all(&mut self) {
        self.is_reading = true;
        // Extend the deadline to leave time for the reads, because a cluster that recovers just in
        // time has kept its promise.
        self.deadline = self.deadline.max(self.now + READING_TIME_MIN);
        self.retract_lost_replies();
        let mut keys = self.history.keys();
        let is_excused = |key: &[u8]| {
            let slot = slot_of(key, self.plan.slots);
            self.truth[usize::from(slot.index())].is_excused
        };
        keys.retain(|key| !is_excused(key));
        let count = self.clients.len();
        let chunk = keys.len().div_ceil(READER_COUNT).max(1);
        for (index, keys) in keys.chunks(chunk).enumerate() {
            let id = (count + index) as u32;
            let keys = keys.to_vec();
            let reader = Client::reader(id, self.plan.seed, &self.mix, self.plan.slots, keys);
            self.clients.push(reader);
            self.queue.push(self.now, What::Wake { client: count + index });
        }
    }

    fn conclude(&mut self) {
        if self.violation.is_some() || self.plan.faulty_for == 0 || self.tally.revived > 0 {
            return;
        }
        self.check_end();
        self.check_forks();
        self.check_losses();
        self.check_pipelines();
        self.check_transactions();
        self.check_subscriptions();
        let has_queues = self.plan.has_lists && self.plan.drill.is_none() && !self.plan.has_crowds;
        // Skip the queues workload if a database is relaxed. The workload has its own model of the
        // store, which does not support that.
        let has_queues = has_queues && !self.plan.has_relaxed;
        if self.violation.is_none() && self.plan.has_transactions && has_queues {
            let pins = self.plan.settings.pinned != record_names::Pinned::NONE;
            let run = if pins { queues::run_with_change_of_placement } else { queues::run };
            run(self.plan.seed).err().into_iter().for_each(|text| self.fail(text));
        }
        if self.forks.is_any_forked() {
            let is_forked = |key: &[u8]| self.forks.is_forked(slot_of(key, self.plan.slots));
            self.history.forget_keys(is_forked);
        }
        let checked = || match self.plan.has_clearings {
            true => crate::check::check_registers(&self.history),
            false => crate::check::check(&self.history).map(drop),
        };
        if self.violation.is_none()
            && let Err(text) = checked()
        {
            self.fail(text);
        }
    }

    /// Returns the run's report.
    pub fn report(self) -> Report {
        let faulty = |call: u64| self.healed_at == 0 || call < self.healed_at;
        let mut during = (0, 0);
        for operation in self.history.operations() {
            if faulty(operation.call) {
                during.0 += 1;
                let is_done = operation.ret.is_some_and(faulty)
                    && operation.status != crate::check::history::Status::Info;
                during.1 += u64::from(is_done);
            }
        }
        let counts = self.history.counts();
        let mut history = Vec::new();
        if self.plan.is_traced {
            self.history.write(&mut history).expect("a Vec takes all");
        }
        Report {
            violation: self.violation,
            faults: self.faults.told,
            trace: self.trace.lines().map(str::to_owned).collect(),
            history: String::from_utf8(history).unwrap_or_default(),
            lived: self.now,
            healed_in: self.now.saturating_sub(self.healed_at),
            steps: self.steps,
            changes: self.changes,
            excused: self.truth.iter().filter(|truth| truth.is_excused).count() as u64,
            during,
            info: (counts.info + counts.open) as u64,
            ..self.tally
        }
    }
}
