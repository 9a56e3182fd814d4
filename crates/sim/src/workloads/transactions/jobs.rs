//! The workload's requests as a front end gives them to a shipped [`Node`].

use std::ops::Range;
use std::sync::Arc;

use cluster::execution::{Budget, Way, batch};
use cluster::router::{self, Grouping, Route};
use cluster::{Compute, Lsn, Records, Reply, SlotId, Update, txn};
use node::front_end::{BatchRequest, LocalRequest, RoutedRequest, ScriptSettings};
use node::simulation::{self, Delay};
use node::{Attempt, KeyRead, Node, Outcome, Task, wall_clock};

use super::Transactions;
use super::members::{self, Joined};
use super::workload::{Kind, Program, Request, Run};
use crate::plan::Plan;
use crate::queue::Nanos;

/// Begins the reply of a read by a permit. The lsn and the value follow, if there is one.
const READ_MARK: &[u8] = b"=";

/// A request on its way.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    /// Its place among all that were sent, and the places of its pipeline.
    id: usize,
    pipeline: Range<usize>,
    command: Route,
    program: Program,
    budget: Budget,
    /// The value, if it is a put.
    value: Option<Vec<u8>>,
    may_join: bool,
}

impl Transactions {
    /// Draws a pipeline for the connection at `index`.
    pub(crate) fn draw_jobs(&mut self, index: usize, now: Nanos, plan: &Plan) -> Vec<Job> {
        let pipeline = self.draw_pipeline(index, now, plan);
        let mut jobs = Vec::new();
        for id in pipeline.clone() {
            let number = self.sent[id].request;
            let request = &self.requests[number];
            // A standalone server runs Redis's scripts under its lock, whatever their slots. Only
            // `txn` and `snapshot` go to a coordinator at once.
            let is_txn = request.list.is_none() && request.is_script() && self.rng.u8(..3) == 0;
            let is_batch = is_txn || request.is_apart || request.own_id.is_some();
            let mut value = None;
            if request.kind == Kind::Put {
                let run = Run { request: number, puts: request.keys.clone(), ..Run::default() };
                value = Some(self.workload.log(run));
            }
            let way = if is_batch { Way::Batch } else { Way::ShortWrite };
            let command = Route { way, ..self.workload.command(request) };
            let mut program = self.program(number, now, false);
            // In a quarter of the seeds many scripts are long, so that they meet each other's locks.
            if plan.seed % 4 == 1 && request.is_script() {
                program.request.1.is_slow = self.rng.u8(..3) == 0;
            }
            let may_join = plan.has_crowds && request.may_join();
            let mut budget = self.budget_of(number);
            // In half of the seeds many transactions count as large, and are voted on (R69).
            if plan.seed % 2 == 1 && number % 3 < 2 {
                budget.commit_count = 1;
            }
            jobs.push(Job {
                id,
                pipeline: pipeline.clone(),
                command,
                program,
                budget,
                value,
                may_join,
            });
        }
        jobs
    }

    /// Notes the reply that a client has. `newest` is the lsn of the job's first key by then.
    pub(crate) fn end_job(&mut self, job: &Job, now: Nanos, reply: Reply, newest: Lsn) {
        self.sent[job.id].newest = newest;
        self.sent[job.id].reply = Some((now, reply));
    }

    /// Notes the run of a group, and returns how many members it has.
    pub(crate) fn note_group_run(&self, replies: &mut dyn Iterator<Item = &[u8]>) -> usize {
        self.workload.log_group(replies).len()
    }

    /// Notes that a client may send the job's whole pipeline again (R31).
    pub(crate) fn allow_repeat(&mut self, job: &Job) {
        for sent in &mut self.sent[job.pipeline.clone()] {
            sent.may_repeat = true;
        }
    }
}

impl Job {
    /// Returns the number of its request.
    pub fn number(&self) -> usize {
        self.program.request.0
    }

    /// Returns whether a group refuses it, because its client counts as gone.
    pub fn is_abandoned(&self) -> bool {
        self.may_join && members::is_abandoned(self.number())
    }

    pub fn request(&self) -> &Request {
        &self.program.request.1
    }
}

/// Turns the reply of a read by a permit into the state machine's reply to a get.
fn decode_read(reply: Reply) -> Reply {
    let Reply::Updated { reply: bytes, .. } = &reply else { return reply };
    let Some(found) = bytes.strip_prefix(READ_MARK) else { return reply };
    let found = found.split_first_chunk();
    Reply::Value(found.map(|(lsn, value)| (value.into(), Lsn(u64::from_le_bytes(*lsn)))))
}

