//! A cache of one slot's records. A get that finds its record here makes no system call.
//!
//! ```text
//! ring   | record | record | … | oldest …     written round and round, so the oldest records go first
//! sets   | 4 × (hash, place) | …              where in the ring the record of a key may be
//! place  position 51 bits | length 13 bits    0: free
//! ```
//!
//! The cache has only the newest published records. When a key gets another record, the table overwrites or removes the old one in the same
//! step. So a get that finds its record here need not look into the table. A merge moves records in files and changes nothing here.
//!
//! Positions count all bytes that were ever written to the ring. A place whose position is further back than the ring is long was overwritten.
//! Ring and sets grow with their content. Only reads add keys, with records whose checksums were right. Records longer than [`RECORD_LEN_MAX`] are left out, because copying them costs
//! more than the system call.

use std::hint::black_box;
use std::ops::Range;

use crate::codec::{put_at, to_usize};

/// The longest record that is kept, in bytes.
const RECORD_LEN_MAX: usize = 4096;
/// Entries of one set: 64 bytes, which a processor fetches at once.
const SET_COUNT: usize = 4;
/// Bytes of memory for which there is an entry: short records are what it is for.
const ENTRY_SPACING: usize = 96;
/// Bits of a place that are the record's length.
const LEN_BITS: u32 = 13;

/// The hash of a key, and the place of its record.
type CachedAt = (u64, u64);

/// The entries for some hashes.
#[derive(Clone, Copy, Debug, Default)]
#[repr(align(64))]
struct Set([CachedAt; SET_COUNT]);

/// A bounded cache of one slot's records.
#[derive(Debug, Default)]
pub(crate) struct RecordCache {
    ring: Vec<u8>,
    sets: Vec<Set>,
    /// Bytes that ever went into the ring.
    position: u64,
}

impl RecordCache {
    /// Returns the index of the set for `hash`. The low bits choose a bucket of the table; these are others.
    fn set_index(&self, hash: u64) -> usize {
        to_usize((((hash >> 24) & u64::from(u32::MAX)) * self.sets.len() as u64) >> u32::BITS)
    }

    fn set(&self, hash: u64) -> &[CachedAt] {
        self.sets.get(self.set_index(hash)).map_or(&[], |set| &set.0)
    }

    fn set_mut(&mut self, hash: u64) -> &mut [CachedAt] {
        let index = self.set_index(hash);
        self.sets.get_mut(index).map_or(&mut [], |set| &mut set.0)
    }

    /// Returns the bytes of the ring that a place means, unless it is free or they were overwritten.
    fn range(&self, place: u64) -> Option<Range<usize>> {
        let (position, len) = (place >> LEN_BITS, place & ((1 << LEN_BITS) - 1));
        let ring_len = self.ring.len() as u64;
        let start = to_usize(position.checked_rem(ring_len)?);
        (len > 0 && self.position - position <= ring_len).then(|| start..start + to_usize(len))
    }

    fn place(&self, hash: u64) -> Option<u64> {
        self.set(hash).iter().find(|(known, place)| *known == hash && *place != 0).map(|own| own.1)
    }

    /// Returns the record kept under `hash`, which may be that of another key.
    pub(crate) fn find(&self, hash: u64) -> Option<&[u8]> {
        self.ring.get(self.range(self.place(hash)?)?)
    }

    /// Makes the processor fetch the set for `hash`.
    pub(crate) fn prefetch_set(&self, hash: u64) {
        black_box(self.set(hash).first().copied());
    }

    pub(crate) fn forget(&mut self, hash: u64) {
        let own = self.set_mut(hash).iter_mut().filter(|(known, _)| *known == hash);
        own.for_each(|entry| *entry = (0, 0));
    }

    /// Overwrites the record kept under `hash`, if there is one, or forgets it if `record` does not fit into its place. So
    /// writes never push out what is read.
    pub(crate) fn overwrite(&mut self, hash: u64, record: &[u8]) {
        let Some(place) = self.place(hash) else { return };
        let Some(old) = self.range(place).filter(|old| record.len() <= old.len()) else {
            return self.forget(hash);
        };
        put_at(&mut self.ring, old.start, record);
        self.insert(hash, place - (old.len() - record.len()) as u64);
    }

    /// Keeps a record under `hash`, within about `len_max` bytes of memory.
    pub(crate) fn keep(&mut self, hash: u64, record: &[u8], len_max: usize) {
        if record.len() > RECORD_LEN_MAX || len_max < RECORD_LEN_MAX {
            return;
        }
        let set_count_max = len_max / (ENTRY_SPACING * SET_COUNT);
        while self.sets.len() < set_count_max && !self.has_room_in_set(hash) {
            self.grow_sets((2 * self.sets.len()).clamp(1, set_count_max));
        }
        let ring_len_max = len_max - set_count_max * size_of::<Set>();
        let Some(start) = self.make_room(record.len(), ring_len_max) else { return };
        let Some(room) = self.ring.get_mut(start..start + record.len()) else { return };
        room.copy_from_slice(record);
        self.insert(hash, (self.position << LEN_BITS) | record.len() as u64);
        self.position += record.len() as u64;
    }

