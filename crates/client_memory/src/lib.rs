//! Accounts for the *spare memory*, which the keys and the cache leave free, and for how much of it
//! all clients together hold (R78).
//!
//! This crate is internal, and makes no promise of stability.
//!
//! Clients hold memory in several [pools](Pool). Each pool has its own limit, and its own response
//! to a shortage: it waits, refuses or disconnects. The limits add up to more than the spare
//! memory, because most servers fill only one or two pools. So a pool is also limited to what the
//! other pools leave free.
//!
//! Each pool is always allowed a small part of the memory, so that no pool can starve the others.
//!
//! A [large value](LargeValue) may exceed its pool's limit, but not the memory that the other pools
//! leave free.

mod large_values;
mod quota;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

pub use large_values::{HeldValue, LargeValue, ProcessGauge};
pub use quota::quota_limit;

/// The spare memory of this process.
pub static SPARE: SpareMemory = SpareMemory::new();

/// The pool `Runs` may always use this much memory, so that keys can be listed and deleted. The
/// other pools leave it free.
pub const RUN_LEN_MIN: usize = 4 << 20;

/// Every pool except `Runs` may always use the spare memory divided by this.
const LEAST_PART: usize = 24;

/// Replies count for at most the spare memory divided by this, which is their pool's limit. Any
/// bytes beyond that are messages that subscribers share, or are also covered by a claim.
const REPLIES_PART: usize = 6;

/// A run needs this many times the memory that it counts: for its records, and for their copies in
/// its changes or its reply.
const RUN_FACTOR: usize = 2;

/// A large request needs this many times its size, because its buffer doubles as the bytes arrive,
/// and its values are copied into records.
const INPUT_FACTOR: usize = 3;

/// The purposes for which clients hold memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pool {
    /// Requests that are being read or parsed.
    Input,
    /// The data that large requests read, change and return.
    Runs,
    /// The quotas of ordinary replies, and replies that are not sent yet.
    Replies,
    /// Messages that wait for slow subscribers.
    Pushes,
    /// Queued commands, watched keys, subscriptions and blocked commands.
    Sessions,
    /// The heaps of running scripts.
    Scripts,
    /// The copies of large values that are being written or read.
    Values,
}

impl Pool {
    const ALL: [Self; 7] = [
        Self::Input,
        Self::Runs,
        Self::Replies,
        Self::Pushes,
        Self::Sessions,
        Self::Scripts,
        Self::Values,
    ];
}

/// The spare memory, and the bytes that each pool holds of it.
#[derive(Debug)]
pub struct SpareMemory {
    len: AtomicUsize,
    process: OnceLock<Box<dyn ProcessGauge>>,
    is_standalone: AtomicBool,
    /// How much the held values may still add to the size of the process.
    promised_len: AtomicUsize,
    held_lens: [AtomicUsize; Pool::ALL.len()],
}

impl Default for SpareMemory {
    fn default() -> Self {
        Self::new()
    }
}

