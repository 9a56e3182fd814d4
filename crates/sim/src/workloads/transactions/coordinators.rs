//! Carries the steps of the shipped [`Batch`] and of settlements over the simulated network.
//!
//! Two seeds in five have transactions. Four connections send scripts, snapshots, gets and puts for
//! up to eight keys of up to four slots. A run is a coroutine, so other requests and faults come
//! between its reads. A third of the requests have tiny thresholds: a few keys take several waves
//! and count as long, and a few pages are staged (R60 to R63). No lock or vote may be left 2 s
//! after the cluster is whole, and no commit record after 4 s.

use std::collections::BTreeMap;

use cluster::execution::CallKind;
use cluster::execution::batch::Batch;
use cluster::router::{Outcome, Try, TryId};
use cluster::txn::{
    Action, Answer, Event, Lock, Names, Plan, Read, Settlement, Step, StepId, View,
};
use cluster::{Ask, Bytes, Refusal, Reply, ServerId, SlotId};
use node::optimistic_reads::{OfStorage, answer_by_permit};

use super::groups::{Leading, SharedByBatches};
use super::runs::{Due, Running, Told};
use super::{Happening, Waiter};
use crate::hosts::asks::Owner;
use crate::hosts::disk::Crash;
use crate::plan::Kind;
use crate::queue::{MS, Nanos, What};
use crate::tell;
use crate::world::World;

/// Bytes of pages that a transaction reads without a claim: those of a few dozen elements.
const SMALL_LEN_MAX: usize = 1024;

/// A batch under way.
#[derive(Debug)]
pub struct Coordinator {
    pub(super) batch: Batch<'static, u64>,
    pub(super) work: Work,
    pub(super) running: Running,
    /// The client id of its router.
    pub(super) client: u64,
    wake_at: Nanos,
    /// What happens at `wake_at` in place of a tick.
    due: Option<Due>,
    /// The keys that its steps read.
    reads: BTreeMap<StepId, Vec<Bytes>>,
}

/// What a coordinator executes.
#[derive(Debug)]
pub enum Work {
    Request(TryId),
    Group(Leading),
}

impl Coordinator {
    pub(super) fn new(client: u64, batch: Batch<'static, u64>, work: Work) -> Self {
        let running = Running::default();
        Self { batch, work, running, client, wake_at: 0, due: None, reads: BTreeMap::new() }
    }
}

/// A round of a settlement under way.
#[derive(Debug)]
pub struct Settling {
    settlement: Settlement,
    node: usize,
    boot: u32,
    step_count: usize,
    replies: Vec<Reply>,
}

/// A look that a permit may answer.
#[derive(Debug)]
pub struct Look {
    coordinator: usize,
    id: StepId,
    primary: ServerId,
    read: Read,
}

fn is_vote(step: &Step) -> bool {
    match step {
        Step::Drain(inner) | Step::Timed(_, _, inner) => is_vote(inner),
        _ => matches!(step, Step::Vote(..) | Step::VotePart(..)),
    }
}

impl World {
    pub(super) fn begin_coordinator(&mut self, index: usize, request: usize, tried: Try) {
        let all = &mut self.transactions;
        let small_len_max = self.plan.has_lists.then_some(SMALL_LEN_MAX);
        let plan = Plan { small_len_max, ..all.workload.plan(&all.requests[request], None) };
        let kind = CallKind::of(all.workload.command(&all.requests[request]).shape, &[b""; 0]);
        let mut program = all.program(request, self.now, false);
        program.is_apart = self.plan.has_lists;
        let mut budget = all.budget_of(request);
        // Where databases are pinned, most votes have a part for each key or page (R110).
        let has_parts = self.plan.has_forms && request % 3 < 2;
        let needs_no_vote = !has_parts && all.workload.is_within_pinned(&all.requests[request]);
        if has_parts {
            budget.vote_len = 0;
            budget.piece_count = 1;
        }
        let connection = all.connections[index].as_ref().unwrap();
        let node = connection.node;
        let client = connection.router.ids().0;
        let registry = all.registries.entry(self.servers[node].life).or_default();
        let shared = &mut SharedByBatches { registry, history: &mut all.history };
        let batch = Batch::of_one(Box::new(program), kind, plan, &tried, budget, shared);
        self.add_coordinator(node, Coordinator::new(client, batch, Work::Request(tried.id)), 0);
        if needs_no_vote {
            self.transactions.voteless.insert(self.transactions.counter);
        }
    }