    fn has_room_in_set(&self, hash: u64) -> bool {
        self.set(hash).iter().any(|(known, place)| *known == hash || self.range(*place).is_none())
    }

    fn grow_sets(&mut self, count: usize) {
        let old = std::mem::replace(&mut self.sets, vec![Set::default(); count]);
        for (hash, place) in old.iter().flat_map(|set| set.0).filter(|(_, place)| *place != 0) {
            self.insert(hash, place);
        }
    }

    /// Notes a place in the hash's own entry if there is one, else in the oldest. A free one is older than all.
    fn insert(&mut self, hash: u64, place: u64) {
        let own_or_oldest =
            |(known, place): &&mut CachedAt| (*known != hash || *place == 0, *place);
        if let Some(entry) = self.set_mut(hash).iter_mut().min_by_key(own_or_oldest) {
            *entry = (hash, place);
        }
    }

    /// Moves the position to where `len` bytes lie in one piece, and returns that place in the ring.
    fn make_room(&mut self, len: usize, ring_len_max: usize) -> Option<usize> {
        let end = self.ring.len() + len;
        let was_never_round = self.position == self.ring.len() as u64;
        if was_never_round && end <= ring_len_max {
            if self.ring.capacity() < end {
                let capacity = (2 * self.ring.capacity()).clamp(end, ring_len_max);
                self.ring.reserve_exact(capacity - self.ring.len());
            }
            self.ring.resize(end, 0);
            return Some(end - len);
        }
        let ring_len = self.ring.len() as u64;
        let start = self.position.checked_rem(ring_len)?;
        if start + len as u64 <= ring_len {
            return Some(to_usize(start));
        }
        self.position += ring_len - start;
        Some(0)
    }

    pub(crate) fn memory_len(&self) -> usize {
        self.ring.capacity() + size_of_val(self.sets.as_slice())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEN_MAX: usize = 1 << 16;

    fn hash(index: u64) -> u64 {
        (index + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)
    }

    /// Bytes that tell which they are.
    fn record(index: u64, len: usize) -> Vec<u8> {
        index.to_le_bytes().into_iter().cycle().take(len).collect()
    }

    #[test]
    fn a_found_record_is_the_newest_however_often_the_ring_went_round() {
        let (mut cache, mut rng) = (RecordCache::default(), fastrand::Rng::with_seed(1));
        let (mut newest, mut found_count) = (vec![Vec::new(); 400], 0);
        for step in 0..50_000 {
            let key = rng.usize(..newest.len());
            if let Some(found) = cache.find(hash(key as u64)) {
                assert_eq!(found, newest[key], "step {step}");
                found_count += 1;
            }
            newest[key] = record(step, rng.usize(8..300));
            if rng.bool() {
                cache.keep(hash(key as u64), &newest[key], LEN_MAX);
                assert_eq!(cache.find(hash(key as u64)), Some(&*newest[key]));
            } else {
                cache.overwrite(hash(key as u64), &newest[key]);
            }
            assert!(cache.memory_len() <= LEN_MAX);
        }
        assert!(found_count > 20_000, "{found_count}");
    }

    #[test]
    fn the_cache_grows_with_its_records_and_loses_none_by_that() {
        let mut cache = RecordCache::default();
        for count in 1..=200 {
            cache.keep(hash(count), &record(count, 50), LEN_MAX);
            assert!((1..=count).all(|index| cache.find(hash(index)).is_some()), "{count}");
            assert!(cache.memory_len() as u64 <= 200 * count, "{count}");
        }
    }

    #[test]
    fn what_is_forgotten_or_kept_anew_is_not_found_as_it_was() {
        let mut cache = RecordCache::default();
        cache.keep(hash(1), b"one", LEN_MAX);
        cache.keep(hash(2), b"two", LEN_MAX);
        cache.keep(hash(1), b"three", LEN_MAX);
        assert_eq!(cache.find(hash(1)), Some(&b"three"[..]));
        cache.forget(hash(1));
        assert_eq!(cache.find(hash(1)), None);
        assert_eq!(cache.find(hash(2)), Some(&b"two"[..]));
    }

    #[test]
    fn a_record_at_the_limit_is_kept_and_one_byte_more_is_not() {
        for (len, is_kept) in [(RECORD_LEN_MAX, true), (RECORD_LEN_MAX + 1, false)] {
            let mut cache = RecordCache::default();
            cache.keep(hash(1), &record(1, len), LEN_MAX);
            assert_eq!(cache.find(hash(1)).is_some(), is_kept);
        }
    }

    #[test]
    fn without_room_nothing_is_kept() {
        let mut cache = RecordCache::default();
        cache.keep(hash(1), b"record", 0);
        assert_eq!((cache.find(hash(1)), cache.memory_len()), (None, 0));
    }
}
