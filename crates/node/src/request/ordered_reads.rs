//! Answers the reads of one round (the tries that a connection starts together) in their order. A
//! read that lacks a permit must wait for one, and later reads must not overtake it.

use std::sync::Arc;
use std::time::Duration;

use cluster::router::Access;
use cluster::{Event, Refusal, Reply, SlotId, Time};
use net::LARGE_REPLY_LEN;
use smallvec::SmallVec;

use crate::clock;
use crate::node::Node;
use crate::request::front_end::{Attempt, LocalRequest};
use crate::request::operations::{Operation, Task};
use crate::request::outcomes::{OperationOutcome, Outcomes};
use crate::request::quota::RoundReplies;

/// How long reads wait for the state machine's replies: far longer than the state machine lets a
/// read wait for leases.
const PERMIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// The outcomes that are known at once, each with its position in its batch.
pub(super) type KnownOutcomes = SmallVec<(usize, OperationOutcome), 1>;

/// A read that has no outcome yet.
pub(super) struct WaitingRead<'r, R> {
    /// The position of its outcome in its batch.
    pub(super) index: usize,
    pub(super) request: &'r R,
    pub(super) attempt: Attempt,
}

impl<R: LocalRequest> WaitingRead<'_, R> {
    fn slot(&self) -> SlotId {
        self.request.route().slot
    }

    /// Returns `false` for a query about a whole server, which no permit covers.
    fn has_key(&self) -> bool {
        !self.request.key().is_empty()
    }

    /// Returns whether the read may need several records. Such a read asks for its permits itself.
    fn needs_run(&self) -> bool {
        self.request.route().access == Access::Inspect
    }

    /// Returns the read's outcome, unless this server may not answer it now. A read beyond the
    /// round's quota is postponed, and those behind it are refused.
    fn answer_within(&self, node: &Arc<Node>, round: &mut ReadRound) -> Option<OperationOutcome> {
        if self.attempt.is_first {
            *round = ReadRound::default();
        }
        if round.replies.would_exceed(self.attempt.quota, 0) {
            let is_behind = std::mem::replace(&mut round.is_halted, true);
            let put_off = OperationOutcome::Large(0);
            return Some(if is_behind {
                OperationOutcome::refused(Refusal::Stopped)
            } else {
                put_off
            });
        }
        let outcome = node
            .try_as_read(self.request, self.attempt)
            .or_else(|| if self.needs_run() { None } else { self.postponed(node) });
        outcome.inspect(|outcome| round.replies.add_outcome(outcome))
    }

    /// Returns `Large` if the read must first claim memory for a paged string (R91). The key's own
    /// record is only the head, so its length does not show the string's size.
    fn postponed(&self, node: &Node) -> Option<OperationOutcome> {
        if self.attempt.may_be_large || !node.has_paged_string(self.slot(), self.request.key()) {
            return None;
        }
        let len = node.fetch_short_values(self.request);
        if len >= LARGE_REPLY_LEN { Some(OperationOutcome::Large(len)) } else { None }
    }

    fn as_update(&self) -> Operation<'_> {
        Operation {
            index: self.index,
            slot: self.slot(),
            task: self.request.task(Attempt { quota: self.attempt.quota, ..Attempt::default() }),
            durability: self.request.durability(),
        }
    }
}

/// The state of a round's reads that have been answered so far.
#[derive(Default)]
struct ReadRound {
    replies: RoundReplies,
    is_halted: bool,
}

/// A key that the state machine reads itself.
struct Get<'a> {
    /// The position of the key's read among the waiting reads.
    position: usize,
    operation: Operation<'a>,
}