    /// Lets a coordinator begin after some time.
    pub(super) fn add_coordinator(&mut self, node: usize, coordinator: Coordinator, wait: Nanos) {
        let number = self.transactions.next_number();
        self.coordinators.insert(number, coordinator);
        self.wake_coordinator((number, node), self.now + wait);
    }

    pub(super) fn tick_coordinator(&mut self, number: usize) {
        let coordinator = self.coordinators.get_mut(&number);
        if let Some(coordinator) = coordinator.filter(|it| it.wake_at <= self.now) {
            coordinator.wake_at = Nanos::MAX;
            if let Work::Group(leading) = &mut coordinator.work {
                leading.is_waiting = false;
            }
            match coordinator.due.take().unwrap_or(Due::Step(Event::Tick)) {
                Due::Step(event) => self.coordinate(number, event),
                Due::Resume(told) => {
                    if let Some((_, node)) = self.place_of(number) {
                        self.resume_run(number, node, told);
                    }
                }
            }
        }
    }

    pub(super) fn end_step(&mut self, number: usize, id: StepId, reply: Reply) {
        let coordinator = self.coordinators.get_mut(&number);
        if let Some(keys) = coordinator.and_then(|it| it.reads.remove(&id)) {
            self.note_validation(number, &keys, &reply);
        }
        self.coordinate(number, Event::Replied(id, reply));
    }

    /// Returns the connection and the server of a coordinator, unless it has ended or died.
    fn place_of(&self, number: usize) -> Option<(usize, usize)> {
        let all = &self.transactions;
        let index = all.index_of(self.coordinators.get(&number)?.client)?;
        let connection = all.connections[index].as_ref()?;
        self.is_alive(connection.node, connection.boot).then_some((index, connection.node))
    }

    fn coordinate(&mut self, number: usize, event: Event) {
        let Some((index, node)) = self.place_of(number) else { return };
        let (all, host, mut actions) = (&mut self.transactions, &self.servers[node], Vec::new());
        let view = View {
            map: host.machine.as_ref().unwrap().map(),
            well_at: all.connections[index].as_ref().unwrap().well_at,
            now_ms: self.now / MS,
            names: all.names.entry(host.life).or_insert_with(|| Names::new(host.life)),
        };
        let coordinator = self.coordinators.get_mut(&number).unwrap();
        let registry = all.registries.entry(host.life).or_default();
        let shared = &mut SharedByBatches { registry, history: &mut all.history };
        coordinator.batch.step(host.local(self.now), event, view, shared, &mut actions);
        // A leader ends only with its server.
        let is_leader = matches!(coordinator.work, Work::Group(_));
        let vanishes = !is_leader && self.has_mishap(1) && self.transactions.rng.u8(..4) == 0;
        if vanishes {
            actions.truncate(self.transactions.rng.usize(..=actions.len()));
        }
        // Its router may go on to lead a group, which others then depend on.
        let goes_on = self.plan.has_crowds && matches!(actions.last(), Some(Action::End(_)));
        let vanishes = vanishes && !goes_on;
        actions.into_iter().for_each(|action| self.act_for((number, node), action));
        if vanishes {
            tell!(self, "coordinator {number} vanishes");
            self.free_lone_keys(index);
            self.transactions.connections[index] = None;
            self.await_burst(index);
        }
    }

