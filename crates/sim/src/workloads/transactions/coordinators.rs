//! The host of transactions and settlements, which does what `node` does in a real server.

use cluster::router::{Outcome, Try, TryId};
use cluster::txn::{
    Action, Answer, Event, Names, Plan, Ran, Read, Settlement, Step, StepId, Transaction, View,
};
use cluster::{Ask, Bytes, Refusal, Reply, ServerId, SlotId};
use node::optimistic_reads::{OfStorage, answer_by_permit};

use super::{Happening, Waiter};
use crate::hosts::asks::Owner;
use crate::hosts::disk::Crash;
use crate::plan::Kind;
use crate::queue::{MS, Nanos, What};
use crate::tell;
use crate::world::World;

/// How long a long run takes at most.
const LONG_RUN_MAX: Nanos = 200 * MS;

/// Bytes of pages that a transaction reads without a claim: those of a few dozen elements.
const SMALL_LEN_MAX: usize = 1024;

/// A transaction under way.
#[derive(Debug)]
pub struct Coordinator {
    transaction: Transaction,
    request: usize,
    /// The client id of its router, and the try that it is.
    tried: (u64, TryId),
    wake_at: Nanos,
    /// The result of a run that ends at `wake_at`.
    ran: Option<Ran>,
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

impl World {
    pub(super) fn begin_coordinator(&mut self, index: usize, request: usize, tried: Try) {
        let all = &mut self.transactions;
        let plan = all.workload.plan(&all.requests[request], tried.request);
        let small_len_max =
            Some(SMALL_LEN_MAX).filter(|_| self.plan.has_lists && !tried.may_be_large);
        let transaction =
            Transaction::new(Plan { small_len_max, claimed_len: tried.claimed_len, ..plan });
        let connection = all.connections[index].as_ref().unwrap();
        let (node, tried) = (connection.node, (connection.router.ids().0, tried.id));
        let (number, wake_at) = (all.next_number(), self.now);
        let coordinator = Coordinator { transaction, request, tried, wake_at, ran: None };
        all.coordinators.insert(number, coordinator);
        self.queue.push(wake_at, What::Transactions(node, Happening::Tick(number)));
    }

    pub(super) fn tick_coordinator(&mut self, number: usize) {
        let coordinator = self.transactions.coordinators.get_mut(&number);
        if let Some(coordinator) = coordinator.filter(|it| it.wake_at <= self.now) {
            coordinator.wake_at = Nanos::MAX;
            let event = coordinator.ran.take().map_or(Event::Tick, Event::Ran);
            self.coordinate(number, event);
        }
    }

    pub(super) fn end_step(&mut self, number: usize, id: StepId, reply: Reply) {
        self.coordinate(number, Event::Replied(id, reply));
    }

    /// Returns the connection and the server of a coordinator, unless it has ended or died.
    fn place_of(&self, number: usize) -> Option<(usize, usize)> {
        let all = &self.transactions;
        let index = all.index_of(all.coordinators.get(&number)?.tried.0)?;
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
        let coordinator = all.coordinators.get_mut(&number).unwrap();
        coordinator.transaction.step(host.local(self.now), event, view, &mut actions);
        let vanishes = self.has_mishap(1) && self.transactions.rng.u8(..4) == 0;
        if vanishes {
            actions.truncate(self.transactions.rng.usize(..=actions.len()));
        }
        actions.into_iter().for_each(|action| self.act_for((number, node), action));
        if vanishes {
            tell!(self, "coordinator {number} vanishes");
            self.transactions.connections[index] = None;
            self.await_burst(index);
        }
    }

    fn act_for(&mut self, (number, node): (usize, usize), action: Action) {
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
            Action::Run { is_long, now_ms } => {
                let (all, host) = (&mut self.transactions, &self.servers[node]);
                let mut program = all.program(all.coordinators[&number].request, self.now, false);
                if self.plan.has_lists {
                    (program.now_ms, program.is_apart) = (now_ms, true);
                }
                let coordinator = all.coordinators.get_mut(&number).unwrap();
                let map = host.machine.as_ref().unwrap().map();
                coordinator.ran = Some(coordinator.transaction.run(&program, map));
                let takes = all.rng.u64(..if is_long { LONG_RUN_MAX } else { MS / 10 });
                self.wake_coordinator((number, node), self.now + takes);
            }
            Action::Settle(settlement) => self.settle(node, settlement),
            Action::WakeAt(at) => {
                let time = at.since(self.servers[node].local(self.now)).as_nanos() as Nanos;
                self.wake_coordinator((number, node), self.true_time(time));
            }
            Action::End(outcome) => {
                let (client, id) = self.transactions.coordinators.remove(&number).unwrap().tried;
                let is_done = matches!(outcome, Outcome::Replied(Reply::Updated { .. }));
                self.tally.transactions += u64::from(is_done);
                self.end_try(client, id, outcome);
            }
        }
    }

    fn wake_coordinator(&mut self, (number, node): (usize, usize), at: Nanos) {
        self.transactions.coordinators.get_mut(&number).unwrap().wake_at = at;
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
        let (attempt, ask) = (self.attempts.len(), Ask::Step(Box::new(step)));
        self.transactions.waiters.extend(waiter.map(|it| (attempt, (it, Reply::Unknown))));
        self.ask(Owner::Transactions(from), 0, self.node_of(to), slot, Bytes::from([]), ask);
        self.risk_mishap(attempt, 1);
    }

    /// Now and then cuts a primary off or ends it just when a step or a command for lists arrives that
    /// writes. Drawn faults seldom meet the millisecond in which its record is pending.
    pub fn strike_at_step(&mut self, attempt: usize) {
        let writes = match &self.attempts[attempt].ask {
            Ask::Step(step) => step.is_write() || matches!(**step, Step::Resolve(_, true)),
            Ask::Update { request: Some(_), .. } => {
                self.plan.has_transactions && self.plan.has_lists
            }
            _ => false,
        };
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

    /// Answers a look by a permit, or sends it to the primary.
    pub(super) fn try_permit(&mut self, look: usize) {
        let Look { coordinator, id, primary, read } =
            self.transactions.looks.remove(&look).unwrap();
        let Some((_, node)) = self.place_of(coordinator) else { return };
        self.step(node, cluster::Event::PermitWanted(id.slot));
        let host = &mut self.servers[node];
        let Some(machine) = host.machine.as_ref() else { return };
        host.disk.set_clock(self.now / MS);
        let now = host.local(self.now);
        let records = OfStorage(&*host.disk);
        // In a cluster a record is published only when it is durable, so there is no sync to await.
        match answer_by_permit(&records, &machine.permits(), id.slot, &read, || now, || true) {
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
