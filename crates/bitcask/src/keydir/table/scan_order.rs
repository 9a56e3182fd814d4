//! Keeps the entries of one part of a table sorted by scan hash, the order of scans, while a scan
//! is inside that part (R108).
//!
//! Otherwise each page of a scan would hash all keys of the part, to return a few hundred. The
//! part's entry buffer (its *arena*) only grows at its end until it is compacted. So writes need
//! not update the order: the next page adds the entries that were appended since.

use super::layout::read_entry;
use super::parts::ScanHash;
use crate::format::codec::to_u32;

/// The places (arena offsets) of a part's entries, in scan order. Takes 8 bytes per entry.
#[derive(Debug, Default)]
pub(super) struct ScanOrder {
    /// Sorted by scan hash. A place may have become vacant.
    places: Vec<(ScanHash, u32)>,
    /// The arena offset up to which the entries are included in `places`.
    arena_len: usize,
    /// Whether the order was read since the last trim.
    was_used: bool,
}

impl ScanOrder {
    /// Adds the entries that were appended to the arena since the last call. Returns how many keys
    /// were hashed.
    pub(super) fn update(&mut self, arena: &[u8]) -> usize {
        let old_count = self.places.len();
        while let Some(placed) = read_entry(arena, self.arena_len) {
            if !placed.is_vacant {
                self.places.push((ScanHash::of(placed.key), to_u32(self.arena_len)));
            }
            self.arena_len += placed.len();
        }
        if self.places.len() > old_count {
            // The stable sort treats the old places as one sorted run, which makes it fast.
            self.places.sort_by_key(|(hash, _)| *hash);
        }
        self.was_used = true;
        self.places.len() - old_count
    }

    /// Returns the scan hashes and places from a scan hash on.
    pub(super) fn places_from(&self, from: ScanHash) -> impl Iterator<Item = (ScanHash, usize)> {
        let (_, later) = self.places.split_at(self.places.partition_point(|it| it.0 < from));
        later.iter().map(|(hash, place)| (*hash, *place as usize))
    }

    /// Frees the memory, unless a scan has used the order since the last call.
    pub(super) fn drop_unused(&mut self) {
        if !std::mem::take(&mut self.was_used) {
            *self = Self::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use foldhash::fast::SeedableRandomState;

    use super::super::Table;
    use super::super::tests::{entry, publish};
    use super::*;

    #[test]
    fn a_scan_hashes_each_key_once_and_frees_its_order_when_finished_or_abandoned_r108() {
        let mut table = Table::default();
        let hasher = SeedableRandomState::default();
        let mut lsns = 1_u64..;
        let mut add_key = |table: &mut Table| {
            let lsn = lsns.next().unwrap();
            publish(table, &hasher, &lsn.to_le_bytes(), &entry(lsn, false));
        };
        let page = |table: &mut Table, from| table.page(from, 250, |_, _, _| true, |_, _| ());
        let kept_count = |table: &Table| table.parts.all()[0].scan_order.places.len();
        (0..10_000).for_each(|_| add_key(&mut table));

        let mut cursor = page(&mut table, ScanHash::FIRST);
        while let Some(from) = cursor {
            add_key(&mut table);
            let part = table.parts.at_mut(from);
            assert_eq!(part.scan_order.update(&part.arena), 1);
            cursor = page(&mut table, from);
        }
        assert_eq!(kept_count(&table), 0);

        page(&mut table, ScanHash::FIRST);
        for is_kept in [true, false] {
            table.trim(ScanHash::FIRST, 0);
            assert_eq!(kept_count(&table) > 10_000, is_kept);
        }
    }
}
