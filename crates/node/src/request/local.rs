//! Executes tries (single attempts to execute a request) at this server, for its own clients and
//! for those of other servers alike.
//!
//! ```text
//! an update ─▶ are its values small, or is memory claimed? ─ yes ─▶ submit
//!                                                          └ no ──▶ Large, and the updates behind it are refused
//! a read ────▶ by a permit ─ none ─▶ ask the state machine for one ─▶ by the permit, as an update, or refused
//! ```
//!
//! A request of a few bytes can read, return or rewrite a value of megabytes: `GET`, `EXPIRE`,
//! `APPEND`. Many of them together would fill the memory and hold the state machine's lock for
//! long. So each is postponed until the client's server has claimed memory for it.

use std::collections::BTreeSet;
use std::sync::Arc;

use bitcask::{CACHED_LEN_MAX, Intent};
use client_memory::{LargeValue, SPARE};
use cluster::router::Access;
use cluster::{Refusal, Reply, SlotId};
use net::LARGE_REPLY_LEN;
use record_names::slot_token_of;
use smallvec::SmallVec;

use crate::node::Node;
use crate::request::front_end::{Attempt, LocalRequest};
use crate::request::operations::{Operation, Task};
use crate::request::ordered_reads::{KnownOutcomes, WaitingRead};
use crate::request::outcomes::{OperationOutcome, Outcomes};
use crate::request::quota::RoundReplies;
use crate::storage::conversions::engine_slot;

/// Lists of up to this many requests, a usual pipeline depth, stay on the stack.
const USUAL_COUNT: usize = 16;

impl Node {
    /// Executes tries. Each comes with the position of its outcome in `batch`. `is_halted` is set
    /// when a try is postponed, so that later tries of its round are refused and do not overtake
    /// it. The caller keeps the flag from call to call.
    pub fn try_here<'r, R: LocalRequest + 'r>(
        self: &Arc<Self>,
        tries: impl Iterator<Item = (usize, &'r R, Attempt)> + Clone,
        batch: &Arc<Outcomes>,
        is_halted: &mut bool,
    ) {
        let slot = |request: &R| request.route().slot;
        let keys = tries.clone().map(|(_, request, _)| (slot(request), request.key()));
        self.prefetch(keys, Intent::Write);
        let mut updates = SmallVec::<Operation<'_>, USUAL_COUNT>::new();
        let mut reads = SmallVec::<WaitingRead<'_, R>, 1>::new();
        let mut ended = KnownOutcomes::new();
        let mut buf = Vec::new();
        // Whether permits have answered all earlier tries of the round.
        let mut is_leading = false;
        let mut replies = RoundReplies::default();
        for (index, request, attempt) in tries {
            if attempt.is_first {
                // A new round has its own order, and its own quota.
                replies = RoundReplies::default();
                *is_halted = false;
                is_leading = true;
            }
            // While permits have answered all earlier tries, an update that does not write may be
            // answered by a permit too, without the state machine's lock.
            if is_leading
                && attempt.is_update
                && request.route().access != Access::Write
                && !replies.would_exceed(attempt.quota, 0)
                && let Some(outcome) = self.try_as_read(request, attempt)
            {
                *is_halted = matches!(outcome, OperationOutcome::Replied(Reply::Refused(_)));
                is_leading = !*is_halted;
                replies.add_outcome(&outcome);
                ended.push((index, outcome));
                continue;
            }
            // Only an update ends the leading reads. A read at one of this server's replicas
            // concerns a different slot than the updates, so it has no order relative to them.
            is_leading &= !attempt.is_update;
            let task = if attempt.is_update { Some(request.task(attempt)) } else { None };
            let len = match task {
                // A blind put does not read the key's current value.
                Some(Task::Put(_) | Task::Timed { .. }) => 0,
                Some(_) => self.fetch_short_values(request),
                None => self.stored_len(request),
            };
            // Postpone the try, refuse it, or add it to the updates or the reads.
            if let Some(outcome) = postpone(request, attempt, len, *is_halted, &mut replies) {
                *is_halted = true;
                is_leading = false;
                ended.push((index, outcome));
            } else if len.max(task.map_or(0, Task::value_len)) >= LARGE_REPLY_LEN
                && !holds_memory(request, task, attempt, len, batch)
            {
                // A refused write halts the round, because only the router may decide which later
                // writes are still executed (R183).
                *is_halted |= request.route().access == Access::Write;
                ended.push((index, OperationOutcome::refused(Refusal::NoMemory)));
            } else if let Some(task) = task {
                if len > CACHED_LEN_MAX && request.route().may_run_long {
                    self.fetch_long_values(request, &mut buf);
                }
                let durability = request.durability();
                updates.push(Operation { index, slot: slot(request), task, durability });
            } else {
                reads.push(WaitingRead { index, request, attempt });
            }
        }
        // Submit the updates together, and then answer the reads.
        if !updates.is_empty() {
            self.submit(updates.iter().copied(), batch);
        }
        *is_halted |= self.read_in_order(&reads, &mut ended, batch);
        if !ended.is_empty() {
            batch.add(ended, None);
        }
    }

    /// Calls `visit` with the slot and name of each key whose value a request reads.
    pub(super) fn visit_keys(
        &self,
        request: &impl LocalRequest,
        mut visit: impl FnMut(SlotId, &[u8]),
    ) {
        let command = request.route();
        request.visit_read_keys(&mut |key| {
            // The slot of a single key is known, which saves hashing it again.
            let has_one_key = command.key.is_some();
            let slot = if has_one_key { command.slot } else { self.slot_of(slot_token_of(key)) };
            visit(slot, key);
        });
    }

    /// Adds up `len_of` over the keys whose values a request reads. A long string counts as zero if
    /// a command needs only its outline. A script's strings count in full, because the script may
    /// need more than the outlines that it has needed so far.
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

    /// Reads each long value once, so that the operating system caches it. The engine's own cache
    /// does not keep long values.
    fn fetch_long_values(&self, request: &impl LocalRequest, buf: &mut Vec<u8>) {
        let mut skipped: BTreeSet<_> = request.outline_keys().into_iter().map(Vec::from).collect();
        self.visit_keys(request, |slot, key| {
            if self.record_len(slot, key) > CACHED_LEN_MAX && skipped.insert(key.to_vec()) {
                // Prefetching does not count as a use for eviction. The run decides whether its own
                // reads do (R94).
                bitcask::counting_uses(false, || drop(self.store.get(engine_slot(slot), key, buf)));
            }
        });
    }
}

/// Reserves memory for a command on one string, which reads `stored_len` bytes. Returns whether the
/// command may be executed (R78). Any other request counts its memory as it runs.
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
        // A retry is executed even without the memory: an earlier try may have committed, and only
        // executing the retry can find that out.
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
    is_halted: bool,
    replies: &mut RoundReplies,
) -> Option<OperationOutcome> {
    // For a request that may run long, the bytes read say nothing about the reply's length. The
    // request's own share of the quota limits that reply.
    let (large_len, reply_len) = if request.route().may_run_long {
        (LARGE_REPLY_LEN, 0)
    } else {
        (attempt.quota.large_len(), len)
    };
    if len >= large_len && !attempt.may_be_large {
        Some(OperationOutcome::Large(len))
    } else if is_halted {
        Some(OperationOutcome::refused(Refusal::Stopped))
    } else if replies.would_exceed(attempt.quota, reply_len) {
        Some(OperationOutcome::Large(reply_len))
    } else {
        replies.add(reply_len);
        None
    }
}
