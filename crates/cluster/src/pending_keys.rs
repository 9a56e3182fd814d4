//! Tells threads without the state machine's lock which keys may have a pending record.
//!
//! The set is a counting Bloom filter: each pending record increments two counters that its key's
//! hash selects. A key with a counter of zero has no pending record. A false positive only sends a
//! read to the primary.

use std::hash::BuildHasher as _;
use std::sync::atomic::{AtomicU32, Ordering};

use foldhash::quality::FixedState;

/// The size of the filter. With 4,096 slots and 1,000 pending records, about one key in 4,000 is a
/// false positive.
const COUNTERS_PER_SLOT: usize = 32;

/// The keys of a server's pending records.
#[derive(Debug)]
pub(crate) struct PendingKeys {
    /// The filter's counters. Their number is a power of two.
    counters: Box<[AtomicU32]>,
}

impl PendingKeys {
    pub(crate) fn new(slot_count: usize) -> Self {
        let count = (slot_count * COUNTERS_PER_SLOT).next_power_of_two();
        Self { counters: (0..count).map(|_| AtomicU32::new(0)).collect() }
    }

    /// Counts a pending record of a key. Call this before any message confirms the record.
    pub(crate) fn add(&self, name: &[u8]) {
        for counter in self.counters_of(name) {
            counter.fetch_add(1, Ordering::Release);
        }
    }

    /// Undoes one [`add`](Self::add). Call this after the record is published: a thread that sees
    /// the lower count also sees the record.
    pub(crate) fn remove(&self, name: &[u8]) {
        for counter in self.counters_of(name) {
            counter.fetch_sub(1, Ordering::Release);
        }
    }

    pub(crate) fn may_contain(&self, name: &[u8]) -> bool {
        self.counters_of(name).all(|counter| counter.load(Ordering::Acquire) > 0)
    }

    fn counters_of(&self, name: &[u8]) -> impl Iterator<Item = &AtomicU32> {
        // The hash is fixed, so that a simulation can be repeated from its seed.
        let hash = FixedState::default().hash_one(name);
        let mask = self.counters.len() as u64 - 1;
        let indexes = [hash & mask, (hash >> u32::BITS) & mask];
        indexes.into_iter().filter_map(|index| self.counters.get(usize::try_from(index).ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_pending_until_its_last_record_is_removed_and_false_positives_are_rare() {
        let keys = PendingKeys::new(4096);
        let name = |number: u32| format!("session:{number}").into_bytes();
        for number in (0..1000).chain(0..1000) {
            keys.add(&name(number));
        }
        (0..1000).for_each(|number| keys.remove(&name(number)));
        assert!((0..1000).all(|number| keys.may_contain(&name(number))));
        let false_count = (1000..101_000).filter(|it| keys.may_contain(&name(*it))).count();
        assert!(false_count < 60, "{false_count}");
        (0..1000).for_each(|number| keys.remove(&name(number)));
        assert!(!(0..101_000).any(|number| keys.may_contain(&name(number))));
    }
}
