//! The workload's requests as members of groups, in a cluster and at a standalone server.

use std::sync::atomic::Ordering;

use cluster::Records;
use cluster::coordinator::Settings;
use cluster::execution::batch::{BatchMember, BatchTime};
use cluster::execution::{Allowance, Budget};

use super::workload::{Program, Request, Workload, run_in};
use crate::plan::Plan;
use crate::queue::{MS, SECOND};

/// Every so many requests, one is the try of a blocked client that goes while it waits.
const ABANDONED_EVERY: usize = 31;

/// A request in a group.
#[derive(Debug)]
pub struct Joined {
    program: Program,
    /// Stands for what `TIME` shows.
    shown_time: usize,
}

impl Plan {
    /// Returns the plan of a seed with crowds. It is short, and its requests and faults are dense.
    /// A third has lists.
    pub fn with_crowds(seed: u64) -> Self {
        let plan = Self::with_transactions(seed);
        let slots = plan.slots.min(8);
        Self {
            has_crowds: true,
            has_lists: seed.is_multiple_of(3),
            clients: 1,
            slots,
            settings: Settings { slot_count: slots, ..plan.settings },
            faulty_for: 2 * SECOND,
            fault_every: plan.fault_every.min(600 * MS),
            ..plan
        }
    }
}

impl Request {
    /// Returns whether it may join a group. One with its own id stands for the line protocol.
    pub fn may_join(&self) -> bool {
        self.own_id.is_none() || cluster::is_planted("a request with an id of its own in a group")
    }
}

/// Returns whether the request of this number must not run in a group, since its client has gone.
pub fn is_abandoned(request: usize) -> bool {
    request.is_multiple_of(ABANDONED_EVERY)
}

/// Returns the thresholds of a group that this request leads. In half of them members often leave.
pub fn budget_of(request: usize, has_lists: bool) -> Budget {
    let scale = if has_lists { 10 } else { 1 };
    let len = 20 * scale * scale;
    let shared = Budget::USUAL.shared;
    match request % 6 {
        0 => Budget { shared: Allowance { record_count: 3 * scale, ..shared }, ..Budget::USUAL },
        1 => Budget {
            shared: Allowance { records_len: len, memory_len: len, ..shared },
            ..Budget::USUAL
        },
        2 => Budget { batch_len: len, ..Budget::USUAL },
        _ => Budget::USUAL,
    }
}

impl Joined {
    pub fn boxed(program: Program) -> Box<dyn BatchMember + Send> {
        Box::new(Self { program: Program { is_apart: true, ..program }, shown_time: 0 })
    }
}

/// The request of a batch of one.
impl BatchMember for Program {
    fn byte_len(&self) -> usize {
        cluster::Compute::byte_len(self)
    }

    fn is_abandoned(&self) -> bool {
        false
    }

    fn fix_time(&mut self, time: BatchTime) {
        self.now_ms = time.now_us / 1000;
        self.has_fixed_time = true;
    }

    fn run(&self, records: &mut dyn Records) -> Vec<u8> {
        let (slot, key) = &self.workload.keys[self.request.1.keys[0]];
        cluster::Compute::run(self, *slot, key, records)
    }
}

impl BatchMember for Joined {
    fn byte_len(&self) -> usize {
        self.program.byte_len()
    }

    fn is_abandoned(&self) -> bool {
        is_abandoned(self.program.request.0)
    }

    fn fix_time(&mut self, time: BatchTime) {
        self.program.fix_time(time);
        self.shown_time = self.program.workload.shown_time.fetch_add(1, Ordering::Relaxed);
    }

    fn run(&self, records: &mut dyn Records) -> Vec<u8> {
        let workload = &self.program.workload;
        let reply = self.program.run(records);
        if !reply.is_empty() {
            workload.runs.lock().unwrap()[run_in(&reply)].shown_time = self.shown_time;
        }
        reply
    }
}

impl Workload {
    /// Notes that the runs with these replies belong together, and returns their numbers. If the
    /// group's run has failed half way, the last replies are missing or those of an earlier one.
    pub fn log_group(&self, replies: &mut dyn Iterator<Item = &[u8]>) -> Vec<usize> {
        let mut runs = self.runs.lock().unwrap();
        let logged = replies.filter(|reply| !reply.is_empty()).map(run_in);
        let numbers: Vec<_> = logged.filter(|number| runs[*number].group.is_empty()).collect();
        for number in &numbers {
            runs[*number].group.clone_from(&numbers);
        }
        numbers
    }
}
