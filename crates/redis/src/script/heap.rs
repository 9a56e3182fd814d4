//! Accounts for the heaps of running scripts in the server's spare memory, and limits each heap to
//! what is left (R78).
//!
//! `mlua` enforces one fixed limit for each Lua state. So the script's hook and its garbage
//! collections count the heap's growth, and then set a new limit. Between two counts, each script
//! may take only its fraction of the free memory, so all scripts together never take more than is
//! free.
//!
//! All heaps together are limited to the memory limit of one request. They get no more because the
//! allocator retains much of a heap after its script has ended, and the buffers of large requests
//! then come on top of that.
//!
//! If a script's fraction was too small, its run is discarded. Its request waits for a *claim* (a
//! reservation) of the most memory that a script may have, and runs again. Meanwhile that claim
//! makes other large scripts and replies wait.

use std::cell::Cell;

use client_memory::{Pool, SPARE};

use super::turns::LONG_COUNT_MAX;
use crate::base::memory_limits::lone_request_len_max;

/// Maximum memory of a script, in bytes: a few of the largest values.
const LEN_MAX: usize = 256 << 20;

/// A heap may always grow by this much, however much memory other clients hold.
const GROWTH_LEN_MIN: usize = 1 << 20;

/// Maximum number of scripts that run at the same time: one under the state machine's lock, a short
/// one beside it, and the long ones.
const RUNNING_COUNT_MAX: usize = 2 + LONG_COUNT_MAX;

/// Growth is counted in steps of this size, so an ordinary script counts nothing.
const STEP_LEN: usize = 128 << 10;

/// The heap of a running script.
#[derive(Clone, Copy, Debug)]
struct Heap {
    /// The size of the state when the script began: its libraries and compiled scripts.
    start_len: usize,
    counted_len: usize,
    len_max: usize,
    /// Whether the script's request has claimed the memory of the largest heap.
    is_claimed: bool,
    /// Whether the heap's limit has ever been below the maximum.
    was_restricted: bool,
    /// Whether the script has lacked memory that a claim would provide.
    needs_claim: bool,
}

impl Heap {
    const NONE: Self = Self {
        start_len: 0,
        counted_len: 0,
        len_max: LEN_MAX,
        is_claimed: false,
        was_restricted: false,
        needs_claim: false,
    };
}

thread_local! {
    static HEAP: Cell<Heap> = const { Cell::new(Heap::NONE) };
}

/// Returns the limit of a script that has the server to itself.
fn lone_len_max() -> usize {
    lone_request_len_max().min(LEN_MAX)
}

/// Records how much memory the next script's request has claimed.
pub(super) fn set_claim(claimed_len: usize) {
    // Half of the limit counts as a full claim: the limit may have risen since the claim was made,
    // and a claim counts twice in the spare memory.
    let is_claimed = claimed_len >= lone_len_max() / 2;
    HEAP.set(Heap { is_claimed, was_restricted: false, needs_claim: false, ..HEAP.get() });
}

/// Records that this thread's script was refused memory, whether or not it catches the error.
pub(super) fn note_refusal() {
    if HEAP.get().was_restricted {
        note_memory_contention();
    }
}

/// Records that other clients held memory that this thread's script needed.
pub(crate) fn note_memory_contention() {
    let heap = HEAP.get();
    HEAP.set(Heap { needs_claim: !heap.is_claimed, ..heap });
}

/// Returns the memory that the script's request must claim before it runs again; `None` if it needs
/// no claim.
pub(super) fn wanted_claim_len() -> Option<usize> {
    HEAP.get().needs_claim.then(lone_len_max)
}

/// Records that a script begins in a state of `used_len` bytes. Returns the state's limit.
pub(super) fn begin(used_len: usize) -> usize {
    HEAP.set(Heap { start_len: used_len, ..HEAP.get() });
    count(used_len)
}

/// Accounts for a state that now has `used_len` bytes. Returns the state's new limit.
pub(super) fn count(used_len: usize) -> usize {
    let heap @ Heap { start_len, counted_len: old_len, .. } = HEAP.get();
    let counted_len = used_len.saturating_sub(start_len) / STEP_LEN * STEP_LEN;
    SPARE.replace(Pool::Scripts, old_len, counted_len);
    let all_len = SPARE.held_len(Pool::Scripts);
    let more_len = if heap.is_claimed {
        SPARE.left_for_claimed_script().saturating_sub(all_len)
    } else {
        growth_until_count(all_len, SPARE.left_for(Pool::Scripts), lone_request_len_max())
    };
    // Always let the heap double, because garbage is collected only when the heap has doubled.
    let least_len = start_len.max(GROWTH_LEN_MIN);
    let growth_len = counted_len.saturating_add(more_len).max(least_len);
    let lone_len_max = lone_len_max();
    let len_max = start_len.saturating_add(growth_len).min(lone_len_max);
    let was_restricted = heap.was_restricted || len_max < lone_len_max;
    HEAP.set(Heap { counted_len, len_max, was_restricted, ..heap });
    len_max
}

/// Returns how much one heap may grow until it is next counted. All heaps together use `all_len`
/// bytes, the other pools leave them `left_len`, and their own limit is `pool_len_max`.
fn growth_until_count(all_len: usize, left_len: usize, pool_len_max: usize) -> usize {
    let share_len = left_len.saturating_sub(all_len) / RUNNING_COUNT_MAX;
    share_len.min(pool_len_max.saturating_sub(all_len))
}

/// Returns the memory that this thread's script may have.
pub(super) fn len_max() -> usize {
    HEAP.get().len_max
}

/// Releases the memory that was counted for this thread's script.
pub(super) fn end() {
    SPARE.replace(Pool::Scripts, HEAP.replace(Heap::NONE).counted_len, 0);
}

/// Calls `wait`, which may run other scripts on this thread. The current script's memory stays
/// counted.
pub(super) fn suspend<T>(wait: impl FnOnce() -> T) -> T {
    let heap = HEAP.replace(Heap::NONE);
    let waited = wait();
    HEAP.set(heap);
    waited
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_heaps_together_stay_within_their_pool_and_the_free_memory_r78() {
        for (all_len, left_len, expected) in
            [(0, 120, 30), (0, 40, 10), (20, 90, 10), (18, 30, 3), (30, 90, 0), (31, 90, 0)]
        {
            assert_eq!(growth_until_count(all_len, left_len, 30), expected, "{all_len} {left_len}");
        }
    }
}
