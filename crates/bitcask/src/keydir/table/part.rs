//! A *part* of a slot's table: an arena that holds the entries, an index of their *places* (offsets
//! in the arena), and a cache of records.
//!
//! ```text
//! arena  | entry | entry | vacant | entry | …    new keys are appended, and changed in place
//! index  a raw hash table of 32-bit places in the arena
//! ```
//!
//! The arena grows by an eighth at a time, and is compacted in place when a quarter of it is
//! vacant. Entries stay in insertion order, so the order of a walk does not depend on the hash
//! table.

use std::hash::BuildHasher as _;

use foldhash::fast::SeedableRandomState;
use hashbrown::HashTable;

use super::changes::Changes;
use super::counts::DatabaseCounts;
use super::layout::{Placed, key_at, read_entry};
use super::order::Orders;
use super::scan_order::ScanOrder;
use crate::format::codec::{to_u32, to_usize};
use crate::keydir::entry::Entry;
use crate::keydir::record_cache::RecordCache;
use crate::lsn::Lsn;
use crate::rules::clearings;

/// This many buckets share a CPU cache line, however the index is aligned.
const NEIGHBOUR_COUNT: usize = 4;

/// The entries of one range of scan hashes.
#[derive(Debug, Default)]
pub(super) struct Part {
    pub(super) arena: Vec<u8>,
    pub(super) index: HashTable<u32>,
    pub(super) vacant_len: usize,
    /// An upper bound on the entries' lsns.
    pub(super) highest: Lsn,
    pub(super) databases: DatabaseCounts,
    pub(super) orders: Orders,
    pub(super) scan_order: ScanOrder,
    /// The list of recent changes, while a history's recorder follows the table.
    pub(super) changes: Option<Box<Changes>>,
    pub(super) cache: RecordCache,
    pub(super) progress: Progress,
}

/// Tracks which table-wide changes have been applied to a part. Walks apply them part by part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// Whether the arena may still hold *cleared* entries: those of a database that has been
    /// emptied.
    pub(super) has_cleared: bool,
    /// Whether the table's ledger counts this part's entries.
    pub(super) is_in_ledger: bool,
    /// A bit for each database whose entries record how often a key is used (LFU), instead of when
    /// (LRU).
    pub(super) counted_databases: u64,
}

impl Part {
    /// Returns the place of a key's entry, even if the entry is cleared.
    #[inline]
    pub(super) fn place(&self, hash: u64, key: &[u8]) -> Option<usize> {
        let found = self.index.find(hash, |place| key_at(&self.arena, *place) == key);
        found.map(|place| *place as usize)
    }

    /// Returns whether a clearing has deleted the entry, so that it only awaits removal.
    #[inline]
    pub(super) fn is_cleared(&self, entry: &Entry, clearings: &[Lsn]) -> bool {
        self.progress.has_cleared && clearings::ends(clearings, entry)
    }

    /// Returns a key's entry and its place, unless it is cleared.
    #[inline]
    pub(super) fn find(
        &self,
        hash: u64,
        key: &[u8],
        clearings: &[Lsn],
    ) -> Option<(usize, Placed<'_>)> {
        let at = self.place(hash, key)?;
        let placed = read_entry(&self.arena, at)?;
        if self.is_cleared(&placed.entry, clearings) { None } else { Some((at, placed)) }
    }

    /// Returns all entries with their places, including cleared ones.
    pub(super) fn stored(&self) -> impl Iterator<Item = (usize, Placed<'_>)> {
        let mut next = 0;
        let all = std::iter::from_fn(move || {
            let at = next;
            let placed = read_entry(&self.arena, at)?;
            next += placed.len();
            Some((at, placed))
        });
        all.filter(|(_, placed)| !placed.is_vacant)
    }

