//! Sends the steps of transactions to their slots' primaries, with one request for each server.
//!
//! ```text
//! a round ─┬─▶ an optimistic read with a permit: answered at once
//!          ├─▶ one request to each other server (`peer/step_link.rs`)
//!          └─▶ this server's state machine
//! ```
//!
//! A *round* here is the steps that are sent together. A coordinator waits for its [`SentRound`].
//! No thread waits for a *settlement*, the rounds that end an attempt: the last reply of one round
//! begins the next.

use std::collections::BTreeMap;
use std::sync::Arc;

use bitcask::Intent;
use cluster::txn::{CopyCheck, Lock, Settlement, Step, StepId, TxnEvent};
use cluster::{Map, Reply, ServerId, SlotId, Time};

use crate::clock;
use crate::node::Node;
use crate::request::operations::{Operation, Task};
use crate::request::outcomes::{OperationOutcome, Outcomes, ReplyTo};
use crate::request::server::{RequestHost, wait_until};
use crate::storage::reads::get;

/// A round rarely has more steps for one server than this.
const USUAL_STEP_COUNT: usize = 32;

/// Steps with their slots.
pub type Steps = Vec<(SlotId, Step)>;

/// Whether the thread that sends steps waits for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The thread waits for the steps, so it may execute them itself.
    Awaited,
    /// The thread has other work, and does not wait.
    Background,
}

/// A step that is about to be sent.
pub(super) struct OutgoingStep {
    /// The slot's primary; `None` if it has none.
    pub(super) to: Option<ServerId>,
    pub(super) slot: SlotId,
    pub(super) step: Step,
    /// The step's id, if a coordinator needs its reply.
    pub(super) id: Option<StepId>,
}

/// The steps of a round that go to one server.
struct ServerSteps {
    ids: Vec<StepId>,
    steps: Steps,
}

impl ServerSteps {
    /// Returns empty lists with capacity for one server's usual part of a round of `step_count`
    /// steps.
    fn of_round(step_count: usize) -> Self {
        let count = step_count.min(USUAL_STEP_COUNT);
        Self { ids: Vec::with_capacity(count), steps: Vec::with_capacity(count) }
    }
}

/// The steps that a coordinator has sent together.
#[derive(Default)]
pub(super) struct SentRound {
    /// The steps' ids, in the order of their outcomes in `batch`. Empty when all replies have
    /// arrived.
    ids: Vec<StepId>,
    batch: Arc<Outcomes>,
}

impl SentRound {
    /// Returns whether replies are outstanding.
    pub(super) fn is_open(&self) -> bool {
        !self.ids.is_empty()
    }

    /// Waits for the replies, at most until `wake_at`. Adds the replies to `events`, and a tick if
    /// the wait timed out. Returns the position that must be synced before the client learns of the
    /// replies.
    pub(super) fn wait(
        &mut self,
        host: &impl RequestHost,
        wake_at: Time,
        events: &mut Vec<TxnEvent>,
    ) -> Option<u64> {
        // If there are no steps, the coordinator is pausing before a retry, so wait until
        // `wake_at`.
        let is_complete = wait_until(host, wake_at, || self.is_open() && self.batch.poll());
        events.reserve(self.ids.len());
        self.batch.take(|index, outcome| {
            if let Some(id) = self.ids.get(index) {
                events.push(TxnEvent::Replied(*id, outcome.into_reply()));
            }
        });
        if is_complete {
            self.ids.clear();
        } else {
            events.push(TxnEvent::Tick);
        }
        self.batch.unsynced()
    }
}

/// Sends a round. An optimistic read that a permit can answer is not sent: its reply is added to
/// `events` at once.
pub(super) fn send_round(
    host: &Arc<impl RequestHost>,
    mut steps: Vec<OutgoingStep>,
    map: &Map,
    events: &mut Vec<TxnEvent>,
) -> SentRound {
    want_permits(
        host,
        steps.iter().filter(|it| matches!(it.step, Step::Look(_))).map(|it| it.slot),
    );
    steps.retain(|OutgoingStep { slot, step, id, .. }| {
        let (Step::Look(read), Some(id)) = (step, id) else { return true };
        let answer = host.read_copy(*slot, read, CopyCheck::Permit);
        let Some(answer) = answer.filter(|_| host.await_slot_sync(*slot)) else { return true };
        let has_written = false;
        events.push(TxnEvent::Replied(*id, Reply::answered(answer, has_written)));
        false
    });
    send_by_server(host, steps.into_iter(), map, Delivery::Awaited)
}

/// Sends steps to their primaries without waiting. Returns the batch in which their outcomes will
/// arrive, in any order.
pub(super) fn send_in_background(
    host: &Arc<impl RequestHost>,
    steps: Steps,
    map: &Map,
) -> Arc<Outcomes> {
    let to_primary =
        |(slot, step)| OutgoingStep { to: map.slot(slot).primary_id(), slot, step, id: None };
    send_by_server(host, steps.into_iter().map(to_primary), map, Delivery::Background).batch
}

