//! Caches the records of one slot, or of one part of a large slot, in a ring buffer with a
//! set-associative index. A cache hit makes no system call.
//!
//! ```text
//! ring   | record | dead | record | … | free  |     records are appended
//! sets   | 4 × (hash, place) | …                    where in the ring the record of a key may be
//! place  position 51 bits | length 13 bits          0: free
//! ```
//!
//! The cache holds only the newest published records. When a key gets a new record, the table
//! overwrites or removes the cached one in the same step. So a cache hit need not consult the
//! table. A merge moves records between files, and does not affect the cache.
//!
//! The cache's size follows its live records. Its memory comes from a [budget](CacheBudget) that
//! all slots share:
//!
//! | when | what happens |
//! |---|---|
//! | the ring is full | it grows; if records are dead or expired, the others move to a new ring |
//! | the budget refuses that | the ring wraps around, and overwrites the oldest records |
//! | three quarters of the ring are dead or free | the live records move to a shorter ring |
//! | other slots need memory | the older half of the records is evicted |
//!
//! A *position* counts all bytes ever written to a ring, and a *place* is a record's position and
//! length. A record whose position is more than one ring length back has been overwritten. Reads
//! add records, after verifying their checksums. A write adds its record only if the key was
//! deleted before and the ring has unused space. Records longer than [`CACHED_LEN_MAX`] are not
//! cached, because copying them costs more than the system call.

use std::hint::black_box;
use std::ops::Range;
use std::sync::Arc;

use crate::clock::Clock;
use crate::format::codec::{put_at, to_usize};
use crate::format::record::{Head, expiry_of};
use crate::keydir::cache_budget::{CacheBudget, Share};
use crate::reserved::is_reserved;

/// The longest record that the cache keeps, in bytes.
pub const CACHED_LEN_MAX: usize = 4096;
/// The longest ring, in bytes. Its records are moved under the slot's lock, which takes some tens of milliseconds at this length.
const RING_LEN_MAX: usize = 32 << 20;
/// A ring shorter than this shrinks only when it is [trimmed](RecordCache::trim). So alternating
/// reads and writes of a key cause no allocations.
const SHRUNK_LEN_MIN: usize = 512;
/// The entries per set. They take 64 bytes, one CPU cache line.
const SET_COUNT: usize = 4;
/// Below this many sets (8 KiB), the number of sets doubles whenever one set is full. In a larger
/// index some set fills long before the others, so the number doubles only when there are three
/// records per two sets.
const FEW_SETS_COUNT: usize = 128;
/// The number of bits in a place that hold the record's length.
const LEN_BITS: u32 = 13;

/// The hash of a key, and the place of its record.
type CachedAt = (u64, u64);

/// One set of the index: the entries of the hashes that map to it.
#[derive(Clone, Copy, Debug, Default)]
#[repr(align(64))]
struct Set([CachedAt; SET_COUNT]);

/// A bounded cache of one slot's records.
#[derive(Debug, Default)]
pub(crate) struct RecordCache {
    ring: Box<[u8]>,
    sets: Box<[Set]>,
    /// The total bytes ever written to the ring.
    position: u64,
    /// The number of records that the sets point to. Overwritten records still count until the ring
    /// is next full.
    live_count: usize,
    /// The bytes of the records in `live_count`.
    live_len: usize,
    /// A lower bound on the records' expiry times, in milliseconds since 1970. `None` if no record
    /// expires.
    first_expiry_ms: Option<u64>,
    share: Share,
}

impl Set {
    /// Returns the index of the entry for `hash`.
    #[inline]
    fn index_of(&self, hash: u64) -> Option<usize> {
        self.0.iter().position(|(known, place)| *known == hash && *place != 0)
    }
}

fn len_of(place: u64) -> usize {
    to_usize(place & ((1 << LEN_BITS) - 1))
}

impl RecordCache {
    /// Returns the index of the set for `hash`. It skips the hash's low bits, which choose the
    /// bucket in the table.
    fn set_index(&self, hash: u64) -> usize {
        to_usize((((hash >> 24) & u64::from(u32::MAX)) * self.sets.len() as u64) >> u32::BITS)
    }

    #[inline]
    fn set(&self, hash: u64) -> Option<&Set> {
        self.sets.get(self.set_index(hash))
    }

