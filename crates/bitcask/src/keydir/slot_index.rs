//! Indexes the slots by what they contain (keys, tombstones, anchors of collections and so on), so
//! that a search visits only the relevant slots. The index is updated together with the keydir's
//! cached totals.

use super::Slot;
use super::by_database::ByDatabase;
use super::changed_slots::{WORD_COUNT, WORD_LEN, slots_in};
use crate::slot_id::{SLOT_COUNT, SlotId};

/// The number of sets in the index: five, plus one for each of the 64 databases that servers use.
const SET_COUNT: u32 = 5 + 64;

/// A kind of content by which slots are indexed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Holding {
    Anchors,
    Tombstones,
    Requests,
    /// A commit point that is higher than the one in the manifest.
    RisenCommitPoint,
    ExpiringValues,
    /// Values in this database, expired or not.
    Values(u8),
}

impl Holding {
    /// Returns the number of the set for this kind. Databases above 63 share the last set, which
    /// only makes searches visit extra slots.
    fn number(self) -> u32 {
        match self {
            Self::Anchors => 0,
            Self::Tombstones => 1,
            Self::Requests => 2,
            Self::RisenCommitPoint => 3,
            Self::ExpiringValues => 4,
            Self::Values(database) => (5 + u32::from(database)).min(SET_COUNT - 1),
        }
    }
}

/// What the index knows of a slot.
#[derive(Clone, Debug, Default)]
struct Known {
    /// A bit for each set that contains the slot.
    sets: u128,
    /// None of the slot's values expires before this time.
    unexpired_until_ms: u64,
    /// The slot's number of values per database, expired or not.
    value_counts: ByDatabase<usize>,
}

impl Known {
    fn of(slot: &Slot) -> Self {
        let until_ms = slot.table.unexpired_until_ms();
        let mut sets = 0;
        for (holding, is_held) in [
            (Holding::Anchors, slot.table.has_anchors()),
            (Holding::Tombstones, slot.table.tombstone_count() > 0),
            (Holding::Requests, slot.requests.count() > 0),
            (Holding::RisenCommitPoint, slot.risen_commit_point().is_some()),
            (Holding::ExpiringValues, until_ms.is_some()),
        ] {
            sets |= u128::from(is_held) << holding.number();
        }
        let value_counts = slot.table.value_counts();
        for (database, _) in value_counts.as_slice() {
            sets |= 1 << Holding::Values(*database).number();
        }
        Self { sets, unexpired_until_ms: until_ms.unwrap_or(u64::MAX), value_counts }
    }
}

/// A set of slots for each [`Holding`]. The sets are allocated at the first update.
#[derive(Debug, Default)]
pub(super) struct SlotIndex {
    known: Vec<Known>,
    sets: Vec<[u64; WORD_COUNT]>,
    /// The number of values per database in all slots, expired or not.
    value_counts: ByDatabase<usize>,
}

impl SlotIndex {
    /// Updates the index from a slot's current contents.
    pub(super) fn update(&mut self, id: SlotId, slot: &Slot) {
        if self.known.is_empty() {
            self.known = vec![Known::default(); SLOT_COUNT.into()];
            self.sets = vec![[0; WORD_COUNT]; SET_COUNT as usize];
        }
        let index = usize::from(id.index());
        let Some(known) = self.known.get_mut(index) else { return };
        let old = std::mem::replace(known, Known::of(slot));
        for (database, count) in old.value_counts.as_slice() {
            *self.value_counts.get_mut(*database) -= count;
        }
        for (database, count) in known.value_counts.as_slice() {
            *self.value_counts.get_mut(*database) += count;
        }
        let mut changed = old.sets ^ known.sets;
        while changed != 0 {
            let set = self.sets.get_mut(changed.trailing_zeros() as usize);
            if let Some(word) = set.and_then(|set| set.get_mut(index / WORD_LEN)) {
                *word ^= 1 << (index % WORD_LEN);
            }
            changed &= changed - 1;
        }
    }

    pub(super) fn slots_with(&self, wanted: Holding) -> Vec<SlotId> {
        let Some(set) = self.sets.get(wanted.number() as usize) else { return Vec::new() };
        set.iter().enumerate().flat_map(|(position, word)| slots_in(position, *word)).collect()
    }

    pub(super) fn value_count(&self, database: u8) -> usize {
        self.value_counts.get(database)
    }

    /// Returns the wanted slots that have values in `database`, each with its count of unexpired
    /// values. The count is `None` if any value of the slot may have expired.
    pub(super) fn live_counts(
        &self,
        database: u8,
        now_ms: u64,
        is_wanted: impl Fn(SlotId) -> bool,
    ) -> Vec<(SlotId, Option<usize>)> {
        let count_of = |slot: SlotId| {
            let known = self.known.get(usize::from(slot.index()))?;
            (now_ms < known.unexpired_until_ms).then(|| known.value_counts.get(database))
        };
        let slots = self.slots_with(Holding::Values(database)).into_iter();
        slots.filter(|slot| is_wanted(*slot)).map(|slot| (slot, count_of(slot))).collect()
    }

    pub(super) fn slots_expired_by(&self, now_ms: u64) -> Vec<SlotId> {
        let mut slots = self.slots_with(Holding::ExpiringValues);
        slots.retain(|slot| {
            let known = self.known.get(usize::from(slot.index()));
            known.is_some_and(|known| known.unexpired_until_ms <= now_ms)
        });
        slots
    }
}
