//! One slot's table, which maps each key to the location of its newest record.
//!
//! A large table is divided into *parts*, by the keys' *scan hashes*. Each part stores its entries
//! in one buffer, its *arena*. An entry's *place* is its offset in the arena.
//!
//! | file | job |
//! |---|---|
//! | [`layout`], [`part`], [`editor`] | the entries of up to 16,384 keys, and their changes |
//! | [`parts`] | divides a larger table |
//! | [`listing`], [`scan_order`], [`counts`], [`order`] | list and count keys, and find them by lsn |
//! | [`changes`] | finds what has changed since a history's recorder last read |
//! | [`removals`] | removes cleared entries and old tombstones |
//! | [`ledger`], [`usage`], [`uses`] | measure the size and use of keys, for eviction |
//!
//! A method with the parameter `at` works only on the part that contains this scan hash. A
//! [`Walk`](super::Walk) calls such a method for all parts, and releases the slot's lock in
//! between.
//!
//! Each entry counts its key's *older values* that are still in data files. A tombstone is needed
//! as long as there is an older value for it to hide. Older tombstones are not counted: they hide
//! nothing, so a [swept](Table::sweep) tombstone may stay in its file. A saturated counter means
//! "many", until the next recovery counts again.
//!
//! The table also has a cache of records. **Whatever changes a key's entry also overwrites or removes its record in the cache**, so the cache always agrees with
//! the files.

mod changes;
mod counts;
mod editor;
mod layout;
mod ledger;
mod listing;
mod order;
mod part;
mod parts;
mod removals;
mod scan_order;
mod usage;
mod uses;

use std::hint::black_box;
use std::sync::Arc;

use foldhash::fast::SeedableRandomState;
use smallvec::SmallVec;

use crate::clock::Clock;
use crate::format::file_id::FileId;
use crate::format::record::Head;
use crate::keydir::cache_budget::CacheBudget;
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::rules::{clearings, newest_wins, tombstones};
pub(crate) use changes::Changed;
use editor::{Editor, Sums};
pub(crate) use layout::{ENTRY_LEN, INDEX_ENTRY_LEN};
use layout::{OLDER_COUNT_MANY, Placed, read_entry};
pub use ledger::HeadSummary;
use ledger::Ledger;
use part::Part;
use parts::Parts;
pub use parts::ScanHash;
pub use usage::Usage;
pub use uses::Sampled;

/// A slot accepts no more appends once an arena has this many bytes. Places have 32 bits, and
/// records that were appended before the refusal must still fit. Only keys that share one scan hash
/// can fill an arena.
const ARENA_FULL_LEN: usize = 3 << 30;

/// An arena is compacted when one in this many of its bytes is vacant (left by a removed entry).
const VACANT_SHARE: usize = 4;

/// Bytes of memory for the id of one collection's anchor, in a B-tree whose nodes are about two
/// thirds full.
const ANCHOR_MEMORY_LEN: usize = size_of::<u128>() * 3 / 2;

/// The result of publishing a record in a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Published {
    Inserted,
    /// The record replaced this older entry, whose record is dead now.
    Replaced(Entry),
    /// Like `Replaced`, where the old entry was the value of a user's key with this expiry time.
    ReplacedExpiring(Entry, u64),
    /// The table has a newer record, so the new bytes are dead.
    Outdated,
    /// The table already has this entry with the same lsn, so the new bytes are dead.
    Twin(Entry),
}

/// One slot's keys.
#[derive(Debug, Default)]
pub(crate) struct Table {
    parts: Parts,
    sums: Sums,
    highest: Lsn,
    /// For each database, the lsn of its newest published *clearing*, a record that empties the
    /// database. Zero if there is none.
    clearings: SmallVec<Lsn, 1>,
    /// The random generator's state, for the probabilistic counters of key uses.
    dice: u32,
    /// How many keys were overwritten, deleted or merged away after they had expired.
    expired_count: u64,
    /// Whether some part has reached [`ARENA_FULL_LEN`].
    is_full: bool,
}

