//! Notes which slots have changed, so that totals need not look at the others.
//!
//! Whoever takes a locked slot as mutable marks it. So no change can be missed, and a read marks
//! nothing unless it fills the cache.

use std::ops::{Deref, DerefMut};
use std::sync::MutexGuard;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{ScanHash, Slot, Table};
use crate::slot_id::{SLOT_COUNT, SlotId};

/// The slots in one word of a set, and the words of a set.
pub(super) const WORD_LEN: usize = u64::BITS as usize;
pub(super) const WORD_COUNT: usize = SLOT_COUNT as usize / WORD_LEN;

/// Returns the slots whose bits are set in the word at this position of a set.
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

/// The slots that have changed since one reader of totals last looked. At first these are all.
#[derive(Debug)]
pub(super) struct ChangedSlots([AtomicU64; WORD_COUNT]);

impl Default for ChangedSlots {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(u64::MAX)))
    }
}

/// The changed slots of each reader.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) totals: ChangedSlots,
    pub(super) key_counts: ChangedSlots,
    /// The slots whose ledgers may lack something.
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

    /// Empties the set, and gives each slot to `visit`. That must lock the slot and clear its
    /// `is_marked`, so that the next change marks it again.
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
    /// Returns the table for a change on which no total depends, or only by a few bytes.
    #[inline]
    pub(crate) fn unmarked_table(&mut self) -> &mut Table {
        &mut self.slot.table
    }

    pub(crate) fn id(&self) -> SlotId {
        self.id
    }

    /// Calls `change`, and marks the slot only if the memory that it holds is another afterwards. No
    /// other total may depend on the change.
    pub(crate) fn change_memory<T>(&mut self, change: impl FnOnce(&mut Slot) -> T) -> T {
        let lens = |slot: &Slot| (slot.memory_len(), slot.table.cache_len());
        let old = lens(&self.slot);
        let result = change(&mut self.slot);
        if lens(&self.slot) != old {
            self.mark();
        }
        result
    }

    /// Gives back the memory that a part no longer needs, and with the last part the slot's own.
    pub(crate) fn trim(&mut self, at: ScanHash, is_last: bool, now_ms: u64) {
        let has_part_shrunk = self.slot.table.trim(at, now_ms);
        if (is_last && self.slot.trim()) || has_part_shrunk {
            self.mark();
        }
    }

    /// Notes that a total has changed.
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
