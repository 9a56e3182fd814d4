//! Coordinates [transactions](cluster::txn) for this server's clients.
//!
//! The connection's thread steps a [`Transaction`], has its steps sent (`steps.rs`), waits for their
//! replies, and runs the request. When the run waits for a record, the same thread steps the
//! transaction further, from within the run.

use std::marker::PhantomData;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};

use cluster::txn::{
    Action, Answer, CallKind, Event, HotKeys, KEY_COUNT_MAX, Need, Plan, Read, RunHost, Runner,
    Supply, Transaction, View,
};
use cluster::{Reply, SlotId, Time, TransactionCounts, router};
use names::token_of;
use net::LARGE_REPLY_LEN;

use crate::node::Node;
use crate::request::batch::{Batch, Outcome};
use crate::request::lock_keeper::KeptLocks;
use crate::request::operations::Task;
use crate::request::optimistic_reads::{answer_by_permit, answer_unchecked};
use crate::request::routable::{Attempt, Routable};
use crate::request::steps::{AwaitedStep, Round};
use crate::{clock, wall_clock};

/// A transaction under way, for a request of type `R`.
pub(super) struct Coordinator<'a, R> {
    node: &'a Arc<Node>,
    pub(super) transaction: Transaction,
    has_run: bool,
    kept_locks: KeptLocks,
    raise_claim: &'a mut dyn FnMut(usize) -> bool,
    /// What the transaction has not been told yet.
    events: Vec<Event>,
    actions: Vec<Action>,
    round: Round,
    wake_at: Time,
    /// The position that must be synced before the client learns of the outcome.
    pub(super) unsynced: Option<u64>,
    request: PhantomData<R>,
}

/// Why the transaction is stepped no further for now.
pub(super) enum Turn {
    Gather,
    Run { now_us: u64, is_long: bool },
    Resume(Option<Supply>),
    End(router::Outcome),
}

impl<'a, R: Routable> Coordinator<'a, R> {
    pub(super) fn new(
        node: &'a Arc<Node>,
        transaction: Transaction,
        raise_claim: &'a mut dyn FnMut(usize) -> bool,
    ) -> Self {
        Self {
            node,
            transaction,
            has_run: false,
            kept_locks: node.requests.lock_keeper.add(clock::now()),
            raise_claim,
            events: Vec::new(),
            actions: Vec::new(),
            round: Round::default(),
            wake_at: Time(0),
            unsynced: None,
            request: PhantomData,
        }
    }

    pub(super) fn begin_run(&mut self) -> Runner {
        if self.has_run {
            self.node.requests.repeated_run_count.fetch_add(1, Ordering::Relaxed);
        }
        self.has_run = true;
        self.transaction.begin_run()
    }

    /// Steps the transaction and runs the request, until there is an outcome.
    fn execute(&mut self, request: &mut R, attempt: Attempt) -> router::Outcome {
        // All runs of the request draw the same random numbers.
        let seed = fastrand::u64(..);
        let mut event = Event::Tick;
        loop {
            let (now_us, is_long) = match self.drive(event) {
                Turn::Run { now_us, is_long } => (now_us, is_long),
                Turn::End(outcome) => return outcome,
                Turn::Resume(_) => unreachable!("no run waits"),
                Turn::Gather => unreachable!("it is no group"),
            };
            if self.transaction.has_new_time() {
                request.fix_time(now_us);
            }
            let Task::Run { program, .. } = request.task(attempt) else {
                unreachable!("a put has one key")
            };
            let limit = if is_long { Some(self.node.requests.long_run_max) } else { None };
            let map = self.node.map();
            let runner = self.begin_run();
            let run = || runner.run(program, map.ring(), self);
            event = Event::Ran(request.run_apart(limit, seed, run));
        }
    }

    /// Gives the transaction an event, and steps it until it is the request's turn.
    pub(super) fn drive(&mut self, event: Event) -> Turn {
        self.events.push(event);
        loop {
            if let Some(turn) = self.step() {
                // What may still come belongs to an attempt that has ended.
                self.round = Round::default();
                return turn;
            }
            if self.events.is_empty() || self.round.is_open() {
                self.kept_locks.set_busy(None);
                self.unsynced = self.unsynced.max(self.round.wait(self.wake_at, &mut self.events));
            }
        }
    }

    /// Gives the transaction its events, and executes its actions.
    fn step(&mut self) -> Option<Turn> {
        let node = self.node;
        let map = node.map();
        let now = clock::now();
        let now_us = wall_clock::now_us();
        let names = &node.requests.names;
        let view = View { map: &map, well_at: node.well_at(), now_ms: now_us / 1000, names };
        self.kept_locks.set_busy(Some(now));
        for event in self.events.drain(..) {
            self.transaction.step(now, event, view, &mut self.actions);
        }
        self.kept_locks.follow(&self.transaction, &self.actions, now);
        let mut awaited = Vec::new();
        let mut unawaited = Vec::new();
        let mut turn = None;
        for action in self.actions.drain(..) {
            match action {
                Action::Send(id, to, step) => awaited.push(AwaitedStep { id, to, step }),
                Action::Tell(slot, step) => unawaited.push((slot, step)),
                Action::Settle(settlement) => node.settle(settlement),
                Action::WakeAt(at) => self.wake_at = at,
                Action::Claim(len) => {
                    let is_claimed = (self.raise_claim)(len);
                    self.events.push(if is_claimed { Event::Claimed } else { Event::NotClaimed });
                }
                Action::Run { is_long, .. } => turn = Some(Turn::Run { now_us, is_long }),
                Action::Gather => turn = Some(Turn::Gather),
                Action::Resume(supply) => turn = Some(Turn::Resume(supply)),
                Action::End(outcome) => return Some(Turn::End(outcome)),
            }
        }
        if !unawaited.is_empty() {
            node.send_in_background(unawaited, &map);
        }
        if !awaited.is_empty() {
            // This thread may sync for its steps. If that hangs, the locks must end.
            self.kept_locks.set_busy(None);
            self.round = node.send_round(awaited, &map, &mut self.events);
        }
        turn
    }
}

