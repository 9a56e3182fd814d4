//! A table's index: finds the place of an entry by the hash of its key.
//!
//! All pages of a collection lie in one slot, so an index can have millions of places. Rehashing
//! them at once would hold up all writes of the server. A large index therefore *rehashes
//! incrementally* (R55): it keeps the full hash table beside a new one, and each insert moves a few
//! places over. A place is in exactly one of the two.

use hashbrown::HashTable;

use crate::format::codec::to_usize;

/// So many buckets share a line of the processor's cache, however the table is aligned.
const NEIGHBOUR_COUNT: usize = 4;

/// A smaller index is rehashed at once, in about a millisecond.
const INCREMENTAL_COUNT_MIN: usize = 1 << 13;

/// Buckets that each insert moves. The old table is gone when the index has grown by a seventh.
const MOVED_COUNT: usize = 8;

/// The places of one table's entries.
#[derive(Debug, Default)]
pub(super) struct Index {
    places: HashTable<u32>,
    old: Option<Box<OldTable>>,
}

/// A full hash table whose places are being moved.
#[derive(Debug)]
struct OldTable {
    places: HashTable<u32>,
    /// The buckets before this one are empty.
    next_bucket: usize,
}

impl Index {
    pub(super) fn with_capacity(count: usize) -> Self {
        Self { places: HashTable::with_capacity(count), old: None }
    }

    /// Returns a place that may have this hash, and that `is_wanted` accepts.
    #[inline]
    pub(super) fn find(&self, hash: u64, is_wanted: impl Fn(&u32) -> bool) -> Option<u32> {
        match self.places.find(hash, &is_wanted) {
            Some(place) => Some(*place),
            None => self.old.as_ref()?.places.find(hash, is_wanted).copied(),
        }
    }

    /// Returns a place that lies near the bucket of this hash. Empty buckets cannot be read.
    pub(super) fn neighbour_of(&self, hash: u64) -> Option<u32> {
        let bucket = to_usize(hash & (self.places.num_buckets() as u64).saturating_sub(1));
        (0..NEIGHBOUR_COUNT).find_map(|step| self.places.get_bucket(bucket ^ step).copied())
    }

    /// Adds a new place. `hash_of` returns the hash of any place's key.
    pub(super) fn insert(&mut self, hash: u64, place: u32, hash_of: impl Fn(&u32) -> u64) {
        let count = self.places.len();
        if count == self.places.capacity() && count >= INCREMENTAL_COUNT_MIN && self.old.is_none() {
            // The new table must also take all inserts until the old one is empty.
            let capacity = count + count / 2 + self.places.num_buckets() / MOVED_COUNT;
            let places = std::mem::replace(&mut self.places, HashTable::with_capacity(capacity));
            self.old = Some(Box::new(OldTable { places, next_bucket: 0 }));
        }
        self.move_buckets(MOVED_COUNT, &hash_of);
        self.places.insert_unique(hash, place, hash_of);
    }

    /// Moves the places in the old table's next `count` buckets, and frees it when it is empty.
    fn move_buckets(&mut self, count: usize, hash_of: impl Fn(&u32) -> u64) {
        let Some(old) = &mut self.old else { return };
        let end = old.next_bucket.saturating_add(count).min(old.places.num_buckets());
        for bucket in old.next_bucket..end {
            if let Ok(entry) = old.places.get_bucket_entry(bucket) {
                let (place, _) = entry.remove();
                self.places.insert_unique(hash_of(&place), place, &hash_of);
            }
        }
        old.next_bucket = end;
        if old.places.is_empty() {
            self.old = None;
        }
    }

    pub(super) fn remove(&mut self, hash: u64, place: u32) {
        for table in self.tables_mut() {
            if let Ok(entry) = table.find_entry(hash, |found| *found == place) {
                entry.remove();
            }
        }
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(u32) -> bool) {
        for table in self.tables_mut() {
            table.retain(|place| is_kept(*place));
        }
    }

