//! Coordinates [transactions](cluster::txn) for this server's clients.
//!
//! The connection's thread steps a [`Transaction`], has its steps sent (`steps.rs`), waits for their
//! replies, and runs the request on the values that they bring.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use cluster::txn::{Action, Event, KEY_COUNT_MAX, Plan, Ran, Transaction, View};
use cluster::{Map, Time, TransactionCounts, router};
use names::token_of;
use net::LARGE_REPLY_LEN;

use crate::node::Node;
use crate::request::batch::{Batch, Outcome};
use crate::request::operations::Task;
use crate::request::routable::{Attempt, Routable};
use crate::request::steps::{AwaitedStep, Round};
use crate::{clock, simulation, wall_clock};

/// Pause between two checks whether votes are resolved: a fraction of a sync.
const VOTE_CHECK_EVERY: Duration = Duration::from_micros(200);

/// A transaction under way.
struct Coordinator<'a, R> {
    node: &'a Arc<Node>,
    request: &'a mut R,
    attempt: Attempt,
    transaction: Transaction,
    /// All runs of the request draw the same random numbers.
    seed: u64,
    /// What the transaction has not been told yet.
    events: Vec<Event>,
    round: Round,
    wake_at: Time,
}

impl<R: Routable> Coordinator<'_, R> {
    /// Gives the transaction its events, and executes its actions. Returns its outcome if it has
    /// ended. `actions` is only lent for its memory.
    fn step(&mut self, actions: &mut Vec<Action>) -> Option<router::Outcome> {
        let node = self.node;
        let map = node.map();
        let now = clock::now();
        let now_us = wall_clock::now_us();
        let names = &node.requests.names;
        let view = View { map: &map, well_at: node.well_at(), now_ms: now_us / 1000, names };
        for event in self.events.drain(..) {
            self.transaction.step(now, event, view, actions);
        }
        let mut awaited = Vec::new();
        let mut unawaited = Vec::new();
        for action in actions.drain(..) {
            match action {
                Action::Send(id, to, step) => awaited.push(AwaitedStep { id, to, step }),
                Action::Tell(slot, step) => unawaited.push((slot, step)),
                Action::Settle(settlement) => node.settle(settlement),
                Action::WakeAt(at) => self.wake_at = at,
                Action::Run { is_long, .. } => {
                    if self.transaction.has_new_time() {
                        self.request.fix_time(now_us);
                    }
                    let ran = if is_long { self.run_long(&map) } else { self.run(&map, None) };
                    self.events.push(Event::Ran(ran));
                }
                Action::End(outcome) => return Some(outcome),
            }
        }
        if !unawaited.is_empty() {
            node.send_in_background(unawaited, &map);
        }
        if !awaited.is_empty() {
            self.round = node.send_round(awaited, &map, &mut self.events);
        }
        None
    }

    /// Runs the request on the values that the transaction has fetched.
    fn run(&self, map: &Map, long_limit: Option<Duration>) -> Ran {
        let Task::Run { program, .. } = self.request.task(self.attempt) else {
            unreachable!("a put has one key")
        };
        self.request.run_apart(long_limit, self.seed, || self.transaction.run(program, map))
    }

    /// Runs a request that has proved long, while another thread renews the transaction's locks.
    fn run_long(&self, map: &Map) -> Ran {
        let Self { node, transaction, .. } = self;
        if simulation::is_on() {
            // A simulated run ends before its first renewal.
            return self.run(map, Some(node.requests.long_run_max));
        }
        let (running, ended) = crossbeam_channel::bounded::<()>(0);
        let renew = move || {
            while ended.recv_timeout(Transaction::RENEW_EVERY).is_err_and(|it| it.is_timeout()) {
                node.send_in_background(transaction.renewals().collect(), &node.map());
            }
        };
        thread::scope(|scope| {
            // The thread ends when this is dropped, also after a panic.
            let _running = running;
            // If it cannot be started, the locks may be lost, which only costs an attempt.
            let _renewer = thread::Builder::new().name("renew".into()).spawn_scoped(scope, renew);
            self.run(map, Some(node.requests.long_run_max))
        })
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
        // A request with more keys goes to the coordinator too, which enforces the limit.
        has_other_slot || slots.next().is_some()
    }

    /// Executes a request as a transaction, and waits for it. Its outcome is the only one of `batch`.
    pub(super) fn transact(
        self: &Arc<Self>,
        request: &mut impl Routable,
        tried: &router::Try,
        batch: &Batch,
    ) {
        let attempt = Attempt::of(tried, 0);
        let plan = request.plan();
        let transaction = Transaction::new(Plan {
            request: plan.request.or(attempt.request),
            small_len_max: if attempt.may_be_large { None } else { Some(LARGE_REPLY_LEN) },
            claimed_len: tried.claimed_len,
            own: Some(self.id),
            is_standalone: self.requests.routing.is_standalone,
            ..plan
        });
        let mut coordinator = Coordinator {
            node: self,
            request,
            attempt,
            transaction,
            seed: fastrand::u64(..),
            events: vec![Event::Tick],
            round: Round::default(),
            wake_at: Time(0),
        };
        let mut actions = Vec::new();
        let mut unsynced = None;
        let outcome = loop {
            if let Some(outcome) = coordinator.step(&mut actions) {
                break outcome;
            }
            let Coordinator { events, round, wake_at, .. } = &mut coordinator;
            if events.is_empty() || round.is_open() {
                unsynced = unsynced.max(round.wait(*wake_at, events));
            }
        };
        match outcome {
            router::Outcome::Replied(reply) => batch.add([(0, Outcome::Replied(reply))], unsynced),
            router::Outcome::Large(len) => batch.add([(0, Outcome::Large(len))], None),
        }
    }

    /// Waits until the changes of transactions whose clients may have been answered are published here.
    /// Lists and counts of keys need that, since they do not look at votes.
    pub fn await_votes(&self) {
        let at = clock::now();
        while self.inspect(|core| core.machine().has_vote_from_before(at, clock::now())) {
            clock::sleep(VOTE_CHECK_EVERY);
        }
    }

    /// Returns what this server has counted of transactions.
    pub fn transaction_counts(&self) -> TransactionCounts {
        self.inspect(|core| core.machine().transaction_counts(clock::now()))
    }
}
