//! Prefetches the keydir entries and cached records of several keys into the CPU cache, to speed up
//! the reads or writes that follow.
//!
//! Finding a key takes three or four dependent memory reads. A CPU can wait for many independent
//! reads at once, so each step is done for all keys before the next step. Taking or releasing a
//! lock waits for all earlier reads, so the slots stay locked through all steps. A slot that is
//! already locked is skipped, which rules out deadlock.

use std::hint::black_box;
use std::sync::MutexGuard;

use crate::keydir::{Keydir, Slot};
use crate::slot_id::SlotId;

/// The number of keys that are prefetched together: about as many reads as a CPU can have in
/// flight.
pub(crate) const PREFETCH_COUNT: usize = 16;

/// What the caller of [`Store::prefetch`](crate::Store::prefetch) is about to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Read the keys' values.
    Read,
    /// Write the keys.
    Write,
    /// Move the keys' records to other files, which changes nothing in the record cache.
    Merge,
}

/// The state of one key's prefetch.
struct Lookup<'a> {
    slot: MutexGuard<'a, Slot>,
    hash: u64,
    key: &'a [u8],
    needs_entry: bool,
    place: Option<u32>,
}

impl Keydir {
    pub(crate) fn prefetch<'k>(
        &self,
        keys: impl IntoIterator<Item = (SlotId, &'k [u8])>,
        intent: Intent,
    ) {
        let mut keys = keys.into_iter().fuse().peekable();
        while let Some(first) = keys.next() {
            if keys.peek().is_none() {
                // Skip a lone key: its cache misses have nothing to overlap with.
                return;
            }
            let mut first = Some(first);
            let next = |_| first.take().or_else(|| keys.next());
            self.prefetch_together(std::array::from_fn(next), intent);
        }
    }

    fn prefetch_together(&self, keys: [Option<(SlotId, &[u8])>; PREFETCH_COUNT], intent: Intent) {
        for (slot, _) in keys.iter().flatten() {
            // Prefetch the lock's memory. `is_poisoned` is the only way to read it without taking
            // the lock.
            black_box(self.mutex(*slot).is_poisoned());
        }
        let mut lookups = keys.map(|key| {
            let (slot, key) = key?;
            let (hash, slot) = (self.hash(key), self.mutex(slot).try_lock().ok()?);
            Some(Lookup { slot, hash, key, needs_entry: true, place: None })
        });
        for Lookup { slot, hash, key, .. } in lookups.iter().flatten() {
            black_box(slot.generation);
            match intent {
                Intent::Read | Intent::Write => slot.table.prefetch_cache_set(*hash, key),
                Intent::Merge => _ = black_box(slot.pending.count()),
            }
        }
        let cached = lookups.iter_mut().flatten().take_while(|_| intent != Intent::Merge);
        for Lookup { slot, hash, key, needs_entry, .. } in cached {
            if let Some([first, .., last]) = slot.table.cached(*hash, key) {
                black_box((*first, *last));
                *needs_entry = intent == Intent::Write;
            }
        }
        for lookup in lookups.iter_mut().flatten().filter(|lookup| lookup.needs_entry) {
            lookup.place = lookup.slot.table.guess_place(lookup.hash, lookup.key);
        }
        for Lookup { slot, hash, key, place, .. } in lookups.iter().flatten() {
            if let Some(place) = place {
                slot.table.prefetch_entry(*place, key);
            } else if intent == Intent::Write {
                slot.table.prefetch_insert(*hash, key);
            }
        }
    }
}