impl Node {
    /// Answers reads. The first one without a permit makes all later ones wait, so that none
    /// overtakes it. An outcome goes to `ended` if it is known at once, and otherwise to `batch`.
    /// Returns whether a read of the last round was postponed because the quota was used up.
    pub(super) fn read_in_order<R: LocalRequest>(
        self: &Arc<Self>,
        mut reads: &[WaitingRead<'_, R>],
        ended: &mut KnownOutcomes,
        batch: &Arc<Outcomes>,
    ) -> bool {
        // Answer the leading reads that have permits.
        let mut round = ReadRound::default();
        while let [read, rest @ ..] = reads
            && let Some(outcome) = read.answer_within(self, &mut round)
        {
            ended.push((read.index, outcome));
            reads = rest;
        }
        // Ask for the permits of the other reads, and try again. A primary executes the remaining
        // reads as updates.
        let Some(first_slot) = reads.first().map(WaitingRead::slot) else { return round.is_halted };
        let refusals = self.ask_for_permits(reads);
        for (position, (read, refusal)) in reads.iter().zip(refusals).enumerate() {
            // The first of these reads has just failed, so do not retry the multi-record reads in
            // its slot. They would only take the state machine's lock to ask for the permit again.
            let answer = if read.needs_run() && read.slot() == first_slot && !round.is_halted {
                None
            } else {
                read.answer_within(self, &mut round)
            };
            if let Some(outcome) = answer.or(refusal) {
                ended.push((read.index, outcome));
            } else if read.has_key() && self.map().slot(read.slot()).primary_id() == Some(self.id) {
                // A slot has no permit while it has an open vote (R42), and a permit does not cover a
                // key whose relaxed write is not committed yet (R141). For a busy key that may last,
                // so this read and all later ones run as updates.
                let mut updates = Vec::new();
                for read in reads.iter().skip(position) {
                    match read.postponed(self) {
                        Some(outcome) => ended.push((read.index, outcome)),
                        None => updates.push(read.as_update()),
                    }
                }
                if !updates.is_empty() {
                    self.submit(updates.iter().copied(), batch);
                }
                break;
            } else {
                ended.push((read.index, OperationOutcome::refused(Refusal::Stopped)));
            }
        }
        round.is_halted
    }

    /// Asks the state machine for the permits of these reads. Returns each read's refusal, if it
    /// has one.
    ///
    /// At a primary the state machine reads the key itself, because it can wait for leases. It also
    /// reads the key when a read has failed despite a permit, so that it notices a damaged copy and
    /// has that copy replaced (R4).
    fn ask_for_permits<R: LocalRequest>(
        self: &Arc<Self>,
        reads: &[WaitingRead<'_, R>],
    ) -> Vec<Option<OperationOutcome>> {
        let map = self.map();
        let now = clock::now();
        let mut gets = Vec::new();
        let mut wanted = Vec::new();
        for (position, read) in reads.iter().enumerate() {
            let slot = read.slot();
            if !read.has_key() || read.needs_run() || !self.permits.covers(slot, read.request.key())
            {
                continue;
            }
            let has_permit = self.permits.snapshot(slot, now).is_some();
            let needs_get = if has_permit {
                read.request.read(self, Attempt::default()).is_err()
            } else {
                // A get reads all of a long string, and counts as a use for eviction (R94). A
                // command that must avoid either runs as an update if it has to wait.
                let may_get = read.request.is_use() && !read.request.needs_only_outline();
                may_get && map.slot(slot).primary_id() == Some(self.id)
            };
            if needs_get {
                let task = Task::Get(read.request.key());
                gets.push(Get { position, operation: Operation::new(gets.len(), slot, task) });
            } else {
                wanted.push(Event::PermitWanted(slot));
            }
        }
        if !wanted.is_empty() {
            self.run(|core| core.step_all(wanted));
        }
        let mut refusals: Vec<_> = reads.iter().map(|_| None).collect();
        if !gets.is_empty() {
            self.execute_gets(&gets, now, &mut refusals);
        }
        refusals
    }

    /// Makes the state machine read keys, and stores each outcome that is not a value in
    /// `refusals`.
    fn execute_gets(
        self: &Arc<Self>,
        gets: &[Get<'_>],
        begun_at: Time,
        refusals: &mut [Option<OperationOutcome>],
    ) {
        let batch = Outcomes::unordered(gets.len());
        self.submit(gets.iter().map(|get| get.operation), &batch);
        // Wait in a loop, because a parked thread may wake early.
        while !batch.wait(PERMIT_WAIT_MAX) && clock::now().since(begun_at) < PERMIT_WAIT_MAX {}
        batch.take(|index, outcome| {
            if !matches!(outcome, OperationOutcome::Replied(Reply::Value(_)))
                && let Some(get) = gets.get(index)
                && let Some(refusal) = refusals.get_mut(get.position)
            {
                *refusal = Some(outcome);
            }
        });
    }
}