    /// Returns the entries that are not cleared, with their places.
    pub(super) fn entries<'p>(
        &'p self,
        clearings: &'p [Lsn],
    ) -> impl Iterator<Item = (usize, Placed<'p>)> {
        self.stored().filter(|(_, placed)| !self.is_cleared(&placed.entry, clearings))
    }

    /// Returns the place in an occupied bucket next to the bucket of `hash`, for prefetching. Empty
    /// buckets cannot be read.
    pub(super) fn neighbour_of(&self, hash: u64) -> Option<u32> {
        let bucket = to_usize(hash & (self.index.num_buckets() as u64).saturating_sub(1));
        (0..NEIGHBOUR_COUNT).find_map(|step| self.index.get_bucket(bucket ^ step).copied())
    }

    /// Returns all places in hash order, which is unrelated to their age, starting at a random
    /// bucket.
    pub(super) fn shuffled(&self, random: u64) -> impl Iterator<Item = u32> {
        let count = self.index.num_buckets();
        let first = to_usize(random % count.max(1) as u64);
        (first..count).chain(0..first).filter_map(|bucket| self.index.get_bucket(bucket).copied())
    }

    /// Reserves capacity for an entry of `len` bytes at the end of the arena.
    #[inline]
    pub(super) fn grow_for(&mut self, len: usize) {
        if self.arena.capacity() < self.arena.len() + len {
            self.arena.reserve_exact(len + self.arena.len() / 8);
        }
    }

    /// Adds the entry at a place to the index.
    #[inline]
    pub(super) fn index_at(&mut self, hash: u64, at: usize, hasher: &SeedableRandomState) {
        let arena = &self.arena;
        self.index.insert_unique(hash, to_u32(at), |place| hasher.hash_one(key_at(arena, *place)));
    }

    /// Appends a copy of another part's entry.
    pub(super) fn copy_entry(
        &mut self,
        from: &Self,
        at: usize,
        clearings: &[Lsn],
        hasher: &SeedableRandomState,
    ) {
        let Some(placed) = read_entry(&from.arena, at) else { return };
        let bytes = from.arena.get(at..at + placed.len()).unwrap_or_default();
        let new_at = self.arena.len();
        self.grow_for(bytes.len());
        self.arena.extend_from_slice(bytes);
        self.index_at(hasher.hash_one(placed.key), new_at, hasher);
        self.highest = self.highest.max(placed.entry.lsn);
        if !from.is_cleared(&placed.entry, clearings) {
            self.databases.add(&placed.entry);
        }
    }

    /// Reserves capacity for `count` keys whose entries total `len` bytes.
    pub(super) fn reserve(&mut self, count: usize, len: usize, hasher: &SeedableRandomState) {
        self.arena.reserve_exact(len);
        let arena = &self.arena;
        self.index.reserve(count, |place| hasher.hash_one(key_at(arena, *place)));
    }

    /// Frees unused capacity, where there is more than normal growth would leave.
    pub(super) fn shrink(&mut self, hasher: &SeedableRandomState) {
        let arena_len = self.arena.len();
        if self.arena.capacity() > arena_len + arena_len / 4 {
            self.arena.shrink_to(arena_len + arena_len / 8);
        }
        if self.index.capacity() > 2 * self.index.len() {
            let arena = &self.arena;
            self.index.shrink_to_fit(|place| hasher.hash_one(key_at(arena, *place)));
        }
    }

    /// Compacts the arena if more than the fraction `1 / share` of its bytes is vacant. Returns
    /// whether it did.
    pub(super) fn compact_beyond(&mut self, share: usize, hasher: &SeedableRandomState) -> bool {
        if self.vacant_len <= self.arena.len() / share {
            return false;
        }
        self.index = HashTable::with_capacity(self.index.len());
        let mut at = 0;
        let mut kept_len = 0;
        while let Some(placed) = read_entry(&self.arena, at) {
            let len = placed.len();
            if !placed.is_vacant {
                let hash = hasher.hash_one(placed.key);
                self.arena.copy_within(at..at + len, kept_len);
                self.index_at(hash, kept_len, hasher);
                kept_len += len;
            }
            at += len;
        }
        self.arena.truncate(kept_len);
        self.arena.shrink_to_fit();
        self.vacant_len = 0;
        self.orders = Orders::default();
        self.scan_order = ScanOrder::default();
        self.changes = None;
        true
    }

    /// Returns the bytes of memory that the entries hold.
    pub(super) fn memory_len(&self) -> usize {
        self.arena.capacity() + self.index.allocation_size() + self.bookkeeping_len()
    }

    /// Returns the memory of the part's database counts and change list, in bytes.
    pub(super) fn bookkeeping_len(&self) -> usize {
        self.databases.memory_len() + self.changes.as_deref().map_or(0, Changes::memory_len)
    }
}
