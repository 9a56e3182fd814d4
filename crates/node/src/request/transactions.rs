//! Runs [transactions](cluster::txn) for this server's clients, and brings steps to their primaries.
//!
//! ```text
//! a connection's thread ─▶ Transaction ─▶ steps ─▶ a look with a permit: answered at once
//!                              │                ├▶ this server's state machine
//!                              ▼                └▶ one request to each other server (`step_link`)
//! the state machine ─────▶ Settlement: no thread waits for it. Its last reply begins its next round
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::thread;

use bitcask::Intent;
use cluster::txn::{
    Action, Answer, Event, KEY_COUNT_MAX, Lock, Plan, Read, Settlement, Step, StepId, Transaction,
    View,
};
use cluster::{Map, Refusal, Reply, ServerId, SlotId, Time, TransactionCounts, router};
use names::token_of;
use net::LARGE_REPLY_LEN;

use crate::node::Node;
use crate::request::batch::{Batch, Outcome};
use crate::request::local::{Attempt, Routable};
use crate::request::operations::{Operation, Task};
use crate::request::optimistic_reads::{answer_by_permit, len_above_limit};
use crate::storage::adapter::engine_slot;
use crate::{clock, wall_clock};

/// Pause between two checks whether votes are resolved: a fraction of a sync.
const VOTE_CHECK_EVERY: std::time::Duration = std::time::Duration::from_micros(200);

/// Steps with their slots.
pub(crate) type Steps = Vec<(SlotId, Step)>;

/// Returns a batch for this many outcomes, whose order does not matter.
pub(crate) fn batch_of(count: usize) -> Arc<Batch> {
    let mut batch = Arc::default();
    Batch::renew(&mut batch, count, u64::MAX);
    batch
}

/// Returns the reply to a step.
pub(crate) fn reply_of(outcome: Outcome) -> Reply {
    if let Outcome::Replied(reply) = outcome { reply } else { Reply::Unknown }
}

/// Returns steps as operations, whose outcomes begin at `first`.
pub(crate) fn operations(
    steps: &[(SlotId, Step)],
    first: usize,
) -> impl ExactSizeIterator<Item = Operation<'_>> + Clone {
    steps.iter().enumerate().map(move |(offset, (slot, step))| Operation {
        index: first + offset,
        slot: *slot,
        task: Task::Step(step),
    })
}

