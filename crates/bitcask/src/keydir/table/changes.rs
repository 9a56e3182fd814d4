//! Finds the entries that have changed since a history's recorder last read the table, without
//! walking the whole table (R130).
//!
//! The recorder's *position* is the lsn up to which it has read. Each part of the table keeps a
//! *change list*: the places (arena offsets) of its entries above that position, in lsn order. An
//! entry that has changed again is skipped, because its new lsn comes later in the list.
//!
//! The list is dropped when entries move, when a record arrives out of order, and when the list has
//! grown by half the part's entry count. The next read then walks the part, which costs about as
//! much as those changes did.
//!
//! The lists count as key memory. A server selects entries at normal thread priority, because it
//! holds the slots' locks for that. It reads their records at low priority, without a lock.
//! Otherwise a write could wait for a lock whose holder gets no CPU time.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::Table;
use super::layout::read_entry;
use super::part::Part;
use crate::format::codec::to_u32;
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;

/// A change list may grow by this many records, however small its part is.
const GROWTH_COUNT_MIN: usize = 64;

/// A part's change list: the lsns and places of its records above `above`, sorted.
#[derive(Debug)]
pub(super) struct Changes {
    above: Lsn,
    places: Vec<(Lsn, u32)>,
    count_max: usize,
}

/// The first entries in a range of lsns.
#[derive(Debug, Default)]
pub(crate) struct Changed {
    pub(crate) entries: Vec<(Vec<u8>, Entry)>,
    /// The lsn up to which `entries` is complete.
    pub(crate) upto: Lsn,
    /// How many entries were examined.
    pub(crate) visited_count: usize,
}

impl Changes {
    /// Returns the list with these places, for a part of `entry_count` entries.
    fn new(above: Lsn, places: Vec<(Lsn, u32)>, entry_count: usize) -> Box<Self> {
        let count_max = places.len() + (entry_count / 2).max(GROWTH_COUNT_MIN);
        Box::new(Self { above, places, count_max })
    }

    /// Returns the places of the records above an lsn.
    fn above(&self, above: Lsn) -> &[(Lsn, u32)] {
        let start = self.places.partition_point(|(lsn, _)| *lsn <= above);
        self.places.get(start..).unwrap_or_default()
    }

    /// Returns the list for one half of a split part. That is `None`, because the entries have
    /// moved.
    pub(super) fn after_split(&self) -> Option<Box<Self>> {
        if mutant!("an order that misses a record over a split") {
            return Some(Self::new(self.above, Vec::new(), 0));
        }
        None
    }

    pub(super) fn memory_len(&self) -> usize {
        size_of::<Self>() + self.places.capacity() * size_of::<(Lsn, u32)>()
    }
}

impl Part {
    /// Adds the entry at `place`, which has a new record, to the change list. Drops the list if it
    /// is full or the record is out of order.
    #[inline]
    pub(super) fn note_change(&mut self, lsn: Lsn, place: u32) {
        let Some(changes) = self.changes.as_mut().filter(|it| lsn > it.above) else { return };
        let is_last = changes.places.last().is_none_or(|(last, _)| *last <= lsn);
        if is_last && changes.places.len() < changes.count_max {
            changes.places.push((lsn, place));
        } else {
            self.changes = None;
        }
    }

    fn changes_above(&self, above: Lsn) -> Option<&[(Lsn, u32)]> {
        if self.highest <= above {
            return Some(&[]);
        }
        self.changes.as_ref().filter(|it| it.above <= above).map(|it| it.above(above))
    }
}

impl Table {
    /// Restricts the change lists to lsns above `above`, or drops them if it is `None`. Walks no
    /// part.
    pub(crate) fn follow_changes(&mut self, above: Option<Lsn>) {
        for part in self.parts.all_mut() {
            let Some(above) = above else {
                part.changes = None;
                continue;
            };
            if let Some(places) = part.changes_above(above) {
                part.changes = Some(Changes::new(above, places.to_vec(), part.index.len()));
            }
        }
    }

    /// Builds the change lists that [`changed`](Self::changed) needs, by walking at most
    /// `part_count_max` parts. Adds their entry counts to `visited_count`. Returns whether all
    /// lists are ready.
    pub(crate) fn prepare_changes(
        &mut self,
        above: Lsn,
        part_count_max: usize,
        visited_count: &mut usize,
    ) -> bool {
        let parts = self.parts.all_mut().iter_mut();
        let mut unlisted = parts.filter(|part| part.changes_above(above).is_none());
        for part in unlisted.by_ref().take(part_count_max) {
            let all = part.stored().map(|(at, placed)| (placed.entry.lsn, to_u32(at)));
            let mut places: Vec<(Lsn, u32)> = all.filter(|(lsn, _)| *lsn > above).collect();
            places.sort_unstable();
            *visited_count += part.index.len();
            part.changes = Some(Changes::new(above, places, part.index.len()));
        }
        unlisted.next().is_none()
    }

    /// Returns the first entries above `above` and up to `upto`, in lsn order. Stops after
    /// examining about `count_max` entries, or once their records total `len_max` bytes. Entries
    /// with the same lsn stay together.
    pub(crate) fn changed(
        &self,
        above: Lsn,
        upto: Lsn,
        count_max: usize,
        len_max: usize,
    ) -> Changed {
        let parts = self.parts.all();
        let mut heads = BinaryHeap::new();
        for (index, part) in parts.iter().enumerate() {
            let Some(places) = part.changes_above(above) else { unreachable!("it is prepared") };
            heads.extend(places.split_first().map(|(first, rest)| Reverse((*first, index, rest))));
        }
        let mut changed = Changed { upto: above, ..Changed::default() };
        let mut len = 0;
        while let Some(Reverse(((lsn, place), index, rest))) = heads.pop()
            && lsn <= upto
        {
            let is_enough = changed.visited_count >= count_max || len >= len_max;
            if is_enough && changed.upto > above && lsn > changed.upto {
                return changed;
            }
            changed.upto = lsn;
            changed.visited_count += 1;
            if let Some(part) = parts.get(index)
                && let Some(placed) = read_entry(&part.arena, place as usize)
                && !placed.is_vacant
                && placed.entry.lsn == lsn
                && !part.is_cleared(&placed.entry, &self.clearings)
            {
                len += placed.entry.record_len as usize;
                changed.entries.push((placed.key.to_vec(), placed.entry));
            }
            heads.extend(rest.split_first().map(|(next, rest)| Reverse((*next, index, rest))));
        }
        Changed { upto, ..changed }
    }
}
