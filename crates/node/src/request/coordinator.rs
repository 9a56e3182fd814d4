//! Hosts the [batches](cluster::execution::batch) of this server's clients.
//!
//! A connection's thread steps the batch, has its steps sent (`steps.rs`), waits for their replies,
//! and runs the requests. When a run waits for a record, the same thread steps the batch further,
//! from within the run.

use std::marker::PhantomData;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::execution::batch::{Batch, ConnectionMembers, GroupId, Shared};
use cluster::execution::{self, Budget, CallHistory, Choice, Exit, Profile};
use cluster::txn::{
    Answer, HeadLock, KEY_COUNT_MAX, Need, Plan, Read, RunHost, Supply, TxnAction, TxnEvent,
    TxnView,
};
use cluster::{SlotId, Time, TransactionCounts, router};
use names::token_of;
use net::LARGE_REPLY_LEN;

use crate::node::Node;
use crate::request::front_end::BatchRequest;
use crate::request::lock_keeper::KeptLocks;
use crate::request::mailbox::Address;
use crate::request::optimistic_reads::{answer_by_permit, answer_unchecked};
use crate::request::steps::{AwaitedStep, SentRound};
use crate::{clock, simulation, wall_clock};

/// A run that waits so long for other servers' answers is long, like a script of that time (R88).
const LONG_WAIT: Duration = Duration::from_millis(100);

/// A batch under way, for requests of type `R`.
pub(super) struct Coordinator<'a, R> {
    node: &'a Arc<Node>,
    pub(super) batch: Batch<'a, Address>,
    kept_locks: KeptLocks,
    raise_claim: &'a mut dyn FnMut(usize) -> bool,
    /// What the transaction has not been told yet.
    events: Vec<TxnEvent>,
    actions: Vec<TxnAction>,
    round: SentRound,
    wake_at: Time,
    /// The position that must be synced before the client learns of the outcome.
    pub(super) unsynced: Option<u64>,
    request: PhantomData<R>,
}

/// Why the transaction is stepped no further for now.
enum Turn {
    Run { now_us: u64 },
    Resume(Option<Supply>),
    End(router::TryOutcome),
}

impl<'a, R: BatchRequest> Coordinator<'a, R> {
    pub(super) fn new(
        node: &'a Arc<Node>,
        batch: Batch<'a, Address>,
        kept_locks: KeptLocks,
        raise_claim: &'a mut dyn FnMut(usize) -> bool,
    ) -> Self {
        Self {
            node,
            batch,
            kept_locks,
            raise_claim,
            events: Vec::new(),
            actions: Vec::new(),
            round: SentRound::default(),
            wake_at: Time(0),
            unsynced: None,
            request: PhantomData,
        }
    }

    /// Steps the batch and runs its requests, until there is an outcome.
    pub(super) fn execute(&mut self) -> router::TryOutcome {
        let mut event = TxnEvent::Tick;
        let mut has_run = false;
        loop {
            let run = match self.drive(event) {
                Turn::Run { now_us } => self.batch.begin_run(now_us),
                Turn::End(outcome) => return outcome,
                Turn::Resume(_) => unreachable!("no run waits"),
            };
            if has_run {
                self.node.requests.repeated_run_count.fetch_add(1, Ordering::Relaxed);
            }
            has_run = true;
            let ended = run.execute(self.node.map().ring(), self, &clock::now);
            event = self.batch.end_run(ended);
            if let Some(group) = self.batch.group() {
                simulation::with(|it| it.note_group_run(&mut group.replies()));
            }
        }
    }