    #[inline]
    fn set_mut(&mut self, hash: u64) -> Option<&mut Set> {
        let index = self.set_index(hash);
        self.sets.get_mut(index)
    }

    /// Returns whether `place` holds a record that lies within the last `len` bytes written.
    fn is_within(&self, place: u64, len: usize) -> bool {
        place != 0 && self.position - (place >> LEN_BITS) <= len as u64
    }

    /// Returns the range of the ring that `place` refers to, unless the place is free or was
    /// overwritten.
    fn range(&self, place: u64) -> Option<Range<usize>> {
        let start = to_usize((place >> LEN_BITS).checked_rem(self.ring.len() as u64)?);
        self.is_within(place, self.ring.len()).then(|| start..start + len_of(place))
    }

    #[inline]
    fn place(&self, hash: u64) -> Option<u64> {
        let set = self.set(hash)?;
        set.0.get(set.index_of(hash)?).map(|(_, place)| *place)
    }

    /// Returns the record cached under `hash`, which may belong to another key.
    #[inline]
    pub(crate) fn find(&self, hash: u64) -> Option<&[u8]> {
        self.ring.get(self.range(self.place(hash)?)?)
    }

    /// Prefetches the set for `hash` into the CPU cache.
    pub(crate) fn prefetch_set(&self, hash: u64) {
        black_box(self.set(hash).map(|Set([first, ..])| *first));
    }

    /// Removes the record cached under `hash`, if there is one.
    #[inline]
    pub(crate) fn forget(&mut self, hash: u64) {
        if let Some(place) = self.place(hash) {
            // Keep a ring that a collection's head mostly fills, until the next trim. The head of a
            // job queue is cached again with the next job.
            let is_ring_kept = 2 * len_of(place) >= self.ring.len() && self.is_collection(hash);
            self.remove(hash, place);
            if !is_ring_kept {
                self.shrink_unless_short();
            }
        }
    }

    /// Returns whether the record under `hash` is the head of a collection.
    fn is_collection(&self, hash: u64) -> bool {
        let value = self.find(hash).and_then(|record| record.get(Head::decode(record)?.len()..));
        value.is_some_and(is_reserved)
    }

    /// Removes the record at `place`. If it is the last record of a ring that never wrapped, its
    /// bytes become unused again.
    fn remove(&mut self, hash: u64, place: u64) {
        self.point(hash, 0);
        let start = place >> LEN_BITS;
        if start + len_of(place) as u64 == self.position && self.position <= self.ring.len() as u64
        {
            self.position = start;
        }
    }

    fn shrink_unless_short(&mut self) {
        if self.ring.len() >= SHRUNK_LEN_MIN {
            self.shrink_if_sparse();
        }
    }

    /// Replaces the record cached under `hash`, if there is one. If `record` fits neither into the
    /// old place nor into space that the ring has never used, the key is evicted instead. So writes
    /// never evict other keys' records.
    pub(crate) fn overwrite(&mut self, hash: u64, record: &[u8]) {
        let Some(place) = self.place(hash) else { return };
        let Some(old) = self.range(place).filter(|old| record.len() <= old.len()) else {
            // The new record is longer, so try to append it. A list's leaf grows with each push,
            // and the next push reads the leaf under the server's lock.
            self.remove(hash, place);
            if self.has_unused_space(record) {
                return self.append(hash, record);
            }
            return self.shrink_unless_short();
        };
        put_at(&mut self.ring, old.start, record);
        self.note_expiry(record);
        if record.len() < old.len() {
            self.point(hash, place - (old.len() - record.len()) as u64);
        }
    }

    /// Caches the new record of a key that was deleted, if that evicts nothing. This helps job
    /// queues: a queue's key is deleted when it runs empty, and its next pop would otherwise read a
    /// file.
    pub(crate) fn keep_if_free(&mut self, hash: u64, record: &[u8]) {
        let has_free_entry = |set: &Set| set.0.iter().any(|(_, place)| *place == 0);
        if self.has_unused_space(record) && self.set(hash).is_some_and(has_free_entry) {
            self.append(hash, record);
        } else {
            self.forget(hash);
        }
    }

    fn has_unused_space(&self, record: &[u8]) -> bool {
        self.position + record.len() as u64 <= self.ring.len() as u64
            && record.len() <= CACHED_LEN_MAX
    }

