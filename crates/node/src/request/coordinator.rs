//! Coordinates the [batches](cluster::execution_paths::batch) of this server's clients. A batch
//! runs requests as one transaction at the client's server, so they can use keys of any slot.
//!
//! A connection's thread drives the batch's state machine: it sends the transaction's steps to the
//! primaries (`steps.rs`), waits for their replies, and runs the requests. When a run needs a
//! record that it lacks, the same thread drives the state machine from within the run.
//!
//! A run may wait for a listing of keys. A listing waits only for votes and pending records, which
//! wait for no lock, so two such runs cannot deadlock (R88).

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cluster::execution_paths::CallHistory;
use cluster::execution_paths::batch::{Batch, ConnectionMembers, GroupId, Shared};
use cluster::txn::{
    Answer, CopyCheck, Need, Plan, Read, RunHost, Supply, TxnAction, TxnEvent, TxnView,
};
use cluster::{SlotId, Time, TransactionCounts, router};
use net::LARGE_REPLY_LEN;

use crate::node::Node;
use crate::request::front_end::BatchRequest;
use crate::request::lock_keeper::KeptLocks;
use crate::request::mailbox::Address;
use crate::request::server::{RequestHost, RequestState};
use crate::request::steps::{
    OutgoingStep, SentRound, send_in_background, send_round, want_permits,
};
use crate::{clock, simulation, wall_clock};

/// A run that waits this long for other servers makes its attempt *long*, just like a script that
/// computes this long (R88). A long attempt prolongs its locks (R61).
const LONG_WAIT: Duration = Duration::from_millis(100);

/// Drives one batch of requests of type `R` to its outcome.
pub(super) struct Coordinator<'a, H, R> {
    host: &'a Arc<H>,
    pub(super) batch: Batch<'a, Address>,
    kept_locks: KeptLocks,
    raise_claim: &'a mut dyn FnMut(usize) -> bool,
    /// The events that the transaction has not been given yet.
    events: Vec<TxnEvent>,
    actions: Vec<TxnAction>,
    round: SentRound,
    wake_at: Time,
    /// On a standalone server, the position in its writes that must be synced before the client
    /// learns of the outcome.
    pub(super) unsynced: Option<u64>,
    request: PhantomData<R>,
}

/// Why the coordinator stops stepping the transaction for now.
enum Turn {
    Run { now_us: u64 },
    Resume(Option<Supply>),
    End(router::TryOutcome),
}

