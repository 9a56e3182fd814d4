//! Brings the steps of transactions to their primaries.
//!
//! ```text
//! a round ─┬─▶ an optimistic read with a permit: answered at once
//!          ├─▶ one request to each other server (`peer/step_link.rs`)
//!          └─▶ this server's state machine
//! ```
//!
//! A coordinator waits for its [`SentRound`]. No thread waits for a settlement: the last reply of one
//! round begins the next.

use std::collections::BTreeMap;
use std::sync::Arc;

use bitcask::Intent;
use cluster::txn::{Answer, Lock, Read, Settlement, Step, StepId, TxnEvent};
use cluster::{Map, Reply, ServerId, SlotId, Time};

use crate::clock;
use crate::node::Node;
use crate::request::operations::{Operation, Task};
use crate::request::optimistic_reads::answer_by_permit;
use crate::request::outcomes::{OperationOutcome, Outcomes, ReplyTo};
use crate::storage::adapter::get;

/// Steps with their slots.
pub(crate) type Steps = Vec<(SlotId, Step)>;

/// A step whose reply a coordinator needs.
pub(super) struct AwaitedStep {
    pub(super) id: StepId,
    pub(super) to: ServerId,
    pub(super) step: Step,
}

/// The steps of a round that go to one server.
#[derive(Default)]
struct ServerSteps {
    ids: Vec<StepId>,
    steps: Steps,
}

/// The steps that a coordinator has sent together.
#[derive(Default)]
pub(super) struct SentRound {
    /// In the order of their outcomes in `batch`. Empty when all have come.
    ids: Vec<StepId>,
    batch: Arc<Outcomes>,
}

impl SentRound {
    /// Returns whether replies are outstanding.
    pub(super) fn is_open(&self) -> bool {
        !self.ids.is_empty()
    }

    /// Waits for the replies, at most until `wake_at`, and adds what has happened to `events`. Returns
    /// the position that must be synced before the client learns of it.
    pub(super) fn wait(&mut self, wake_at: Time, events: &mut Vec<TxnEvent>) -> Option<u64> {
        if !self.is_open() {
            // The coordinator pauses before it tries again.
            clock::sleep(wake_at.since(clock::now()));
        }
        let mut is_complete = false;
        while !is_complete {
            let left = wake_at.since(clock::now());
            if left.is_zero() {
                break;
            }
            is_complete = self.batch.wait(left);
        }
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

impl Node {
    /// Sends a round. The replies that permits give at once are added to `events` instead.
    pub(super) fn send_round(
        self: &Arc<Self>,
        awaited: Vec<AwaitedStep>,
        map: &Map,
        events: &mut Vec<TxnEvent>,
    ) -> SentRound {
        let reads = awaited.iter().filter(|it| matches!(it.step, Step::Look(_)));
        self.want_permits(reads.map(|it| it.id.slot), map);
        let mut shares = BTreeMap::<ServerId, ServerSteps>::new();
        for AwaitedStep { id, to, step } in awaited {
            if let Step::Look(read) = &step
                && let Some(answer) = self.read_optimistically(id.slot, read)
            {
                let reply = Reply::Answered { answer: Box::new(answer), has_written: false };
                events.push(TxnEvent::Replied(id, reply));
                continue;
            }
            let share = shares.entry(to).or_default();
            share.ids.push(id);
            share.steps.push((id.slot, step));
        }
        let batch = Outcomes::unordered(shares.values().map(|share| share.ids.len()).sum());
        let own = shares.remove(&self.id);
        let mut ids = Vec::new();
        for (to, share) in shares {
            let indexes = ids.len()..ids.len() + share.ids.len();
            self.forward_steps(to, map, share.steps, ReplyTo::new(&batch, indexes));
            ids.extend(share.ids);
        }
        // This server comes last, because this thread may sync for it.
        if let Some(share) = own {
            if share.steps.iter().any(|(_, step)| is_bulk_write(step)) {
                self.let_syncs_catch_up();
            }
            self.fetch_for(&share.steps);
            self.submit(operations(&share.steps, ids.len()), &batch);
            ids.extend(share.ids);
        }
        SentRound { ids, batch }
    }

    /// Asks for the permits that this server lacks for its copies of these slots.
    pub(super) fn want_permits(self: &Arc<Self>, slots: impl Iterator<Item = SlotId>, map: &Map) {
        let now = clock::now();
        let lacking = slots.filter(|slot| self.permits.snapshot(*slot, now).is_none());
        let own = lacking.filter(|slot| map.slot(*slot).is_member(self.id));
        let wanted: Vec<_> = own.map(cluster::Event::PermitWanted).collect();
        if !wanted.is_empty() {
            self.run(|core| core.step_all(wanted));
        }
    }

    /// Answers an optimistic read by a permit, if this server has one.
    fn read_optimistically(&self, slot: SlotId, read: &Read) -> Option<Answer> {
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
                // Damage shows when the value is needed.
                drop(get(&self.store, extent, slot, key, usize::MAX, &mut buf));
            }
        }
    }

    /// Has a settlement's rounds executed. It does not wait, so any thread may call it.
    pub(crate) fn settle(self: &Arc<Self>, settlement: Settlement) {
        let batch = self.send_in_background(settlement.steps(), &self.map());
        // The node holds the batch, so a strong reference would keep both alive for ever.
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

    /// Sends steps to their primaries, and returns the batch of their outcomes, in any order.
    pub(super) fn send_in_background(self: &Arc<Self>, steps: Steps, map: &Map) -> Arc<Outcomes> {
        let batch = Outcomes::unordered(steps.len());
        let mut by_primary = BTreeMap::<_, Steps>::new();
        for (slot, step) in steps {
            by_primary.entry(map.slot(slot).primary_id()).or_default().push((slot, step));
        }
        let mut first_index = 0;
        for (primary, steps) in by_primary {
            let indexes = first_index..first_index + steps.len();
            first_index = indexes.end;
            let target = if self.is_ending() { None } else { primary };
            match target {
                Some(to) if to == self.id => {
                    self.queue_steps(&steps, &batch, indexes.start);
                    self.serve_inbox_in_background();
                }
                Some(to) => self.forward_steps(to, map, steps, ReplyTo::new(&batch, indexes)),
                None => ReplyTo::new(&batch, indexes).refuse(),
            }
        }
        batch
    }

    /// Leaves steps in the inbox. Their outcomes go to `batch`, from `first_index` on.
    pub(crate) fn queue_steps(
        &self,
        steps: &[(SlotId, Step)],
        batch: &Arc<Outcomes>,
        first_index: usize,
    ) {
        self.enqueue(operations(steps, first_index), batch);
        // A write needs the next sync anyway, and nobody waits for a `Forget`.
        let is_urgent = |step: &Step| !step.is_write() && !matches!(step, Step::Forget(_));
        if steps.iter().any(|(_, step)| is_urgent(step)) {
            self.resume_writes();
        }
    }
}

/// Returns whether a step is one of the many by which a large transaction writes.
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
    steps.iter().enumerate().map(move |(position, (slot, step))| Operation {
        index: first_index + position,
        slot: *slot,
        task: Task::Step(step),
    })
}
