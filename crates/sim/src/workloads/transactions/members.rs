//! The workload's requests as members of groups, in a cluster and at a standalone server.

use std::sync::atomic::Ordering;

use cluster::coordinator::Settings;
use cluster::group_commit::{Limits, Member};
use cluster::{Compute as _, Records};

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
pub fn limits_of(request: usize, has_lists: bool) -> Limits {
    let scale = if has_lists { 10 } else { 1 };
    match request % 6 {
        0 => Limits { access_count: 3 * scale, ..Limits::default() },
        1 => Limits { member_len: 20 * scale * scale, ..Limits::default() },
        2 => Limits { group_len: 20 * scale * scale, ..Limits::default() },
        _ => Limits::default(),
    }
}

impl Joined {
    pub fn boxed(program: Program) -> Box<dyn Member> {
        Box::new(Self { program: Program { is_apart: true, ..program }, shown_time: 0 })
    }
}

impl Member for Joined {
    fn byte_len(&self) -> usize {
        self.program.byte_len()
    }

    fn is_abandoned(&self) -> bool {
        is_abandoned(self.program.request.0)
    }

    fn fix_time(&mut self, now_us: u64) {
        self.program.now_ms = now_us / 1000;
        self.program.has_fixed_time = true;
        self.shown_time = self.program.workload.shown_time.fetch_add(1, Ordering::Relaxed);
    }

    fn run(&self, records: &mut dyn Records) -> Vec<u8> {
        let workload = &self.program.workload;
        let (slot, key) = &workload.keys[self.program.request.1.keys[0]];
        let reply = self.program.run(*slot, key, records);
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