impl<'a, H: RequestHost, R: BatchRequest> Coordinator<'a, H, R> {
    pub(super) fn new(
        host: &'a Arc<H>,
        batch: Batch<'a, Address>,
        kept_locks: KeptLocks,
        raise_claim: &'a mut dyn FnMut(usize) -> bool,
    ) -> Self {
        Self {
            host,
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
                self.host.requests().repeated_run_count.fetch_add(1, Ordering::Relaxed);
            }
            has_run = true;
            let ended = run.execute(self.host.borrow_map().ring(), self, &clock::now);
            event = self.batch.end_run(ended);
            simulation::with(|it| {
                it.note_batch_run(self.batch.group().map(|it| it.replies().collect()))
            });
        }
    }

    /// Gives the transaction an event, and steps it until a request must run or resume, or the
    /// transaction ends.
    fn drive(&mut self, event: TxnEvent) -> Turn {
        if self.kept_locks.take_long() {
            self.events.push(TxnEvent::ProvedLong);
        }
        self.events.push(event);
        loop {
            if let Some(turn) = self.step() {
                // Any reply that is still outstanding belongs to an attempt that has ended.
                self.round = SentRound::default();
                return turn;
            }
            if self.events.is_empty() || self.round.is_open() {
                self.kept_locks.set_busy(None);
                let unsynced = self.round.wait(&**self.host, self.wake_at, &mut self.events);
                self.unsynced = self.unsynced.max(unsynced);
            }
        }
    }

    /// Gives the transaction its events, and executes its actions.
    fn step(&mut self) -> Option<Turn> {
        let host = self.host;
        let mut shared = host.requests();
        let map = host.borrow_map();
        let now = clock::now();
        let now_us = wall_clock::now_us();
        let names = &shared.names;
        let view = TxnView { map: &map, well_at: host.well_at(), now_ms: now_us / 1000, names };
        self.kept_locks.set_busy(Some(now));
        for event in self.events.drain(..) {
            self.batch.step(now, event, view, &mut shared, &mut self.actions);
        }
        self.kept_locks.follow(self.batch.transaction(), &self.actions, now);
        // Sort the actions: steps whose replies are awaited, steps whose replies are not, and what
        // this thread does itself.
        let is_awaited = |action: &&TxnAction| matches!(action, TxnAction::Send(..));
        let mut awaited = Vec::with_capacity(self.actions.iter().filter(is_awaited).count());
        let mut unawaited = Vec::new();
        let mut turn = None;
        for action in self.actions.drain(..) {
            match action {
                TxnAction::Send(id, to, step) => {
                    awaited.push(OutgoingStep { to: Some(to), slot: id.slot, step, id: Some(id) })
                }
                TxnAction::Tell(slot, step) => unawaited.push((slot, step)),
                TxnAction::Settle(settlement) => host.settle(settlement),
                TxnAction::WakeAt(at) => self.wake_at = at,
                TxnAction::Claim(len) => {
                    // A shared group on a standalone server gets no claim. Claiming memory there
                    // first queues the replies that the leader's connection holds back, which may
                    // wait for the leader's client. The group's other connections must not wait for
                    // that client.
                    let may_claim = !shared.routing.is_standalone || !self.batch.is_shared();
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
        // Send the steps, together for each server.
        if !unawaited.is_empty() {
            send_in_background(host, unawaited, &map);
        }
        if !awaited.is_empty() {
            // This thread may sync the disk for its steps. Stop the ticker's renewals, so that the
            // locks expire if that sync hangs.
            self.kept_locks.set_busy(None);
            self.round = send_round(host, awaited, &map, &mut self.events);
        }
        turn
    }
}

/// Calls `work` in the middle of a run. `work` may step the state machine, which executes other
/// requests on this thread. So the run's thread-local state is set aside meanwhile.
fn outside_the_run<R: BatchRequest, T>(work: impl FnOnce() -> T) -> T {
    R::suspend_run(|| records::held_time::in_the_present(work))
}

impl<H: RequestHost, R: BatchRequest> RunHost for Coordinator<'_, H, R> {
    fn has_copy(&mut self, slot: SlotId) -> bool {
        self.host.borrow_map().slot(slot).is_member(self.host.requests().routing.own)
    }

    /// Reads this server's copy without waiting for a sync. That is safe because a page is valid
    /// only together with its head's version, and a step reads that version too.
    fn read_copy(&mut self, slot: SlotId, read: &Read, check: CopyCheck) -> Option<Answer> {
        if check != CopyCheck::None && !self.has_copy(slot) {
            return None;
        }
        let host = self.host;
        let answer = host.read_copy(slot, read, check);
        if answer.is_some() || check != CopyCheck::Permit {
            return answer;
        }
        outside_the_run::<R, _>(|| want_permits(host, std::iter::once(slot)));
        host.read_copy(slot, read, check)
    }

    fn ask_servers(&mut self, ask: &mut dyn FnMut()) {
        outside_the_run::<R, _>(|| {
            self.kept_locks.set_long_from(clock::now() + LONG_WAIT);
            self.host.ask_servers(ask);
            self.kept_locks.cancel_long();
        });
    }

    fn free_len(&self) -> u64 {
        self.host.free_len()
    }

    fn wait(&mut self, need: Need) -> Option<Supply> {
        match outside_the_run::<R, _>(|| self.drive(TxnEvent::Needs(need))) {
            Turn::Resume(supply) => supply,
            Turn::Run { .. } | Turn::End(_) => unreachable!("a run ends first"),
        }
    }
}

impl Shared<Address> for &RequestState {
    fn close(&mut self, id: GroupId) -> Vec<ConnectionMembers<Address>> {
        self.groups.registry().close(id)
    }

    fn with_history<T>(&mut self, work: impl FnOnce(&mut CallHistory) -> T) -> T {
        work(&mut self.history())
    }
}

/// Completes a batch's plan with this server's id and limits.
pub(super) fn complete_plan(shared: &RequestState, plan: Plan, quota_len: usize) -> Plan {
    Plan {
        small_len_max: Some(LARGE_REPLY_LEN.min(quota_len)),
        own: Some(shared.routing.own),
        is_standalone: shared.routing.is_standalone,
        ..plan
    }
}

impl Node {
    /// Returns this server's counts of transactions.
    pub fn transaction_counts(&self) -> TransactionCounts {
        self.inspect(|core| core.machine().transaction_counts(clock::now()))
    }
}