impl LocalRequest for Job {
    fn route(&self) -> Route {
        self.command
    }

    fn key(&self) -> &[u8] {
        &self.program.workload.keys[self.request().keys[0]].1
    }

    fn plan(&self) -> txn::Plan {
        self.program.workload.plan(self.request(), None)
    }

    fn visit_read_keys(&self, visit: &mut dyn FnMut(&[u8])) {
        for key in &self.request().keys {
            visit(&self.program.workload.keys[*key].1);
        }
    }

    fn task(&self, attempt: Attempt) -> Task<'_> {
        let Attempt { request, is_retry, .. } = attempt;
        let Some(value) = &self.value else {
            return Task::Run { key: self.key(), program: self, request, is_retry };
        };
        match attempt.put(self.key(), value, self.request().expires_at_ms) {
            // Every other put is one of the line protocol, which says whether it has replaced a value.
            Task::Put(write) if self.id.is_multiple_of(2) => Task::Write(write),
            task => task,
        }
    }

    fn read(&self, node: &Node) -> Option<Vec<u8>> {
        let begun_at = node.begin_reads(std::iter::empty());
        let read = KeyRead { slot: self.command.slot, key: self.key(), begun_at };
        let mut reply = READ_MARK.to_vec();
        let is_answered = node.read_by_permit(read, &mut Vec::new(), usize::MAX, |found| {
            if let Some(found) = found {
                reply.extend(found.lsn.0.to_le_bytes());
                reply.extend(found.value);
            }
        });
        is_answered.then_some(reply)
    }

    fn with_read<T>(&self, run: impl FnOnce(&dyn Compute) -> T) -> Option<T> {
        let program = Program { now_ms: wall_clock::now_ms(), ..self.program.clone() };
        Some(wall_clock::as_of(program.now_ms, || run(&program)))
    }
}

impl RoutedRequest for Job {
    fn write_forwarded(&self, _: Attempt, _: &mut Vec<u8>) {
        unreachable!("there is no other server")
    }

    fn understand(&self, outcome: Outcome) -> router::Outcome {
        match outcome {
            Outcome::Replied(reply) => router::Outcome::Replied(decode_read(reply)),
            Outcome::Large(len) => router::Outcome::Large(len),
            Outcome::Failed(_) | Outcome::Forwarded(_) => router::Outcome::Replied(Reply::Unknown),
        }
    }

    fn set_time(&mut self, _: u64) {}
}

impl BatchRequest for Job {
    fn batch_budget(&self) -> Budget {
        self.budget
    }

    fn fix_time(&mut self, time: batch::BatchTime) {
        self.program.now_ms = time.now_us / 1000;
        self.program.is_apart = true;
    }

    fn run_in_batch(&self, scripts: &ScriptSettings, records: &mut dyn Records) -> Vec<u8> {
        simulation::delay(if scripts.is_long { Delay::LongRun } else { Delay::Preemption });
        self.run(records.slot_of(self.key()), self.key(), records)
    }

    fn grouping(&self) -> Grouping {
        if self.may_join { Grouping::Allowed } else { Grouping::Never }
    }

    fn group_budget(&self) -> Budget {
        members::budget_of(self.number(), self.request().list.is_some())
    }

    fn visit_planned_keys<'s>(&'s self, mut visit: impl FnMut(&'s [u8])) {
        for key in &self.request().keys {
            visit(&self.program.workload.keys[*key].1);
        }
    }

    fn to_member(&self) -> Box<dyn batch::BatchMember + Send> {
        Joined::boxed(self.program.clone())
    }
}

impl node::Program for Job {
    fn to_update(&self, is_retry: bool) -> Update {
        let mut copy = self.clone();
        copy.program.is_retry = is_retry;
        Update(Arc::new(copy))
    }
}

impl Compute for Job {
    fn byte_len(&self) -> usize {
        self.program.byte_len()
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        if self.program.is_apart {
            return self.program.run(slot, key, records);
        }
        simulation::delay(Delay::RunUnderLock);
        Program { now_ms: wall_clock::now_ms(), ..self.program.clone() }.run(slot, key, records)
    }

    fn may_run_long(&self) -> bool {
        self.command.may_run_long
    }

    fn is_retry(&self) -> bool {
        self.program.is_retry
    }

    fn reply_until_ms(&self) -> Option<u64> {
        self.program.reply_until_ms()
    }
}