    fn act_for(&mut self, (number, node): (usize, usize), action: Action) {
        let reads = &mut self.coordinators.get_mut(&number).unwrap().reads;
        match &action {
            Action::Send(id, _, Step::Look(read) | Step::Lock(Lock { read, .. })) => {
                reads.insert(*id, read.keys.clone());
            }
            Action::Run { .. } => reads.clear(),
            _ => {}
        }
        match action {
            Action::Send(id, primary, Step::Look(read)) => {
                let look = self.transactions.next_number();
                self.transactions
                    .looks
                    .insert(look, Look { coordinator: number, id, primary, read });
                let rng = &mut self.transactions.rng;
                let at = self.now + (rng.u64(..8 * MS) >> rng.u8(..8));
                self.queue.push(at, What::Transactions(node, Happening::Look(look)));
            }
            Action::Send(id, to, step) => {
                self.send_step((node, to), (id.slot, step), Some(Waiter::Coordinator(number, id)));
            }
            Action::Tell(slot, step) => {
                let primary = self.primary_at(node, slot);
                primary
                    .into_iter()
                    .for_each(|to| self.send_step((node, to), (slot, step.clone()), None));
            }
            Action::Run { is_long, now_ms } => self.begin_run(number, node, now_ms, is_long),
            Action::Resume(supply) => {
                self.defer(number, node, Due::Resume(Told { answer: None, supply }), 0)
            }
            Action::Claim(_) => {
                let is_free = self.transactions.rng.u8(..4) > 0;
                let event = if is_free { Event::Claimed } else { Event::NotClaimed };
                self.defer(number, node, Due::Step(event), 0);
            }
            Action::Gather => unreachable!("the batch answers it"),
            Action::Settle(settlement) => self.settle(node, settlement),
            Action::WakeAt(at) => {
                let time = at.since(self.servers[node].local(self.now)).as_nanos() as Nanos;
                self.wake_coordinator((number, node), self.true_time(time));
            }
            Action::End(outcome) => {
                let ended = self.coordinators.remove(&number).unwrap();
                let Work::Request(tried) = ended.work else {
                    return self.end_group(node, ended, &outcome);
                };
                let is_done = matches!(outcome, Outcome::Replied(Reply::Updated { .. }));
                self.tally.transactions += u64::from(is_done);
                self.end_try(ended.client, tried, outcome);
            }
        }
    }

    /// Has something happen to a coordinator after some time.
    pub(super) fn defer(&mut self, number: usize, node: usize, due: Due, time: Nanos) {
        self.coordinators.get_mut(&number).unwrap().due = Some(due);
        self.wake_coordinator((number, node), self.now + time);
    }

    fn wake_coordinator(&mut self, (number, node): (usize, usize), at: Nanos) {
        self.coordinators.get_mut(&number).unwrap().wake_at = at;
        self.queue.push(at, What::Transactions(node, Happening::Tick(number)));
    }

    /// Returns a slot's primary by the map of a server that runs.
    fn primary_at(&self, node: usize, slot: SlotId) -> Option<ServerId> {
        self.servers[node].machine.as_ref()?.map().slot(slot).primary_id()
    }

    /// Sends a step on a way of its own, so that any two may pass each other.
    fn send_step(
        &mut self,
        (from, to): (usize, ServerId),
        (slot, step): (SlotId, Step),
        waiter: Option<Waiter>,
    ) {
        if let Some(Waiter::Coordinator(number, _)) = waiter
            && self.transactions.voteless.contains(&number)
            && is_vote(&step)
        {
            self.fail("R105: a short request within a pinned database votes".to_owned());
        }
        let is_unnumbered = matches!(&step, Step::Commit(commit) if commit.request.is_none());
        let (attempt, ask) = (self.attempts.len(), Ask::Step(Box::new(step)));
        self.transactions.waiters.extend(waiter.map(|it| (attempt, (it, Reply::Unknown))));
        self.ask(Owner::Transactions(from), 0, self.node_of(to), slot, Bytes::from([]), ask);
        self.risk_mishap(attempt, if is_unnumbered { 50 } else { 1 });
    }

