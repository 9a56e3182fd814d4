//! Tracks which slots have changed, so that cached totals (of keys, bytes and memory) are updated
//! from those slots only.
//!
//! Borrowing a locked slot mutably marks it as changed. So no change can be missed, and a read
//! marks nothing unless it fills the cache.

use std::ops::{Deref, DerefMut};
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{ScanHash, Slot, Table};
use crate::slot_id::{SLOT_COUNT, SlotId};

/// The number of slots per word of a bit set, and the number of words per set.
pub(super) const WORD_LEN: usize = u64::BITS as usize;
pub(super) const WORD_COUNT: usize = SLOT_COUNT as usize / WORD_LEN;

/// Returns the slots whose bits are set in `word`, which is at `position` in its bit set.
pub(super) fn slots_in(position: usize, mut word: u64) -> impl Iterator<Item = SlotId> {
    std::iter::from_fn(move || {
        if word == 0 {
            return None;
        }
        let index = position * WORD_LEN + word.trailing_zeros() as usize;
        word &= word - 1;
        SlotId::new(index.try_into().ok()?)
    })
}

/// The slots that have changed since one consumer of totals last checked. Initially all slots count
/// as changed.
#[derive(Debug)]
pub(super) struct ChangedSlots([AtomicU64; WORD_COUNT]);

impl Default for ChangedSlots {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(u64::MAX)))
    }
}

/// One set of changed slots for each consumer of totals.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) totals: ChangedSlots,
    pub(super) key_counts: ChangedSlots,
    /// The slots whose usage ledgers may be out of date.
    pub(super) ledgers: ChangedSlots,
    pub(super) usage: ChangedSlots,
}

impl ChangedSlots {
    pub(super) fn insert_all(&self) {
        for word in &self.0 {
            word.store(u64::MAX, Ordering::SeqCst);
        }
    }

    pub(super) fn insert(&self, slot: SlotId) {
        let index = usize::from(slot.index());
        if let Some(word) = self.0.get(index / WORD_LEN) {
            word.fetch_or(1 << (index % WORD_LEN), Ordering::SeqCst);
        }
    }

    /// Empties the set, and calls `visit` for each slot that was in it. `visit` must lock the slot
    /// and clear its `is_marked`, so that the next change marks it again.
    pub(super) fn drain(&self, mut visit: impl FnMut(SlotId)) {
        for (position, word) in self.0.iter().enumerate() {
            // Most words are empty, and a load costs far less than a swap.
            if word.load(Ordering::SeqCst) != 0 {
                slots_in(position, word.swap(0, Ordering::SeqCst)).for_each(&mut visit);
            }
        }
    }
}

/// A locked slot.
#[derive(Debug)]
pub(crate) struct SlotGuard<'a> {
    pub(super) slot: MutexGuard<'a, Slot>,
    pub(super) id: SlotId,
    pub(super) changed: &'a Changes,
}

impl SlotGuard<'_> {
    /// Returns the table without marking the slot as changed. Only for changes that leave all
    /// totals the same, or alter them by just a few bytes.
    #[inline]
    pub(crate) fn unmarked_table(&mut self) -> &mut Table {
        &mut self.slot.table
    }

    pub(crate) fn id(&self) -> SlotId {
        self.id
    }

    /// Calls `change`, and marks the slot as changed only if its memory use changed. No other total
    /// may depend on the change.
    pub(crate) fn change_memory<T>(&mut self, change: impl FnOnce(&mut Slot) -> T) -> T {
        let lens = |slot: &Slot| (slot.memory_len(), slot.table.cache_len());
        let old = lens(&self.slot);
        let result = change(&mut self.slot);
        if lens(&self.slot) != old {
            self.mark();
        }
        result
    }

    /// Frees the memory that the table's part at `at` no longer needs. If `is_last`, also frees the
    /// slot's own unused memory.
    pub(crate) fn trim(&mut self, at: ScanHash, is_last: bool, now_ms: u64) {
        let has_part_shrunk = self.slot.table.trim(at, now_ms);
        if (is_last && self.slot.trim()) || has_part_shrunk {
            self.mark();
        }
    }

    /// Marks the slot as changed, so that each total is updated from it.
    #[cold]
    pub(crate) fn mark(&mut self) {
        self.slot.is_marked = true;
        let Changes { totals, key_counts, ledgers, usage } = self.changed;
        for changed in [totals, key_counts, ledgers, usage] {
            changed.insert(self.id);
        }
    }
}

impl Deref for SlotGuard<'_> {
    type Target = Slot;

    #[inline]
    fn deref(&self) -> &Slot {
        &self.slot
    }
}

impl DerefMut for SlotGuard<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Slot {
        if !self.slot.is_marked {
            self.mark();
        }
        &mut self.slot
    }
}