    /// Makes room for `count` more places, at once.
    pub(super) fn reserve(&mut self, count: usize, hash_of: impl Fn(&u32) -> u64) {
        self.move_buckets(usize::MAX, &hash_of);
        self.places.reserve(count, hash_of);
    }

    /// Frees the old table, and any more room than growing leaves spare, at once.
    pub(super) fn shrink(&mut self, hash_of: impl Fn(&u32) -> u64) {
        self.move_buckets(usize::MAX, &hash_of);
        if self.places.capacity() > 2 * self.places.len() {
            self.places.shrink_to_fit(hash_of);
        }
    }

    /// Returns all places in an order that has nothing to do with their age. It begins anywhere.
    pub(super) fn shuffled(&self, random: u64) -> impl Iterator<Item = u32> {
        let tables = std::iter::once(&self.places).chain(self.old.as_ref().map(|old| &old.places));
        tables.flat_map(move |table| {
            let count = table.num_buckets();
            let first = usize::try_from(random % count.max(1) as u64).unwrap_or(0);
            (first..count).chain(0..first).filter_map(|bucket| table.get_bucket(bucket).copied())
        })
    }

    pub(super) fn count(&self) -> usize {
        self.places.len() + self.old.as_ref().map_or(0, |old| old.places.len())
    }

    pub(super) fn memory_len(&self) -> usize {
        let old_len = self.old.as_ref().map_or(0, |old| old.places.allocation_size());
        self.places.allocation_size() + old_len
    }

    fn tables_mut(&mut self) -> impl Iterator<Item = &mut HashTable<u32>> {
        std::iter::once(&mut self.places).chain(self.old.as_mut().map(|old| &mut old.places))
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::hash::BuildHasher as _;

    use foldhash::quality::FixedState;

    use super::*;

    fn hash_of(place: &u32) -> u64 {
        FixedState::default().hash_one(place)
    }

    fn has(index: &Index, place: u32) -> bool {
        index.find(hash_of(&place), |found| *found == place).is_some()
    }

    /// Returns an index of the places from 0 on, with a quarter of its old table moved.
    fn partly_rehashed() -> Index {
        let mut index = Index::default();
        let mut place = 0;
        while index.old.as_ref().is_none_or(|old| old.next_bucket < old.places.num_buckets() / 4) {
            index.insert(hash_of(&place), place, hash_of);
            place += 1;
        }
        index
    }

    #[test]
    fn an_insert_into_a_large_index_rehashes_few_places_and_loses_none_r55() {
        const COUNT: u32 = 300_000;
        let mut random = fastrand::Rng::with_seed(1);
        // One index grows. In the other, as in a queue, removed places use up the buckets.
        for kept_count in [COUNT, 25_000] {
            let mut index = Index::default();
            for place in 0..COUNT {
                let rehashed_count = Cell::new(0);
                index.insert(hash_of(&place), place, |moved| {
                    rehashed_count.set(rehashed_count.get() + 1);
                    hash_of(moved)
                });
                let is_small = index.count() <= INCREMENTAL_COUNT_MIN;
                assert!(is_small || rehashed_count.get() <= MOVED_COUNT, "at {place}");
                if let Some(oldest) = place.checked_sub(kept_count) {
                    index.remove(hash_of(&oldest), oldest);
                    assert!(!has(&index, oldest));
                }
                let first = (place + 1).saturating_sub(kept_count);
                assert!(has(&index, random.u32(first..=place)));
                assert_eq!(index.count(), (place + 1 - first) as usize);
            }
            assert!((COUNT - kept_count..COUNT).all(|place| has(&index, place)));
            assert!(index.old.is_none());
        }
    }

    #[test]
    fn an_index_that_is_being_rehashed_is_filtered_and_shrunk_whole() {
        let mut index = partly_rehashed();
        let count = u32::try_from(index.count()).unwrap();
        assert!(index.memory_len() > index.places.allocation_size());
        index.retain(|place| place % 2 == 0);
        index.shrink(hash_of);
        assert!((0..count).all(|place| has(&index, place) == (place % 2 == 0)));
        assert!(index.memory_len() < 12 * index.count());
    }
}
