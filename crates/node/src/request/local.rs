//! Executes tries at this server, for its own clients and for those of other servers alike.
//!
//! ```text
//! an update ─▶ are its values small, or is memory claimed? ─ yes ─▶ submit
//!                                                          └ no ──▶ Large, and the updates behind it are refused
//! a read ────▶ by a permit ─ none ─▶ ask the state machine for one ─▶ by the permit, as an update, or refused
//! ```
//!
//! A request of a few bytes can read, return or rewrite a value of megabytes: `GET`, `EXPIRE`,
//! `APPEND`. A batch of them would fill the memory and hold the lock for long. So each is postponed
//! until the client's server has claimed memory for it.

use std::collections::BTreeSet;
use std::sync::Arc;

use bitcask::{CACHED_LEN_MAX, Intent};
use cluster::router::Access;
use cluster::{Refusal, Reply, SlotId};
use names::cached_token_of;
use net::LARGE_REPLY_LEN;
use smallvec::SmallVec;
use spare::{LargeValue, SPARE};

use crate::node::Node;
use crate::request::front_end::{Attempt, LocalRequest};
use crate::request::operations::{Operation, Task};
use crate::request::ordered_reads::{KnownOutcomes, WaitingRead};
use crate::request::outcomes::{OperationOutcome, Outcomes};
use crate::request::quota::RoundReplies;
use crate::storage::adapter::engine_slot;

/// Lists of up to so many requests stay on the stack. It is a usual depth of pipelines.
const USUAL_COUNT: usize = 16;