impl Table {
    #[inline(always)]
    fn editor(&mut self, key: &[u8]) -> Editor<'_> {
        Editor { part: self.parts.of_mut(key), sums: &mut self.sums, clearings: &self.clearings }
    }

    fn editor_at(&mut self, at: ScanHash) -> Editor<'_> {
        Editor { part: self.parts.at_mut(at), sums: &mut self.sums, clearings: &self.clearings }
    }

    #[inline]
    fn placed(&self, hash: u64, key: &[u8]) -> Option<Placed<'_>> {
        self.parts.of(key).find(hash, key, &self.clearings).map(|(_, placed)| placed)
    }

    /// Returns the entry of the newest record of `key`, which may be a tombstone.
    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<Entry> {
        self.placed(hash, key).map(|placed| placed.entry)
    }

    /// Returns the entry and the expiry time of the newest record of `key`, unless that is a
    /// tombstone.
    pub(crate) fn find_value(&self, hash: u64, key: &[u8]) -> Option<(Entry, Option<u64>)> {
        let placed = self.placed(hash, key)?;
        let until_ms = placed.lives_until_ms()?;
        Some((placed.entry, if placed.entry.has_expiry { Some(until_ms) } else { None }))
    }

    /// Returns when the value of `key` expires, or `u64::MAX` for never. Returns `None` if the key
    /// has no value.
    pub(crate) fn lives_until_ms(&self, hash: u64, key: &[u8]) -> Option<u64> {
        self.placed(hash, key)?.lives_until_ms()
    }

    /// Returns the record cached under `hash`, which may belong to another key.
    #[inline]
    pub(crate) fn cached(&self, hash: u64, key: &[u8]) -> Option<&[u8]> {
        self.parts.of(key).cache.find(hash)
    }

    /// Returns the head and the value of the cached record of `key`.
    #[inline(always)]
    pub(crate) fn cached_value(&self, hash: u64, key: &[u8]) -> Option<(Head<'_>, &[u8])> {
        let record = self.cached(hash, key)?;
        let head = Head::decode(record).filter(|head| head.key == key)?;
        let value = record.get(record.len().checked_sub(head.value_len as usize)?..)?;
        Some((head, value))
    }

    /// Prefetches the set of the cache's index that belongs to a key.
    #[inline]
    pub(crate) fn prefetch_cache_set(&self, hash: u64, key: &[u8]) {
        self.parts.of(key).cache.prefetch_set(hash);
    }

    /// Returns the probable place of a key's entry, without reading the entry.
    #[inline]
    pub(crate) fn guess_place(&self, hash: u64, key: &[u8]) -> Option<u32> {
        self.parts.of(key).index.find(hash, |_| true).copied()
    }

    /// Prefetches a key's entry at `place`, and the count that changes with it.
    #[inline]
    pub(crate) fn prefetch_entry(&self, place: u32, key: &[u8]) {
        let arena = &self.parts.of(key).arena;
        let byte = |offset| arena.get(place as usize + offset).copied();
        black_box((byte(0), byte(ENTRY_LEN + key.len() - 1), self.sums.live_len));
    }

    /// Prefetches the memory that inserting a new key changes.
    pub(crate) fn prefetch_insert(&self, hash: u64, key: &[u8]) {
        let part = self.parts.of(key);
        black_box((part.arena.last().copied(), part.neighbour_of(hash), self.sums.live_len));
    }

    /// Caches the record of `key` that was read at `entry`, if `entry` is still current. If a merge
    /// has moved the record meanwhile, the next read caches it.
    pub(crate) fn cache_record(
        &mut self,
        hash: u64,
        key: &[u8],
        entry: &Entry,
        record: &[u8],
        budget: &Arc<CacheBudget>,
        clock: &Clock,
    ) {
        if self.find(hash, key) == Some(*entry) {
            self.parts.of_mut(key).cache.keep(hash, record, budget, clock);
        }
    }

    /// Removes the records that have expired by `now_ms` from a part's cache, and frees the cache's
    /// spare memory. Also drops the part's unused sorted lists of entries, such as those that an
    /// abandoned slot copy left. Returns whether the cache's size has changed.
    pub(crate) fn trim(&mut self, at: ScanHash, now_ms: u64) -> bool {
        let part = self.parts.at_mut(at);
        let len = part.cache.memory_len();
        part.orders.drop_unused();
        part.scan_order.drop_unused();
        if newest_wins::must_forget_cached() {
            part.cache.trim(now_ms);
        }
        part.cache.memory_len() != len
    }

    /// Removes the older half of a part's cached records. Returns the bytes of memory that this frees.
    pub(crate) fn halve_cache(&mut self, at: ScanHash) -> usize {
        let cache = &mut self.parts.at_mut(at).cache;
        let len = cache.memory_len();
        cache.halve();
        len - cache.memory_len()
    }

    /// Returns the bytes of memory that the record caches hold.
    pub(crate) fn cache_len(&self) -> usize {
        self.parts.all().iter().map(|part| part.cache.memory_len()).sum()
    }

    /// Reserves capacity for `count` keys whose entries total `len` bytes, if the table has only
    /// one part.
    pub(crate) fn reserve(&mut self, count: usize, len: usize, hasher: &SeedableRandomState) {
        if let Parts::Whole(part) = &mut self.parts {
            part.reserve(count, len, hasher);
        }
    }

    /// Frees unused capacity, where there is more than normal growth would leave.
    pub(crate) fn shrink(&mut self, hasher: &SeedableRandomState) {
        for part in self.parts.all_mut() {
            part.shrink(hasher);
        }
    }

    /// Raises the table's highest lsn for a record that has no key.
    pub(crate) fn note_lsn(&mut self, lsn: Lsn) {
        self.highest = self.highest.max(lsn);
    }

    /// Publishes a record, unless its key has one with a higher lsn (R1). `bytes` is the whole
    /// record for the cache, if the caller has it.
    pub(crate) fn publish(
        &mut self,
        hash: u64,
        key: &[u8],
        (new, expires_at_ms): (&Entry, Option<u64>),
        bytes: Option<&[u8]>,
        hasher: &SeedableRandomState,
    ) -> Published {
        self.highest = self.highest.max(new.lsn);
        if clearings::is_ignored(self.is_cleared(new)) {
            return Published::Outdated;
        }
        let mut editor = self.editor(key);
        let Some(at) = editor.part.place(hash, key) else {
            editor.insert(hash, key, (new, expires_at_ms), 0, hasher);
            return Published::Inserted;
        };
        let Some(placed) = read_entry(&editor.part.arena, at) else {
            unreachable!("the index names entries only")
        };
        let Placed { entry: old, older_count, stamp, .. } = placed;
        let is_wide = placed.is_wide();
        let old_expiry_ms = if old.has_expiry { placed.lives_until_ms() } else { None };
        let replaced = || match old_expiry_ms {
            Some(at_ms) if old.is_users() => Published::ReplacedExpiring(old, at_ms),
            _ => Published::Replaced(old),
        };

        // A cleared key starts afresh, because the clearing hides its older values.
        if editor.part.is_cleared(&old, editor.clearings) {
            editor.remove(hash, at);
            editor.insert(hash, key, (new, expires_at_ms), 0, hasher);
            return Published::Replaced(old);
        }

        // An entry without space for an expiry time moves to the end of the arena to get it.
        let is_newer = newest_wins::replaces(new.lsn, old.lsn);
        let (winner, loser) = if is_newer { (new, &old) } else { (&old, new) };
        let older_count = older_count.saturating_add(u16::from(!loser.is_tombstone));
        if is_newer && expires_at_ms.is_some() && !is_wide {
            editor.remove(hash, at);
            editor.part.compact_beyond(VACANT_SHARE, hasher);
            let at = editor.insert(hash, key, (new, expires_at_ms), older_count, hasher);
            editor.part.set_stamp(at, stamp);
            return replaced();
        }

        // Any other entry is changed in place.
        editor.change(at, winner, older_count);
        if !is_newer {
            return if new.lsn == old.lsn { Published::Twin(old) } else { Published::Outdated };
        }
        editor.note_record(at, new.lsn);
        editor.set_expiry(at + ENTRY_LEN + key.len(), new, expires_at_ms);
        let cache = &mut editor.part.cache;
        match bytes.filter(|_| !new.is_tombstone) {
            Some(bytes) if old.is_tombstone => cache.keep_if_free(hash, bytes),
            Some(bytes) => cache.overwrite(hash, bytes),
            None => cache.forget(hash),
        }
        replaced()
    }

    /// Counts a replaced value that had already expired.
    pub(crate) fn note_expired(&mut self) {
        self.expired_count += 1;
    }

    /// Returns how many keys were overwritten, deleted or merged away after they had expired.
    pub(crate) fn expired_count(&self) -> u64 {
        self.expired_count
    }

    /// Resets `expired_count` to zero.
    pub(crate) fn reset_expired_count(&mut self) {
        self.expired_count = 0;
    }

    /// Splits the part that contains `key`, if it has over `count_max` entries.
    #[inline]
    pub(crate) fn split_if_large(
        &mut self,
        key: &[u8],
        count_max: usize,
        hasher: &SeedableRandomState,
    ) {
        if self.parts.of(key).index.len() > count_max {
            self.parts.split(ScanHash::of(key), &self.clearings, hasher);
            self.is_full |= self.parts.of(key).arena.len() >= ARENA_FULL_LEN;
        }
    }

    /// Points `key` to `new`, if the key's newest record has the same lsn. Returns the old entry,
    /// whose record counts as an older value from now on.
    pub(crate) fn replace_twin(
        &mut self,
        hash: u64,
        key: &[u8],
        new: (&Entry, Option<u64>),
        hasher: &SeedableRandomState,
    ) -> Option<Entry> {
        let mut editor = self.editor(key);
        let (at, twin) = editor.find(hash, key).filter(|(_, twin)| twin.entry.lsn == new.0.lsn)?;
        let Placed { entry: old, older_count, .. } = twin;
        let older_count = older_count.saturating_add(u16::from(!old.is_tombstone));
        if new.1.is_some() && !twin.is_wide() {
            editor.remove(hash, at);
            editor.insert(hash, key, new, older_count, hasher);
        } else {
            editor.change(at, new.0, older_count);
            editor.set_expiry(at + ENTRY_LEN + key.len(), new.0, new.1);
            editor.uncache(hash);
        }
        Some(old)
    }

    /// Returns whether a published clearing has deleted the record.
    pub(crate) fn is_cleared(&self, entry: &Entry) -> bool {
        clearings::ends(&self.clearings, entry)
    }

    /// Returns the lsn of the newest published clearing; zero if there is none.
    pub(crate) fn newest_clearing(&self) -> Lsn {
        self.clearings.iter().copied().max().unwrap_or_default()
    }

    /// Points `key` from its record in one of the files `from` to the copy at `new`. Returns the
    /// old entry, or `None` if the key's entry has changed meanwhile.
    pub(crate) fn relocate(
        &mut self,
        hash: u64,
        key: &[u8],
        from: &[FileId],
        new: &Entry,
    ) -> Option<Entry> {
        let mut editor = self.editor(key);
        let (at, Placed { entry: old, older_count, .. }) = editor.find(hash, key)?;
        if old.lsn != new.lsn || !from.contains(&old.file) {
            return None;
        }
        editor.change(at, new, older_count);
        Some(old)
    }

    /// Turns the entry of `key`, whose value has expired, into a tombstone, because a merge writes
    /// a tombstone in the value's place.
    pub(crate) fn expire(&mut self, hash: u64, key: &[u8]) {
        let mut editor = self.editor(key);
        let Some((at, Placed { entry, older_count, .. })) = editor.find(hash, key) else { return };
        let hidden_count = tombstones::hidden_after_expiry(older_count);
        editor.change(at, &Entry { is_tombstone: true, ..entry }, hidden_count);
        editor.uncache(hash);
        self.expired_count += u64::from(entry.is_users());
    }

    /// Restores the entry of `key`, because the merge that [expired](Self::expire) it has failed.
    pub(crate) fn revive(&mut self, hash: u64, key: &[u8], entry: &Entry) {
        let mut editor = self.editor(key);
        let Some((at, placed)) = editor.find(hash, key) else { return };
        let was_counted = placed.entry.is_tombstone && !entry.is_tombstone && entry.is_users();
        let older_count = placed.older_count;
        editor.change(at, entry, older_count);
        editor.part.databases.note_expiry(entry.space, 0);
        self.expired_count = self.expired_count.saturating_sub(was_counted.into());
    }

    /// Adds `count` to the number of older values of `key` in data files.
    pub(crate) fn add_older_value_count(&mut self, hash: u64, key: &[u8], count: u32) {
        let mut editor = self.editor(key);
        let Some((at, Placed { entry, older_count, .. })) = editor.find(hash, key) else { return };
        let count = u16::try_from(count).unwrap_or(OLDER_COUNT_MANY);
        editor.change(at, &entry, older_count.saturating_add(count));
    }

    /// Notes that one older value of `key` is no longer in any data file.
    pub(crate) fn remove_older_value(&mut self, hash: u64, key: &[u8]) {
        let mut editor = self.editor(key);
        let Some((at, Placed { entry, older_count, .. })) = editor.find(hash, key) else { return };
        if older_count != OLDER_COUNT_MANY {
            editor.change(at, &entry, older_count.saturating_sub(1));
        }
    }

    /// Returns whether the slot has as many keys as it can hold.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Returns how many keys of all databases have a value.
    pub(crate) fn key_count(&self) -> usize {
        self.sums.key_count
    }

    /// Returns how many keys have a value, reserved ones included.
    pub(crate) fn value_count(&self) -> usize {
        let entry_count: usize = self.parts.all().iter().map(|part| part.index.len()).sum();
        entry_count - self.sums.tombstone_count
    }

    /// Returns the number of tombstones, without those of clearings, which are never removed.
    pub(crate) fn tombstone_count(&self) -> usize {
        let clearing_count = self.clearings.iter().filter(|lsn| **lsn > Lsn(0)).count();
        self.sums.tombstone_count.saturating_sub(clearing_count)
    }

    /// Returns how many tombstones hide a value that is still in a file. They can be removed only
    /// after a merge.
    pub(crate) fn hiding_count(&self) -> usize {
        self.sums.hiding_count
    }

    /// Returns how many pages and anchors have a value.
    pub(crate) fn page_count(&self) -> usize {
        self.sums.page_count + self.sums.anchors.len()
    }

    pub(crate) fn has_anchors(&self) -> bool {
        !self.sums.anchors.is_empty()
    }

    /// Returns the ids of the anchors that have a value.
    pub(crate) fn anchors(&self) -> Vec<u128> {
        self.sums.anchors.iter().copied().collect()
    }

    /// Returns the bytes of the records that the table points to.
    pub(crate) fn live_len(&self) -> u64 {
        self.sums.live_len
    }

    /// Returns the highest lsn that the table has seen.
    pub(crate) fn highest(&self) -> Lsn {
        self.highest
    }

    /// Returns the bytes of the table's entries, plus the average index space of each.
    pub(crate) fn keys_len(&self) -> usize {
        let len_of = |part: &Part| {
            part.arena.len() + part.index.len() * INDEX_ENTRY_LEN + part.bookkeeping_len()
        };
        self.parts.all().iter().map(len_of).sum::<usize>() + self.bookkeeping_len()
    }

    pub(crate) fn memory_len(&self) -> usize {
        self.parts.memory_len() + self.bookkeeping_len()
    }

    fn bookkeeping_len(&self) -> usize {
        let ledger_len = self.sums.ledger.as_deref().map_or(0, Ledger::memory_len);
        self.sums.anchors.len() * ANCHOR_MEMORY_LEN + ledger_len
    }
}

#[cfg(test)]
mod tests;