/// Sends each server its steps together.
fn send_by_server(
    host: &Arc<impl RequestHost>,
    steps: impl ExactSizeIterator<Item = OutgoingStep>,
    map: &Map,
    delivery: Delivery,
) -> SentRound {
    let step_count = steps.len();
    let mut round =
        SentRound { ids: Vec::with_capacity(step_count), batch: Outcomes::unordered(step_count) };
    let mut shares = BTreeMap::new();
    for OutgoingStep { to, slot, step, id } in steps {
        // This server comes last, because this thread may sync the disk for the local steps.
        let is_own = to == Some(host.requests().routing.own);
        let share = shares.entry((is_own, to)).or_insert_with(|| ServerSteps::of_round(step_count));
        share.ids.extend(id);
        share.steps.push((slot, step));
    }
    let mut first_index = 0;
    for ((_, to), ServerSteps { ids, steps }) in shares {
        let reply_to = ReplyTo::new(&round.batch, first_index..first_index + steps.len());
        first_index += steps.len();
        round.ids.extend(ids);
        match to {
            Some(to) => host.send_steps(to, map, steps, reply_to, delivery),
            None => reply_to.refuse(),
        }
    }
    round
}

/// Asks for the permits that this server lacks for its copies of these slots.
pub(super) fn want_permits(host: &Arc<impl RequestHost>, slots: impl Iterator<Item = SlotId>) {
    let now = clock::now();
    let permits = host.permits();
    let lacking = slots.filter(|slot| permits.snapshot(*slot, now).is_none());
    let own = host.requests().routing.own;
    let wanted: Vec<_> =
        lacking.filter(|slot| host.borrow_map().slot(*slot).is_member(own)).collect();
    if !wanted.is_empty() {
        host.ask_permits(wanted);
    }
}

impl Node {
    /// Gives steps to this server's state machine.
    pub(super) fn execute_steps(
        self: &Arc<Self>,
        steps: &Steps,
        reply_to: &ReplyTo,
        delivery: Delivery,
    ) {
        let ReplyTo { batch, indexes } = reply_to;
        if delivery == Delivery::Background {
            self.queue_steps(steps, batch, indexes.start);
            return self.serve_inbox_in_background();
        }
        if steps.iter().any(|(_, step)| is_bulk_write(step)) {
            self.let_syncs_catch_up();
        }
        self.fetch_for(steps);
        self.submit(operations(steps, indexes.start), batch);
    }

    /// Reads the values that steps need, so that the lock is not held while a file is read.
    pub(crate) fn fetch_for(&self, steps: &[(SlotId, Step)]) {
        let reads = steps.iter().filter_map(|(slot, step)| match step {
            Step::Look(read) | Step::Lock(Lock { read, .. }) => Some((*slot, read)),
            _ => None,
        });
        let keys =
            reads.clone().flat_map(|(slot, read)| read.keys.iter().map(move |key| (slot, &**key)));
        self.prefetch(keys, Intent::Read);
        let mut buf = Vec::new();
        for (slot, read) in reads {
            let Some(extent) = read.extent() else { continue };
            if read.len_above_limit(|key| self.record_len(slot, key)).is_some() {
                continue;
            }
            for key in &read.keys {
                // An error is ignored here. It is reported when the value is needed.
                drop(get(&self.store, extent, slot, key, usize::MAX, &mut buf));
            }
        }
    }

    /// Starts a settlement's rounds. This does not wait, so any thread may call it.
    pub(crate) fn settle(self: &Arc<Self>, settlement: Settlement) {
        let batch = send_in_background(self, settlement.steps(), &self.map());
        // Use a weak reference: the node holds the batch, so a strong one would keep both alive for
        // ever.
        let node = Arc::downgrade(self);
        batch.then(Box::new(move |outcomes, _| {
            let replies: Vec<_> = outcomes.into_iter().map(OperationOutcome::into_reply).collect();
            if let Some(node) = node.upgrade()
                && let Some(next) = settlement.next(&replies)
            {
                node.settle(next);
            }
        }));
    }

    /// Queues steps in the state machine's inbox. Their outcomes go to `batch`, from `first_index`
    /// on.
    pub(crate) fn queue_steps(
        &self,
        steps: &[(SlotId, Step)],
        batch: &Arc<Outcomes>,
        first_index: usize,
    ) {
        self.enqueue(operations(steps, first_index), batch);
        // Most steps must not wait in the inbox for a running sync. The exceptions are a synced
        // write, which needs the next sync anyway, and a `Forget`, for which nobody waits.
        let is_urgent = |step: &Step| !step.needs_sync() && !matches!(step, Step::Forget(_));
        if steps.iter().any(|(_, step)| is_urgent(step)) {
            self.resume_writes();
        }
    }
}

/// Returns whether a step may be one of a large transaction's many writes.
fn is_bulk_write(step: &Step) -> bool {
    match step {
        Step::Drain(step) | Step::Timed(_, _, step) => is_bulk_write(step),
        Step::Stage(..) | Step::Vote(..) | Step::VotePart(..) | Step::Resolve(_, true) => true,
        _ => false,
    }
}

/// Returns steps as operations, whose outcomes begin at `first_index`.
fn operations(
    steps: &[(SlotId, Step)],
    first_index: usize,
) -> impl ExactSizeIterator<Item = Operation<'_>> + Clone {
    steps.iter().enumerate().map(move |(position, (slot, step))| {
        Operation::new(first_index + position, *slot, Task::Step(step))
    })
}