impl Node {
    /// Returns whether no single primary can execute a request that names these keys. One that may
    /// not leave this server can be executed here only as a transaction.
    pub fn is_spanning<'k>(&self, keys: impl Iterator<Item = &'k [u8]>, may_leave: bool) -> bool {
        let mut slots = keys.map(|key| self.slot_of(token_of(key)));
        let mut has_one_slot = || {
            let first = slots.next();
            first.is_some()
                && slots.by_ref().take(KEY_COUNT_MAX - 1).all(|slot| Some(slot) == first)
                && slots.next().is_none()
        };
        !(self.requests.routing.is_standalone || may_leave && has_one_slot())
    }

    /// Executes a request as a transaction, and waits for it. Its outcome is the only one of `outer`.
    pub(crate) fn transact(
        self: &Arc<Self>,
        request: &mut impl Routable,
        (attempt, claimed_len): (Attempt, usize),
        outer: &Batch,
    ) {
        let plan = request.plan();
        let mut transaction = Transaction::new(Plan {
            request: plan.request.or(attempt.request),
            small_len_max: (!attempt.may_be_large).then_some(LARGE_REPLY_LEN),
            claimed_len,
            own: Some(self.id),
            is_standalone: self.requests.routing.is_standalone,
            ..plan
        });
        let (mut events, mut actions) = (vec![Event::Tick], Vec::new());
        let seed = fastrand::u64(..);
        let (mut round, mut wake_at, mut unsynced) = ((Vec::new(), batch_of(0)), Time(0), None);
        loop {
            let map = self.map();
            let now = clock::now();
            let now_us = wall_clock::now_us();
            let now_ms = now_us / 1000;
            let view =
                View { map: &map, well_at: self.well_at(), now_ms, names: &self.requests.names };
            events.drain(..).for_each(|event| transaction.step(now, event, view, &mut actions));
            let (mut sends, mut tells) = (Vec::new(), Vec::new());
            for action in actions.drain(..) {
                match action {
                    Action::Send(id, to, step) => sends.push((id, to, step)),
                    Action::Tell(slot, step) => tells.push((slot, step)),
                    Action::Settle(settlement) => self.settle(settlement),
                    Action::WakeAt(at) => wake_at = at,
                    Action::Run { is_long, .. } => {
                        if transaction.has_new_time() {
                            request.fix_time(now_us);
                        }
                        let Task::Run { program, .. } = request.task(attempt) else {
                            unreachable!("a put has one key")
                        };
                        let limit = is_long.then_some(self.requests.long_run_max);
                        let run =
                            || request.run_apart(limit, seed, || transaction.run(program, &map));
                        events.push(Event::Ran(if is_long {
                            self.renewing(&transaction, run)
                        } else {
                            run()
                        }));
                    }
                    Action::End(router::Outcome::Replied(reply)) => {
                        return outer.add([(0, Outcome::Replied(reply))], unsynced);
                    }
                    Action::End(router::Outcome::Large(len)) => {
                        return outer.add([(0, Outcome::Large(len))], None);
                    }
                }
            }
            if !tells.is_empty() {
                self.send_in_background(tells, &map);
            }
            if !sends.is_empty() {
                round = self.send_round(sends, &map, &mut events);
            }
            if events.is_empty() || !round.0.is_empty() {
                unsynced = unsynced.max(wait(&mut round, wake_at, &mut events));
            }
        }
    }

    /// Calls `run`, while another thread renews a transaction's locks. Without that thread they may be
    /// lost, which costs an attempt.
    fn renewing<T>(self: &Arc<Self>, transaction: &Transaction, run: impl FnOnce() -> T) -> T {
        let (running, ended) = crossbeam_channel::bounded::<()>(0);
        let renew = move || {
            while ended.recv_timeout(Transaction::RENEW_EVERY).is_err_and(|it| it.is_timeout()) {
                self.send_in_background(transaction.renewals().collect(), &self.map());
            }
        };
        thread::scope(|scope| {
            let _alive =
                (running, thread::Builder::new().name("renew".into()).spawn_scoped(scope, renew));
            run()
        })
    }

    /// Sends a round, except what permits answer. Returns the steps under way, and their batch.
    fn send_round(
        self: &Arc<Self>,
        sends: Vec<(StepId, ServerId, Step)>,
        map: &Map,
        events: &mut Vec<Event>,
    ) -> (Vec<StepId>, Arc<Batch>) {
        let looks = sends.iter().filter(|(.., step)| matches!(step, Step::Look(_)));
        self.want_permits(looks.map(|(id, ..)| id.slot), map);
        let mut by_server = BTreeMap::<_, (Vec<_>, Steps)>::new();
        for (id, to, step) in sends {
            let looked = if let Step::Look(read) = &step { self.look(id.slot, read) } else { None };
            if let Some(answer) = looked {
                events.push(Event::Replied(id, Reply::answered(answer, false)));
                continue;
            }
            // This server comes last, because this thread may sync for it.
            let (ids, steps) = by_server.entry((to == self.id, to)).or_default();
            ids.push(id);
            steps.push((id.slot, step));
        }
        let batch = batch_of(by_server.values().map(|(ids, _)| ids.len()).sum());
        let mut all = Vec::new();
        for ((is_own, to), (mut ids, steps)) in by_server {
            if is_own {
                self.fetch_for(&steps);
                self.submit(operations(&steps, all.len()), &batch);
            } else {
                self.forward_steps((to, map), steps, (&batch, all.len()));
            }
            all.append(&mut ids);
        }
        (all, batch)
    }

    /// Asks for the permits that this server lacks for its copies of these slots.
    fn want_permits(self: &Arc<Self>, slots: impl Iterator<Item = SlotId>, map: &Map) {
        let now = clock::now();
        let lacking = slots.filter(|slot| self.permits.snapshot(*slot, now).is_none());
        let own = lacking.filter(|slot| map.slot(*slot).is_member(self.id));
        let wanted: Vec<_> = own.map(cluster::Event::PermitWanted).collect();
        if !wanted.is_empty() {
            self.run(|core| core.step_all(wanted));
        }
    }

    /// Answers a look by a permit, if this server has one.
    fn look(&self, slot: SlotId, read: &Read) -> Option<Answer> {
        answer_by_permit(&self.store, &self.permits, slot, read, clock::now, || {
            self.await_slot_sync(slot)
        })
    }

    /// Reads the values that steps need, so that the lock is not held while a file is read.
    pub(crate) fn fetch_for(&self, steps: &[(SlotId, Step)]) {
        let reads = steps.iter().filter_map(|(slot, step)| match step {
            Step::Look(read) | Step::Lock(Lock { read, .. }) => Some((*slot, read)),
            _ => None,
        });
        self.prefetch(keys_of(reads.clone()), Intent::Read);
        let wanted = reads.filter(|it| {
            it.1.len_max.is_some() && len_above_limit(&self.store, it.0, it.1).is_none()
        });
        let mut buf = Vec::new();
        keys_of(wanted)
            .for_each(|(slot, key)| _ = self.store.get(engine_slot(slot), key, &mut buf));
    }

    /// Has a settlement's rounds executed. It does not wait, so any thread may call it.
    pub(crate) fn settle(self: &Arc<Self>, settlement: Settlement) {
        let (batch, node) =
            (self.send_in_background(settlement.steps(), &self.map()), Arc::downgrade(self));
        batch.then(Box::new(move |outcomes, _| {
            let replies: Vec<_> = outcomes.into_iter().map(reply_of).collect();
            if let Some((node, next)) = node.upgrade().zip(settlement.next(&replies)) {
                node.settle(next);
            }
        }));
    }

    /// Sends steps to their primaries, and returns the batch of their outcomes, in any order.
    fn send_in_background(self: &Arc<Self>, steps: Steps, map: &Map) -> Arc<Batch> {
        let (batch, mut by_server, mut first) =
            (batch_of(steps.len()), BTreeMap::<_, Steps>::new(), 0);
        for (slot, step) in steps {
            by_server.entry(map.slot(slot).primary_id()).or_default().push((slot, step));
        }
        for (to, steps) in by_server {
            let indexes = first..first + steps.len();
            first = indexes.end;
            match to.filter(|_| !self.is_ending()) {
                Some(to) if to == self.id => {
                    self.queue_steps(&steps, (&batch, indexes.start));
                    self.serve_inbox_in_background();
                }
                Some(to) => self.forward_steps((to, map), steps, (&batch, indexes.start)),
                None => {
                    let refused = || Outcome::Replied(Reply::Refused(Refusal::Stopped));
                    batch.add(indexes.map(|index| (index, refused())), None);
                }
            }
        }
        batch
    }

    /// Leaves steps in the inbox. Those that others may be waiting for do not wait for a sync there.
    pub(crate) fn queue_steps(
        &self,
        steps: &[(SlotId, Step)],
        (batch, first): (&Arc<Batch>, usize),
    ) {
        self.enqueue(operations(steps, first), batch);
        if steps.iter().any(|(_, step)| !step.is_write() && !matches!(step, Step::Forget(_))) {
            self.resume_writes();
        }
    }

    /// Waits until the changes of transactions whose clients may have been answered are published here.
    /// Lists and counts of keys need that, since they do not look at votes.
    pub fn await_votes(&self) {
        let at = clock::now();
        while self.inspect(|core| core.machine().has_vote_from_before(at, clock::now())) {
            thread::sleep(VOTE_CHECK_EVERY);
        }
    }

    /// Returns what this server has counted of transactions.
    pub fn transaction_counts(&self) -> TransactionCounts {
        self.inspect(|core| core.machine().transaction_counts(clock::now()))
    }
}

fn keys_of<'r>(
    reads: impl Iterator<Item = (SlotId, &'r Read)>,
) -> impl Iterator<Item = (SlotId, &'r [u8])> {
    reads.flat_map(|(slot, read)| read.keys.iter().map(move |key| (slot, &**key)))
}

/// Waits for a round, at most until `wake_at`, and adds what has happened to `events`. Returns the
/// position that must be synced before the client learns of it.
fn wait(
    (ids, batch): &mut (Vec<StepId>, Arc<Batch>),
    wake_at: Time,
    events: &mut Vec<Event>,
) -> Option<u64> {
    let mut is_complete = false;
    if ids.is_empty() {
        thread::sleep(wake_at.since(clock::now()));
    }
    while let left = wake_at.since(clock::now())
        && !is_complete
        && !left.is_zero()
    {
        is_complete = batch.wait(left);
    }
    batch.take(|index, outcome| {
        events.extend(ids.get(index).map(|id| Event::Replied(*id, reply_of(outcome))))
    });
    match is_complete {
        true => ids.clear(),
        false => events.push(Event::Tick),
    }
    batch.unsynced()
}