impl SpareMemory {
    /// Returns spare memory without a limit.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            len: AtomicUsize::new(usize::MAX),
            process: OnceLock::new(),
            is_standalone: AtomicBool::new(false),
            promised_len: AtomicUsize::new(0),
            held_lens: [const { AtomicUsize::new(0) }; Pool::ALL.len()],
        }
    }

    /// Sets the bytes of spare memory. The server calls this as its keys and connections change.
    pub fn set_len(&self, len: usize) {
        self.len.store(len, Relaxed);
    }

    /// Sets the gauge that measures the process before a large value is accepted. Later calls are
    /// ignored.
    pub fn set_gauge(&self, gauge: impl ProcessGauge + 'static) {
        self.process.get_or_init(|| Box::new(gauge));
    }

    /// Notes that this server is standalone, so it copies no value into a message.
    pub fn note_standalone(&self) {
        self.is_standalone.store(true, Relaxed);
    }

    /// Counts `len` more bytes in a pool.
    #[inline]
    pub fn add(&self, pool: Pool, len: usize) {
        self.counter_of(pool).fetch_add(len, Relaxed);
    }

    /// Releases `len` bytes of a pool.
    #[inline]
    pub fn remove(&self, pool: Pool, len: usize) {
        self.counter_of(pool).fetch_sub(len, Relaxed);
    }

    /// Counts `new_len` bytes in place of `old_len`.
    #[inline]
    pub fn replace(&self, pool: Pool, old_len: usize, new_len: usize) {
        if new_len > old_len {
            self.add(pool, new_len - old_len);
        } else if new_len < old_len {
            self.remove(pool, old_len - new_len);
        }
    }

    /// Returns the bytes that are counted in a pool.
    #[inline]
    #[must_use]
    pub fn held_len(&self, pool: Pool) -> usize {
        self.counter_of(pool).load(Relaxed)
    }

    /// Returns the total bytes that a pool may hold, given what the other pools hold now.
    #[inline]
    #[must_use]
    pub fn left_for(&self, pool: Pool) -> usize {
        let least_len = self.len.load(Relaxed) / LEAST_PART;
        let left_len = self.left_by_others(pool);
        match pool {
            Pool::Runs => (left_len / RUN_FACTOR).max(RUN_LEN_MIN),
            Pool::Input => (left_len / INPUT_FACTOR).max(least_len),
            _ => left_len.max(least_len),
        }
    }

    /// Returns the limit for all scripts' heaps, for a script that has claimed (reserved) the
    /// memory for its own heap. The pool `Runs` is ignored, because the claim is counted there, and
    /// would otherwise use up the very memory that it provides.
    #[must_use]
    pub fn left_for_claimed_script(&self) -> usize {
        let others = Pool::ALL.into_iter().filter(|it| ![Pool::Scripts, Pool::Runs].contains(it));
        self.left_by(others, Pool::Scripts).saturating_sub(RUN_LEN_MIN * RUN_FACTOR)
    }

    /// Returns the memory that all pools except `pool` leave free.
    #[inline]
    fn left_by_others(&self, pool: Pool) -> usize {
        self.left_by(Pool::ALL.into_iter().filter(|other| *other != pool), pool)
    }

    /// Returns the memory that `others` leave free for `pool`.
    #[inline]
    fn left_by(&self, others: impl Iterator<Item = Pool>, pool: Pool) -> usize {
        let len = self.len.load(Relaxed);
        let needed_lens = others.map(|other| match other {
            Pool::Runs => self.held_len(other).max(RUN_LEN_MIN).saturating_mul(RUN_FACTOR),
            // Only for replies and pushes is input counted with its copies. The other pools count
            // the copies of their own input themselves.
            Pool::Input if matches!(pool, Pool::Replies | Pool::Pushes) => {
                self.held_len(other).saturating_mul(INPUT_FACTOR)
            }
            Pool::Replies => self.held_len(other).min(len / REPLIES_PART),
            _ => self.held_len(other),
        });
        needed_lens.fold(len, usize::saturating_sub)
    }

    #[inline]
    #[expect(clippy::indexing_slicing, reason = "the array has a counter for each pool")]
    fn counter_of(&self, pool: Pool) -> &AtomicUsize {
        &self.held_lens[pool as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn spare_of_96_mib() -> SpareMemory {
        let spare = SpareMemory::new();
        spare.set_len(96 * MIB);
        spare
    }

    #[test]
    fn a_pool_gets_what_the_others_leave_and_always_a_small_part_r78() {
        let spare = spare_of_96_mib();
        spare.add(Pool::Input, 4 * MIB);
        spare.add(Pool::Runs, 10 * MIB);
        assert_eq!(spare.left_for(Pool::Scripts), 72 * MIB);
        assert_eq!(spare.left_for(Pool::Pushes), 64 * MIB);
        assert_eq!(spare.left_for(Pool::Input), 76 * MIB / 3);
        assert_eq!(spare.left_for(Pool::Runs), 46 * MIB);
        spare.replace(Pool::Runs, 10 * MIB, 50 * MIB);
        assert_eq!(spare.left_for(Pool::Scripts), 4 * MIB);
        assert_eq!(spare.left_for_claimed_script(), 84 * MIB);
        spare.remove(Pool::Runs, 50 * MIB);
        assert_eq!(spare.left_for(Pool::Scripts), 84 * MIB);
        spare.add(Pool::Scripts, 90 * MIB);
        assert_eq!(spare.left_for(Pool::Runs), RUN_LEN_MIN);
    }

    #[test]
    fn a_message_that_many_subscribers_share_does_not_take_all_memory_r78() {
        let spare = spare_of_96_mib();
        spare.add(Pool::Replies, 1000 * MIB);
        assert_eq!(spare.left_for(Pool::Sessions), 72 * MIB);
    }
}