/// Calls `work` in the middle of a run. It may step the state machine, which executes other
/// requests, so nothing of the run may stay with the thread.
fn outside_the_run<R: Routable, T>(work: impl FnOnce() -> T) -> T {
    R::suspend_run(|| wall_clock::in_the_present(work))
}

impl<R: Routable> RunHost for Coordinator<'_, R> {
    fn read_unchecked(&mut self, slot: SlotId, read: &Read) -> Option<Answer> {
        answer_unchecked(&self.node.store, slot, read)
    }

    fn read_by_permit(&mut self, slot: SlotId, read: &Read) -> Option<Answer> {
        let node = self.node;
        // No sync is awaited: a page counts only with its head's version, which a step reads too.
        let try_permit =
            || answer_by_permit(&node.store, &node.permits, slot, read, clock::now, || true);
        if let Some(answer) = try_permit() {
            return Some(answer);
        }
        let map = node.map();
        if !map.slot(slot).is_member(node.id) {
            return None;
        }
        outside_the_run::<R, _>(|| node.want_permits(std::iter::once(slot), &map));
        try_permit()
    }

    fn free_len(&self) -> u64 {
        self.node.store.room().unwrap_or(0)
    }

    fn read_busy_copy(&mut self, slot: SlotId, read: &Read) -> Option<Answer> {
        if !self.node.borrow_map().slot(slot).is_member(self.node.id) {
            return None;
        }
        self.node
            .read_stored(|server, storage| server.read_busy_copy(clock::now(), slot, read, storage))
    }

    fn wait(&mut self, need: Need) -> Option<Supply> {
        match outside_the_run::<R, _>(|| self.drive(Event::Needs(need))) {
            Turn::Resume(supply) => supply,
            Turn::Gather | Turn::Run { .. } | Turn::End(_) => unreachable!("a run ends first"),
        }
    }
}

impl Node {
    /// Returns whether no single primary can execute a request that names these keys. One that may
    /// not leave this server can be executed here only as a transaction.
    pub fn is_spanning<'k>(&self, keys: impl Iterator<Item = &'k [u8]>, may_leave: bool) -> bool {
        if self.requests.routing.is_standalone {
            return false;
        }
        if !may_leave {
            return true;
        }
        let mut slots = keys.map(|key| self.slot_of(token_of(key)));
        let Some(first) = slots.next() else { return true };
        let has_other_slot = slots.by_ref().take(KEY_COUNT_MAX - 1).any(|slot| slot != first);
        // A request with more keys goes to the coordinator too, which works in pieces.
        has_other_slot || slots.next().is_some()
    }

    /// Executes a request as a transaction, and waits for it. Its outcome is the only one of `batch`.
    pub(super) fn transact(
        self: &Arc<Self>,
        request: &mut impl Routable,
        tried: &router::Try,
        batch: &Batch,
        raise_claim: &mut dyn FnMut(usize) -> bool,
    ) {
        let attempt = Attempt::of(tried, 0);
        let plan = request.plan();
        let kind = CallKind::of(request.command().shape, &plan.keys);
        let plan = Plan {
            request: plan.request.or(attempt.request),
            small_len_max: if attempt.may_be_large { None } else { Some(LARGE_REPLY_LEN) },
            claimed_len: tried.claimed_len,
            own: Some(self.id),
            is_standalone: self.requests.routing.is_standalone,
            ..plan
        };
        let mut transaction = Transaction::with_limits(plan, request.limits());
        transaction.lock_early(self.hot_keys().get(kind));
        let mut coordinator = Coordinator::new(self, transaction, raise_claim);
        let outcome = coordinator.execute(request, attempt);
        let Coordinator { transaction, unsynced, .. } = coordinator;
        if let router::Outcome::Replied(Reply::Updated { .. }) = outcome {
            self.hot_keys().note(kind, transaction.undeclared_keys());
        } else {
            self.hot_keys().forget(kind);
        }
        match outcome {
            router::Outcome::Replied(reply) => batch.add([(0, Outcome::Replied(reply))], unsynced),
            router::Outcome::Large(len) => batch.add([(0, Outcome::Large(len))], None),
        }
    }

    pub(super) fn hot_keys(&self) -> MutexGuard<'_, HotKeys> {
        self.requests.hot_keys.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns what this server has counted of transactions.
    pub fn transaction_counts(&self) -> TransactionCounts {
        self.inspect(|core| core.machine().transaction_counts(clock::now()))
    }
}