    /// Caches a record under `hash`, if the budget allows it or older records can be evicted for
    /// it.
    pub(crate) fn keep(
        &mut self,
        hash: u64,
        record: &[u8],
        budget: &Arc<CacheBudget>,
        clock: &Clock,
    ) {
        if record.len() > CACHED_LEN_MAX {
            return;
        }
        if !self.has_room(record.len()) && !self.make_room(record.len(), budget, clock) {
            return;
        }
        while self.needs_more_sets(hash)
            && self.share.grow_to(self.memory_len() + size_of_val(&*self.sets), budget)
        {
            self.double_sets();
        }
        self.append(hash, record);
    }

    /// Removes the records that have expired by `now_ms`, and frees unneeded memory.
    pub(crate) fn trim(&mut self, now_ms: u64) {
        if self.first_expiry_ms.is_some_and(|first_ms| first_ms <= now_ms) {
            self.remove_expired(now_ms);
        }
        self.shrink_if_sparse();
    }

    /// Evicts the older half of the records, and frees all memory that the rest does not fill.
    pub(crate) fn halve(&mut self) {
        self.keep_newest(self.ring.len().min(to_usize(self.position)) / 2);
        self.move_to_ring(self.live_len);
    }

    pub(crate) fn memory_len(&self) -> usize {
        self.ring.len() + size_of_val(&*self.sets)
    }

    /// Returns the ring offset of the next record. For a ring that is filled to its last byte, that
    /// is the ring's length, not 0.
    fn offset(&self) -> usize {
        let last = self.position.checked_sub(1);
        last.and_then(|last| last.checked_rem(self.ring.len() as u64))
            .map_or(0, |last| to_usize(last) + 1)
    }

    fn has_room(&self, len: usize) -> bool {
        self.offset() + len <= self.ring.len()
    }

    /// Makes space for `len` bytes in a full ring. Returns whether that succeeded.
    fn make_room(&mut self, len: usize, budget: &Arc<CacheBudget>, clock: &Clock) -> bool {
        if let Some(first_ms) = self.first_expiry_ms
            && let now_ms = clock.now_ms()
            && first_ms <= now_ms
        {
            self.remove_expired(now_ms);
        }
        if self.position > self.ring.len() as u64 {
            self.keep_newest(self.ring.len());
        }
        // The more records have died, the more free space is left. Otherwise the live records would
        // be moved constantly.
        let (needed_len, dead_len) = (self.live_len + len, self.ring.len() - self.live_len);
        let free_len = (2 * dead_len).clamp(needed_len / 4, needed_len);
        let wanted_len = (needed_len + free_len).min(RING_LEN_MAX);
        let sets_len = self.sets.len().max(1) * size_of::<Set>();
        let is_granted = self.share.grow_to(wanted_len + sets_len, budget);
        let ring_len = if is_granted { wanted_len } else { self.ring.len() };
        if ring_len > self.ring.len() && self.is_dense() {
            self.lengthen_ring(ring_len);
        } else if ring_len > self.ring.len() || needed_len + needed_len / 4 <= ring_len {
            self.move_to_ring(ring_len);
        }
        if !self.has_room(len) {
            self.position += (self.ring.len() - self.offset()) as u64;
        }
        len <= self.ring.len()
    }

    /// Returns whether the ring has records, never wrapped, and has too few dead records to be
    /// worth compacting.
    fn is_dense(&self) -> bool {
        let len_max = self.ring.len().min(self.live_len + self.live_len / 16);
        (1..=len_max as u64).contains(&self.position)
    }

    /// Adds free space to a ring that never wrapped. The records keep their places.
    fn lengthen_ring(&mut self, len: usize) {
        let mut ring = std::mem::take(&mut self.ring).into_vec();
        ring.reserve_exact(len - ring.len());
        ring.resize(len, 0);
        self.ring = ring.into();
    }

    /// Writes a record at the current position. The caller has made space for it.
    fn append(&mut self, hash: u64, record: &[u8]) {
        let Some(start) = self.position.checked_rem(self.ring.len() as u64) else { return };
        put_at(&mut self.ring, to_usize(start), record);
        self.note_expiry(record);
        self.point(hash, (self.position << LEN_BITS) | record.len() as u64);
        self.position += record.len() as u64;
    }