    /// Gives the transaction an event, and steps it until it is the request's turn.
    fn drive(&mut self, event: TxnEvent) -> Turn {
        if self.kept_locks.take_long() {
            self.events.push(TxnEvent::ProvedLong);
        }
        self.events.push(event);
        loop {
            if let Some(turn) = self.step() {
                // What may still come belongs to an attempt that has ended.
                self.round = SentRound::default();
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
        let view = TxnView { map: &map, well_at: node.well_at(), now_ms: now_us / 1000, names };
        self.kept_locks.set_busy(Some(now));
        for event in self.events.drain(..) {
            self.batch.step(now, event, view, &mut &**node, &mut self.actions);
        }
        self.kept_locks.follow(self.batch.transaction(), &self.actions, now);
        let mut awaited = Vec::new();
        let mut unawaited = Vec::new();
        let mut turn = None;
        for action in self.actions.drain(..) {
            match action {
                TxnAction::Send(id, to, step) => awaited.push(AwaitedStep { id, to, step }),
                TxnAction::Tell(slot, step) => unawaited.push((slot, step)),
                TxnAction::Settle(settlement) => node.settle(settlement),
                TxnAction::WakeAt(at) => self.wake_at = at,
                TxnAction::Claim(len) => {
                    // On a standalone server a claim first queues the leader's held replies, which may wait
                    // for its client. Nobody else must wait for that.
                    let may_claim = !node.requests.routing.is_standalone || !self.batch.is_shared();
                    let is_claimed = may_claim && (self.raise_claim)(len);
                    self.events.push(if is_claimed {
                        TxnEvent::Claimed
                    } else {
                        TxnEvent::NotClaimed
                    });
                }
                TxnAction::Run { .. } => turn = Some(Turn::Run { now_us }),
                TxnAction::Gather => unreachable!("the batch answers it"),
                TxnAction::Resume(supply) => turn = Some(Turn::Resume(supply)),
                TxnAction::End(outcome) => return Some(Turn::End(outcome)),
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
fn outside_the_run<R: BatchRequest, T>(work: impl FnOnce() -> T) -> T {
    R::suspend_run(|| records::held_time::in_the_present(work))
}

impl<R: BatchRequest> RunHost for Coordinator<'_, R> {
    fn has_copy(&mut self, slot: SlotId) -> bool {
        self.node.borrow_map().slot(slot).is_member(self.node.id)
    }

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

    fn ask_servers(&mut self, ask: &mut dyn FnMut()) {
        outside_the_run::<R, _>(|| {
            self.kept_locks.set_long_from(clock::now() + LONG_WAIT);
            ask();
            self.kept_locks.cancel_long();
        });
    }

    fn free_len(&self) -> u64 {
        self.node.store.room().unwrap_or(0)
    }

    fn read_busy_copy(&mut self, slot: SlotId, read: &Read, head: HeadLock) -> Option<Answer> {
        if !self.has_copy(slot) {
            return None;
        }
        self.node.read_stored(|server, storage| {
            server.read_busy_copy(clock::now(), slot, read, head, storage)
        })
    }

    fn wait(&mut self, need: Need) -> Option<Supply> {
        match outside_the_run::<R, _>(|| self.drive(TxnEvent::Needs(need))) {
            Turn::Resume(supply) => supply,
            Turn::Run { .. } | Turn::End(_) => unreachable!("a run ends first"),
        }
    }
}

impl Shared<Address> for &Node {
    fn close(&mut self, now: Time, id: GroupId) -> Vec<ConnectionMembers<Address>> {
        self.requests.groups.registry().close(now, id)
    }

    fn with_history<T>(&mut self, work: impl FnOnce(&mut CallHistory) -> T) -> T {
        work(&mut self.history())
    }
}

impl Node {
    /// Returns a batch's plan with what this server adds.
    pub(super) fn complete_plan(&self, plan: Plan, quota_len: usize) -> Plan {
        Plan {
            small_len_max: Some(LARGE_REPLY_LEN.min(quota_len)),
            own: Some(self.id),
            is_standalone: self.requests.routing.is_standalone,
            ..plan
        }
    }

    pub(super) fn history(&self) -> MutexGuard<'_, CallHistory> {
        self.requests.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns what this server has counted of transactions.
    pub fn transaction_counts(&self) -> TransactionCounts {
        self.inspect(|core| core.machine().transaction_counts(clock::now()))
    }
}

#[doc(hidden)]
impl Node {
    /// Chooses the way of a request at this server.
    #[inline(always)]
    pub fn choose_way(&self, profile: Profile, budget: &Budget) -> Choice {
        execution::choose(profile, || self.borrow_map(), self.requests.routing, budget)
    }

    /// Returns why the last call of a script would not have fitted into a short write.
    pub fn last_exit_of(&self, shape: u64) -> Option<Exit> {
        self.history().exit_of(shape)
    }

    /// Returns whether no single primary can execute a request that names these keys. One that may
    /// not leave this server can be executed here only as a transaction.
    pub fn needs_batch<'k>(&self, keys: impl Iterator<Item = &'k [u8]>, may_leave: bool) -> bool {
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
}