    /// Now and then cuts a primary off or ends it just when a step or a command for lists arrives that
    /// writes. Drawn faults seldom meet the millisecond in which its record is pending.
    pub fn strike_at_step(&mut self, attempt: usize) {
        if matches!(&self.attempts[attempt].ask, Ask::Step(step) if matches!(**step, Step::Lock(_)))
        {
            // A fault may hold a request up until after the healing. Its lock's time begins now.
            self.transactions.whole_at = None;
        }
        let writes = match &self.attempts[attempt].ask {
            Ask::Step(step) => step.is_write() || matches!(**step, Step::Resolve(_, true)),
            Ask::Update { request: Some(_), .. } => {
                self.plan.has_transactions && self.plan.has_lists
            }
            _ => false,
        };
        if writes {
            self.count_step_of_drill(self.attempts[attempt].node);
        }
        if !writes || !self.is_time_for_faults() || !self.has_mishap(1) {
            return;
        }
        let kind = self.transactions.rng.choice([Kind::Isolate, Kind::Kill, Kind::Power]);
        let node = self.attempts[attempt].node;
        match kind.filter(|kind| self.plan.kinds.iter().any(|(planned, _)| planned == kind)) {
            Some(Kind::Kill) => self.down(node, Crash::Kill),
            Some(Kind::Power) => self.down(node, Crash::Power),
            Some(_) => self.cut_off(node),
            None => {}
        }
    }

    /// Asks a server for a permit, and reads by it.
    pub(super) fn answer_by_permit(
        &mut self,
        node: usize,
        slot: SlotId,
        read: &Read,
    ) -> Option<Answer> {
        self.step(node, cluster::Event::PermitWanted(slot));
        let host = &mut self.servers[node];
        let permits = host.machine.as_ref()?.permits();
        host.disk.set_clock(self.now / MS);
        let now = host.local(self.now);
        // In a cluster a record is published only when it is durable, so there is no sync to await.
        answer_by_permit(&OfStorage(&*host.disk), &permits, slot, read, || now, || true)
    }

    /// Answers a look by a permit, or sends it to the primary.
    pub(super) fn try_permit(&mut self, look: usize) {
        let Look { coordinator, id, primary, read } =
            self.transactions.looks.remove(&look).unwrap();
        let Some((_, node)) = self.place_of(coordinator) else { return };
        let answer = self.answer_by_permit(node, id.slot, &read);
        if self.servers[node].machine.is_none() {
            return;
        }
        match answer {
            Some(answer) => {
                match &answer {
                    Answer::Found(found, _) => {
                        tell!(self, "s{} looks by its permit: {found:?}", node + 1)
                    }
                    other => tell!(self, "s{} looks by its permit: {other:?}", node + 1),
                }
                self.end_step(coordinator, id, Reply::answered(answer, false));
            }
            None => {
                let waiter = Some(Waiter::Coordinator(coordinator, id));
                self.send_step((node, primary), (id.slot, Step::Look(read)), waiter);
            }
        }
    }

    /// A server sends a round of a settlement.
    pub fn settle(&mut self, node: usize, settlement: Settlement) {
        let (steps, number) = (settlement.steps(), self.transactions.next_number());
        let (boot, step_count, replies) = (self.servers[node].boot, steps.len(), Vec::new());
        let settling = Settling { settlement, node, boot, step_count, replies };
        self.transactions.settlements.insert(number, settling);
        for (slot, step) in steps {
            match self.primary_at(node, slot) {
                Some(to) => {
                    self.send_step((node, to), (slot, step), Some(Waiter::Settlement(number)))
                }
                None => self.go_on_settling(number, Reply::Refused(Refusal::Stopped)),
            }
        }
    }

    pub(super) fn go_on_settling(&mut self, number: usize, reply: Reply) {
        let settling = self.transactions.settlements.get_mut(&number).unwrap();
        settling.replies.push(reply);
        if settling.replies.len() < settling.step_count {
            return;
        }
        let Settling { settlement, node, boot, replies, .. } =
            self.transactions.settlements.remove(&number).unwrap();
        if let Some(next) = settlement.next(&replies).filter(|_| self.is_alive(node, boot)) {
            self.settle(node, next);
        }
    }
}