    fn note_expiry(&mut self, record: &[u8]) {
        if let Some(at_ms) = expiry_of(record) {
            self.first_expiry_ms = Some(self.first_expiry_ms.map_or(at_ms, |ms| ms.min(at_ms)));
        }
    }

    /// Stores `place` in the hash's own entry if there is one, and otherwise in the set's oldest
    /// entry. A free entry counts as the oldest.
    fn point(&mut self, hash: u64, place: u64) {
        let Some(set) = self.set_mut(hash) else { return };
        let entry = match set.index_of(hash) {
            Some(index) => set.0.get_mut(index),
            None => set.0.iter_mut().min_by_key(|(_, place)| *place),
        };
        let Some(entry) = entry else { return };
        let (_, old) = std::mem::replace(entry, (hash, place));
        self.live_count = self.live_count + usize::from(place != 0) - usize::from(old != 0);
        self.live_len = self.live_len + len_of(place) - len_of(old);
    }

    fn needs_more_sets(&self, hash: u64) -> bool {
        let is_taken =
            |(known, place): &CachedAt| *known != hash && self.is_within(*place, self.ring.len());
        // In a ring that has wrapped, `live_count` includes overwritten records, and can be up to
        // twice the true count.
        let lap_count = if self.position > self.ring.len() as u64 { 2 } else { 1 };
        let is_crowded = 2 * self.live_count > 3 * lap_count * self.sets.len();
        (is_crowded || self.sets.len() < FEW_SETS_COUNT)
            && self.set(hash).is_none_or(|set| set.0.iter().all(is_taken))
    }

    fn double_sets(&mut self) {
        let new = vec![Set::default(); 2 * self.sets.len()].into();
        let old = std::mem::replace(&mut self.sets, new);
        (self.live_count, self.live_len) = (0, 0);
        for (hash, place) in old.iter().flat_map(|set| set.0).filter(|(_, place)| *place != 0) {
            self.point(hash, place);
        }
    }

    /// Removes the entries whose places `is_kept` does not accept.
    fn retain(&mut self, mut is_kept: impl FnMut(&Self, u64) -> bool) {
        let mut sets = std::mem::take(&mut self.sets);
        for (_, place) in sets.iter_mut().flat_map(|set| &mut set.0) {
            if *place != 0 && !is_kept(self, *place) {
                self.live_count -= 1;
                self.live_len -= len_of(std::mem::take(place));
            }
        }
        self.sets = sets;
    }

    /// Removes the records that are not among the last `len` bytes that were written.
    fn keep_newest(&mut self, len: usize) {
        self.retain(|cache, place| cache.is_within(place, len));
    }

    fn remove_expired(&mut self, now_ms: u64) {
        let mut first_ms = u64::MAX;
        self.retain(|cache, place| {
            let record = cache.range(place).and_then(|range| cache.ring.get(range));
            let at_ms = record.map_or(0, |record| expiry_of(record).unwrap_or(u64::MAX));
            if at_ms > now_ms {
                first_ms = first_ms.min(at_ms);
            }
            at_ms > now_ms
        });
        self.first_expiry_ms = Some(first_ms).filter(|ms| *ms < u64::MAX);
    }

    fn shrink_if_sparse(&mut self) {
        if self.live_len * 4 < self.ring.len() {
            self.move_to_ring(2 * self.live_len);
        }
    }

    /// Moves the live records to a new ring of `len` bytes. They must fit into it, and `share` must
    /// cover it.
    fn move_to_ring(&mut self, len: usize) {
        let set_count = match len {
            0 => 0,
            _ if len < self.ring.len() => self.sets.len().min(self.live_count.next_power_of_two()),
            _ => self.sets.len().max(1),
        };
        let (ring, sets) = (vec![0; len].into(), vec![Set::default(); set_count].into());
        let share = std::mem::take(&mut self.share);
        let old = std::mem::replace(self, Self { ring, sets, share, ..Self::default() });
        for (hash, place) in old.sets.iter().flat_map(|set| set.0).filter(|(_, place)| *place != 0)
        {
            if let Some(record) = old.range(place).and_then(|range| old.ring.get(range)) {
                self.append(hash, record);
            }
        }
        self.share.shrink_to(self.memory_len());
    }
}

#[cfg(test)]
mod tests;