impl Node {
    /// Executes tries. Each has the position of its outcome in `batch`. `is_cut` says whether an update
    /// was postponed, and is kept from call to call: those behind it must not overtake it.
    pub fn try_here<'r, R: LocalRequest + 'r>(
        self: &Arc<Self>,
        tries: impl Iterator<Item = (usize, &'r R, Attempt)> + Clone,
        batch: &Arc<Outcomes>,
        is_cut: &mut bool,
    ) {
        let slot = |request: &R| request.route().slot;
        let keys = tries.clone().map(|(_, request, _)| (slot(request), request.key()));
        self.prefetch(keys, Intent::Write);
        let mut updates = SmallVec::<[Operation<'_>; USUAL_COUNT]>::new();
        let mut reads = SmallVec::<[WaitingRead<'_, R>; 1]>::new();
        let mut ended = KnownOutcomes::new();
        let mut buf = Vec::new();
        // Whether permits have answered all earlier tries of the round.
        let mut is_leading = false;
        let mut replies = RoundReplies::default();
        for (index, request, attempt) in tries {
            if attempt.is_first {
                // A new round has its own order, and its own quota.
                replies = RoundReplies::default();
                *is_cut = false;
                is_leading = true;
            }
            if is_leading
                && attempt.is_update
                && request.route().access != Access::Write
                && !replies.would_pass(attempt.quota, 0)
                && let Some(outcome) = self.try_as_read(request, attempt)
            {
                *is_cut = matches!(outcome, OperationOutcome::Replied(Reply::Refused(_)));
                is_leading = !*is_cut;
                replies.add_outcome(&outcome);
                ended.push((index, outcome));
                continue;
            }
            // Reads at this server's replicas are of other slots, so they have no order with updates.
            is_leading &= !attempt.is_update;
            let task = if attempt.is_update { Some(request.task(attempt)) } else { None };
            let len = match task {
                // A blind put does not read the present value.
                Some(Task::Put(_) | Task::Timed { .. }) => 0,
                Some(_) => self.fetch_short_values(request),
                None => self.stored_len(request),
            };
            if let Some(outcome) = postpone(request, attempt, len, *is_cut, &mut replies) {
                *is_cut = true;
                is_leading = false;
                ended.push((index, outcome));
            } else if len.max(task.map_or(0, Task::value_len)) >= LARGE_REPLY_LEN
                && !holds_memory(request, task, attempt, len, batch)
            {
                ended.push((index, OperationOutcome::refused(Refusal::NoMemory)));
            } else if let Some(task) = task {
                if len > CACHED_LEN_MAX && request.route().may_run_long {
                    self.fetch_long_values(request, &mut buf);
                }
                updates.push(Operation { index, slot: slot(request), task });
            } else {
                reads.push(WaitingRead { index, request, attempt });
            }
        }
        if !updates.is_empty() {
            self.submit(updates.iter().copied(), batch);
        }
        *is_cut |= self.read_in_order(&reads, &mut ended, batch);
        if !ended.is_empty() {
            batch.add(ended, None);
        }
    }

    /// Gives the keys whose values a request reads to `visit`, each with its slot.
    pub(super) fn visit_keys(
        &self,
        request: &impl LocalRequest,
        mut visit: impl FnMut(SlotId, &[u8]),
    ) {
        let command = request.route();
        request.visit_read_keys(&mut |key| {
            // The slot of a single key is known, which saves hashing it again.
            let has_one_key = command.key.is_some();
            let slot = if has_one_key { command.slot } else { self.slot_of(cached_token_of(key)) };
            visit(slot, key);
        });
    }

    /// Adds up what `len_of` returns for the keys whose values a request reads. A long string counts
    /// for nothing if a command needs only its outline. A script may need more than it has so far.
    fn sum_lens(
        &self,
        request: &impl LocalRequest,
        len_of: impl Fn(SlotId, &[u8]) -> usize,
    ) -> usize {
        let mut sum = 0;
        self.visit_keys(request, |slot, key| sum += len_of(slot, key));
        if sum > CACHED_LEN_MAX && request.needs_only_outline() {
            return 0;
        }
        sum
    }

    /// Returns the bytes of the records that a request reads.
    pub(super) fn stored_len(&self, request: &impl LocalRequest) -> usize {
        self.sum_lens(request, |slot, key| self.record_len(slot, key))
    }

    /// Reads an update's short values into the engine's cache, so that the lock is not held while a
    /// file is read. Returns the bytes of all its values.
    pub(super) fn fetch_short_values(&self, request: &impl LocalRequest) -> usize {
        self.sum_lens(request, |slot, key| {
            let measure = |value: &[u8]| key.len() + value.len() + request.paged_read_len(value);
            self.store.fetch(engine_slot(slot), key, measure)
        })
    }

    /// Reads each long value once. The engine does not keep it, but the operating system does.
    fn fetch_long_values(&self, request: &impl LocalRequest, buf: &mut Vec<u8>) {
        let mut skipped: BTreeSet<_> = request.outline_keys().into_iter().map(Vec::from).collect();
        self.visit_keys(request, |slot, key| {
            if self.record_len(slot, key) > CACHED_LEN_MAX && skipped.insert(key.to_vec()) {
                // The run decides whether its reads are uses (R94).
                bitcask::counting_uses(false, || drop(self.store.get(engine_slot(slot), key, buf)));
            }
        });
    }
}

/// Counts the memory of a command for one string, which reads `stored_len` bytes. Returns whether it
/// may be executed (R78). Any other request counts its memory as it runs.
#[cold]
fn holds_memory(
    request: &impl LocalRequest,
    task: Option<Task<'_>>,
    attempt: Attempt,
    stored_len: usize,
    batch: &Outcomes,
) -> bool {
    let route = request.route();
    if route.may_run_long || !request.is_plain_command() {
        return true;
    }
    let value = match task.map_or(0, Task::value_len) {
        len if len > stored_len => LargeValue::Received(len),
        _ if route.access == Access::Write => LargeValue::Rewritten(stored_len),
        _ => LargeValue::Read(stored_len),
    };
    let Some(held) = SPARE.hold(value) else {
        // An earlier try may have committed, and only this one can find that out.
        return attempt.is_retry;
    };
    batch.keep(held);
    true
}

/// Returns the outcome of a try that must wait for a later round. Otherwise counts the `len` bytes
/// of its values among the round's replies.
#[inline]
fn postpone(
    request: &impl LocalRequest,
    attempt: Attempt,
    len: usize,
    is_cut: bool,
    replies: &mut RoundReplies,
) -> Option<OperationOutcome> {
    // What a long request reads says nothing about its reply, which has a share of its own.
    let (large_len, reply_len) = if request.route().may_run_long {
        (LARGE_REPLY_LEN, 0)
    } else {
        (attempt.quota.large_len(), len)
    };
    if len >= large_len && !attempt.may_be_large {
        Some(OperationOutcome::Large(len))
    } else if is_cut {
        Some(OperationOutcome::refused(Refusal::Stopped))
    } else if replies.would_pass(attempt.quota, reply_len) {
        Some(OperationOutcome::Large(reply_len))
    } else {
        replies.add(reply_len);
        None
    }
}
