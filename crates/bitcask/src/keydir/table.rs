//! One slot's table: an arena with the entries, and an index of their places.
//!
//! ```text
//! arena  | entry | entry | vacant | entry | …          new keys are appended; a newer record changes the entry in place
//! entry  0 lsn 8 | 8 file 4 | 12 offset 4 | 16 record length and flags 4 | 20 older values 2 | 22 use 2 | 24 key length 2 | 26 key | [expiry 8]
//! index  a raw hash table of 32-bit places in the arena
//! ```
//!
//! A key takes 26 bytes and its length in the arena, and 5.7 to 11.4 bytes in the index (5 bytes a bucket, 7/16 to 7/8 full).
//! A large [`index`] takes half as much again while it is rehashed.
//! A key whose value has ever had an expiry time takes 8 bytes more; its entry moves to the end to get them.
//! The arena grows by an eighth. When a quarter of it is vacant, it is compacted in place. Entries stay in the order in which
//! their keys came, so a walk over the table does not depend on the hash table.
//!
//! *Older values* counts the older values of the key that are still in data files. A tombstone is needed as long as there is one, since it hides
//! them. Older tombstones are not counted: they hide nothing, so one that was [swept](Table::sweep) may stay in its file. A counter that has reached its top
//! means "many" until the next opening counts again.
//!
//! A [clearing](crate::reserved::CLEARING) removes the entries that it ends, and with them their counts. If it is published after a
//! later record of a key, that key's count stays too high until the next opening, which only keeps a tombstone longer.
//!
//! The table also has a cache of records. **Whatever changes a key's entry also overwrites or removes its record in the cache**, so the cache always agrees with
//! the files.

mod counts;
mod index;
mod ledger;
mod order;
mod usage;
mod uses;

use foldhash::fast::RandomState;
use std::hash::BuildHasher;
use std::hint::black_box;
use std::sync::Arc;

use crate::clock::Clock;
use crate::format::codec::{Reader, put_at, to_u32};
use crate::format::file_id::FileId;
use crate::format::record::Head;
use crate::keydir::cache_budget::CacheBudget;
use crate::keydir::entry::Entry;
use crate::keydir::record_cache::RecordCache;
use crate::lsn::Lsn;
use crate::reserved::Space;
use crate::rules::{clearings, newest_wins, tombstones};
use counts::Counts;
use index::Index;
pub use ledger::HeadSummary;
use ledger::Ledger;
use order::Order;
use smallvec::SmallVec;
pub use usage::Usage;
pub use uses::Sampled;

/// Bytes of an entry before its key.
pub(crate) const ENTRY_LEN: usize = 26;
/// Bytes that a key takes in the index, on average.
pub(crate) const INDEX_ENTRY_LEN: usize = 9;
const EXPIRY_LEN: usize = 8;
const FLAGS_AT: usize = 16;
const OLDER_COUNT_AT: usize = 20;
const STAMP_AT: usize = 22;
const OLDER_COUNT_MANY: u16 = u16::MAX;
const TOMBSTONE: u32 = 1 << 31;
const EXPIRY: u32 = 1 << 30;
const VACANT: u32 = 1 << 29;
/// The entry has space for an expiry time.
const WIDE: u32 = 1 << 28;
const RECORD_LEN: u32 = (1 << 28) - 1;
/// An arena of this many bytes takes no more appends: places have 32 bits, and what was appended before the
/// refusal must still find room.
const ARENA_FULL_LEN: usize = 3 << 30;

fn encode(entry: &Entry, is_wide: bool) -> [u8; OLDER_COUNT_AT] {
    let mut flags = entry.record_len & RECORD_LEN;
    flags |= if is_wide { WIDE } else { 0 };
    flags |= if entry.is_tombstone { TOMBSTONE } else { 0 };
    flags |= if entry.has_expiry { EXPIRY } else { 0 };
    let mut bytes = [0; OLDER_COUNT_AT];
    put_at(&mut bytes, 0, &entry.lsn.0.to_le_bytes());
    put_at(&mut bytes, 8, &entry.file.0.to_le_bytes());
    put_at(&mut bytes, 12, &entry.offset.to_le_bytes());
    put_at(&mut bytes, FLAGS_AT, &flags.to_le_bytes());
    bytes
}

/// An entry as it lies in the arena.
#[derive(Clone, Copy)]
struct Placed<'a> {
    entry: Entry,
    older_count: u16,
    /// When or how often the key was [used](uses).
    stamp: u16,
    is_vacant: bool,
    key: &'a [u8],
    /// The space for the expiry time, if it has any.
    expiry: &'a [u8],
}

impl Placed<'_> {
    fn len(&self) -> usize {
        ENTRY_LEN + self.key.len() + self.expiry.len()
    }

    fn is_wide(&self) -> bool {
        !self.expiry.is_empty()
    }

    /// Returns when its value expires, or `u64::MAX` for never; `None` if there is no value.
    fn lives_until_ms(&self) -> Option<u64> {
        let expiry = Reader::new(self.expiry).u64().filter(|_| self.entry.has_expiry);
        (!self.is_vacant && !self.entry.is_tombstone).then(|| expiry.unwrap_or(u64::MAX))
    }

    /// Returns whether nobody needs the record: it is a tombstone below `floor`, and no file has an older value of its key.
    fn is_unneeded(&self, floor: Lsn) -> bool {
        self.entry.is_tombstone
            && !self.is_vacant
            && tombstones::is_unneeded(self.entry.lsn, floor, self.older_count)
            && !clearings::is_never_swept(self.key)
    }
}

#[inline(always)]
fn read_entry(arena: &[u8], at: usize) -> Option<Placed<'_>> {
    let (fixed, rest) = arena.get(at..)?.split_first_chunk::<ENTRY_LEN>()?;
    let mut reader = Reader::new(fixed);
    let lsn = Lsn(reader.u64()?);
    let file = FileId(reader.u32()?);
    let offset = reader.u32()?;
    let flags = reader.u32()?;
    let older_count = reader.u16()?;
    let stamp = reader.u16()?;
    let key_len = reader.u16()?;
    let mut reader = Reader::new(rest);
    let key = reader.bytes(usize::from(key_len))?;
    let expiry = reader.bytes(if flags & WIDE == 0 { 0 } else { EXPIRY_LEN })?;
    let entry = Entry {
        lsn,
        file,
        offset,
        record_len: flags & RECORD_LEN,
        is_tombstone: flags & TOMBSTONE != 0,
        has_expiry: flags & EXPIRY != 0,
        space: Space::of(key),
    };
    Some(Placed { entry, older_count, stamp, is_vacant: flags & VACANT != 0, key, expiry })
}

fn key_at(arena: &[u8], place: u32) -> &[u8] {
    let parts = arena.get(place as usize..).and_then(<[u8]>::split_first_chunk::<ENTRY_LEN>);
    let Some(([.., low, high], rest)) = parts else { return &[] };
    rest.get(..u16::from_le_bytes([*low, *high]).into()).unwrap_or_default()
}

/// What became of a record that was offered to a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Published {
    Inserted,
    /// The record is newer than this one, which is dead now.
    Replaced(Entry),
    /// The table has a newer record: the offered bytes are dead.
    Outdated,
    /// The table has this record of the same lsn: the offered bytes are dead.
    Twin(Entry),
}

/// One slot's keys.
#[derive(Debug, Default)]
pub(crate) struct Table {
    arena: Vec<u8>,
    index: Index,
    tombstone_count: usize,
    /// Tombstones that hide a value.
    hiding_count: usize,
    counts: Counts,
    /// The order of the entries' lsns, while the slot is being copied.
    order: Option<Box<Order>>,
    live_len: u64,
    vacant_len: usize,
    /// Walks in progress: while there are any, entries keep their places.
    walk_count: usize,
    highest: Lsn,
    /// The lsn of each database's newest published clearing; zero if there is none.
    clearings: SmallVec<[Lsn; 1]>,
    /// What each database takes, while somebody asks for that.
    ledger: Option<Box<Ledger>>,
    /// A bit for each database whose stamps count uses, and the state of the dice for them.
    counted_databases: u32,
    dice: u32,
    cache: RecordCache,
    /// Since the last sweep, there is a new tombstone that hides nothing.
    has_unneeded: bool,
}

impl Table {
    #[inline]
    fn place(&self, hash: u64, key: &[u8]) -> Option<usize> {
        let arena = &self.arena;
        self.index.find(hash, |place| key_at(arena, *place) == key).map(|place| place as usize)
    }

    /// Returns the newest record of `key`, a tombstone among them.
    pub(crate) fn find(&self, hash: u64, key: &[u8]) -> Option<Entry> {
        let at = self.place(hash, key)?;
        read_entry(&self.arena, at).map(|placed| placed.entry)
    }

    /// Returns the newest record of `key` if that is a value, and when that expires.
    pub(crate) fn find_value(&self, hash: u64, key: &[u8]) -> Option<(Entry, Option<u64>)> {
        let placed = read_entry(&self.arena, self.place(hash, key)?)?;
        let until_ms = placed.lives_until_ms()?;
        Some((placed.entry, if placed.entry.has_expiry { Some(until_ms) } else { None }))
    }

    /// Returns the record kept under `hash`, which may be that of another key.
    #[inline]
    pub(crate) fn cached(&self, hash: u64) -> Option<&[u8]> {
        self.cache.find(hash)
    }

    /// Returns the head and the value of the cached record of `key`.
    #[inline(always)]
    pub(crate) fn cached_value(&self, hash: u64, key: &[u8]) -> Option<(Head<'_>, &[u8])> {
        let record = self.cached(hash)?;
        let head = Head::decode(record).filter(|head| head.key == key)?;
        let value = record.get(record.len().checked_sub(head.value_len as usize)?..)?;
        Some((head, value))
    }

    /// Makes the processor fetch the part of the cache's index for `hash`.
    pub(crate) fn prefetch_cache_set(&self, hash: u64) {
        self.cache.prefetch_set(hash);
    }

    /// Returns where the entry for `hash` probably is, without a look at it.
    pub(crate) fn guess_place(&self, hash: u64) -> Option<u32> {
        self.index.find(hash, |_| true)
    }

    /// Makes the processor fetch the entry at `place`, and the count that changes with it.
    pub(crate) fn prefetch_entry(&self, place: u32, key_len: usize) {
        let byte = |offset| self.arena.get(place as usize + offset).copied();
        black_box((byte(0), byte(ENTRY_LEN + key_len - 1), self.live_len));
    }

    /// Makes the processor fetch what a new key with this hash changes.
    pub(crate) fn prefetch_insert(&self, hash: u64) {
        let last_byte = self.arena.last().copied();
        black_box((last_byte, self.index.neighbour_of(hash), self.live_len, self.key_count()));
    }

    /// Keeps the record of `key`, which was read at `entry`, if that is still the newest. What was merged meanwhile is kept by
    /// the next read.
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
            self.cache.keep(hash, record, budget, clock);
        }
    }

    /// Removes the records that have expired by `now_ms` from the cache, and gives back its spare memory,
    /// and that of a copy that may have been given up.
    pub(crate) fn trim_cache(&mut self, now_ms: u64) {
        self.order = None;
        if newest_wins::must_forget_cached() {
            self.cache.trim(now_ms);
        }
    }

    /// Removes the older half of the cache's records. Returns the bytes of memory that this frees.
    pub(crate) fn halve_cache(&mut self) -> usize {
        let len = self.cache_len();
        self.cache.halve();
        len - self.cache_len()
    }

    /// Returns the bytes of memory that records read lately hold.
    pub(crate) fn cache_len(&self) -> usize {
        self.cache.memory_len()
    }

    /// Makes room for `count` keys whose entries have `len` bytes in all.
    pub(crate) fn reserve(&mut self, count: usize, len: usize, hasher: &RandomState) {
        self.arena.reserve_exact(len);
        let arena = &self.arena;
        self.index.reserve(count, |place| hasher.hash_one(key_at(arena, *place)));
    }

    /// Gives back the room that is not needed, where it is more than growing leaves spare.
    pub(crate) fn shrink(&mut self, hasher: &RandomState) {
        let arena_len = self.arena.len();
        if self.arena.capacity() > arena_len + arena_len / 4 {
            self.arena.shrink_to(arena_len + arena_len / 8);
        }
        let arena = &self.arena;
        self.index.shrink(|place| hasher.hash_one(key_at(arena, *place)));
    }

    /// Notes the lsn of a record that has no key.
    pub(crate) fn note_lsn(&mut self, lsn: Lsn) {
        self.highest = self.highest.max(lsn);
    }

    /// Offers a record; the highest lsn wins (R1). Its `bytes` are for the cache, if the caller has them.
    pub(crate) fn publish(
        &mut self,
        hash: u64,
        key: &[u8],
        (new, expires_at_ms): (&Entry, Option<u64>),
        bytes: Option<&[u8]>,
        hasher: &RandomState,
    ) -> Published {
        self.highest = self.highest.max(new.lsn);
        self.order.take_if(|order| order.would_miss(new.lsn));
        if clearings::is_ignored(self.is_cleared(new)) {
            return Published::Outdated;
        }
        let Some(at) = self.place(hash, key) else {
            self.insert(hash, key, (new, expires_at_ms), 0, hasher);
            return Published::Inserted;
        };
        let Some(placed) = read_entry(&self.arena, at) else {
            unreachable!("the index names entries only")
        };
        let (old, older_count) = (placed.entry, placed.older_count);
        let is_newer = newest_wins::replaces(new.lsn, old.lsn);
        let (winner, loser) = if is_newer { (new, &old) } else { (&old, new) };
        let older_count = older_count.saturating_add(u16::from(!loser.is_tombstone));
        if is_newer && expires_at_ms.is_some() && !placed.is_wide() {
            let stamp = placed.stamp;
            self.remove(hash, at, hasher);
            let at = self.insert(hash, key, (new, expires_at_ms), older_count, hasher);
            self.set_stamp(at, stamp);
            return Published::Replaced(old);
        }
        self.change(at, winner, older_count);
        if !is_newer {
            return if new.lsn == old.lsn { Published::Twin(old) } else { Published::Outdated };
        }
        self.set_expiry(at + ENTRY_LEN + key.len(), new, expires_at_ms);
        match bytes.filter(|_| !new.is_tombstone) {
            Some(bytes) if old.is_tombstone => self.cache.keep_if_free(hash, bytes),
            Some(bytes) => self.cache.overwrite(hash, bytes),
            None => self.cache.forget(hash),
        }
        Published::Replaced(old)
    }

    /// Points `key` to `new`, if its newest record has the same lsn. Returns that record, which counts
    /// as an older one from now on.
    pub(crate) fn replace_twin(
        &mut self,
        hash: u64,
        key: &[u8],
        new: (&Entry, Option<u64>),
        hasher: &RandomState,
    ) -> Option<Entry> {
        let at = self.place(hash, key)?;
        let twin = read_entry(&self.arena, at).filter(|twin| twin.entry.lsn == new.0.lsn)?;
        let Placed { entry: old, older_count, .. } = twin;
        let older_count = older_count.saturating_add(u16::from(!old.is_tombstone));
        if new.1.is_some() && !twin.is_wide() {
            self.order = None;
            self.remove(hash, at, hasher);
            self.insert(hash, key, new, older_count, hasher);
        } else {
            self.change(at, new.0, older_count);
            self.set_expiry(at + ENTRY_LEN + key.len(), new.0, new.1);
            self.uncache(hash);
        }
        Some(old)
    }

    /// Removes the entries that a database's newest clearing ends, and returns them.
    pub(crate) fn clear(&mut self, database: u8, lsn: Lsn, hasher: &RandomState) -> Vec<Entry> {
        let index = usize::from(database);
        self.clearings.resize(self.clearings.len().max(index + 1), Lsn(0));
        if let Some(clearing) = self.clearings.get_mut(index) {
            *clearing = lsn;
        }
        let (mut at, mut ended) = (0, Vec::with_capacity(self.index.count()));
        while let Some(placed) = read_entry(&self.arena, at) {
            let (entry, len) = (placed.entry, placed.len());
            if !placed.is_vacant && clearings::ends(&self.clearings, &entry) {
                if let Some(ledger) = &mut self.ledger {
                    ledger.disown(placed.key);
                }
                self.vacate(at);
                ended.push(entry);
            }
            at += len;
        }
        let arena = &self.arena;
        self.index.retain(|at| read_entry(arena, at as usize).is_some_and(|it| !it.is_vacant));
        self.cache = RecordCache::default();
        self.compact_if_worth(hasher);
        ended
    }

    /// Returns whether a published clearing has ended the record.
    pub(crate) fn is_cleared(&self, entry: &Entry) -> bool {
        clearings::ends(&self.clearings, entry)
    }

    /// Returns the lsn of the newest published clearing; zero if there is none.
    pub(crate) fn newest_clearing(&self) -> Lsn {
        self.clearings.iter().copied().max().unwrap_or_default()
    }

    /// Adds an entry, and returns its place.
    fn insert(
        &mut self,
        hash: u64,
        key: &[u8],
        (new, expires_at_ms): (&Entry, Option<u64>),
        older_count: u16,
        hasher: &RandomState,
    ) -> usize {
        let is_wide = expires_at_ms.is_some();
        let (at, len) =
            (self.arena.len(), ENTRY_LEN + key.len() + usize::from(is_wide) * EXPIRY_LEN);
        if self.arena.capacity() < at + len {
            self.arena.reserve_exact(len + at / 8);
        }
        self.arena.extend_from_slice(&encode(new, is_wide));
        self.arena.extend_from_slice(&older_count.to_le_bytes());
        self.arena.extend_from_slice(&0_u16.to_le_bytes());
        let key_len = u16::try_from(key.len()).unwrap_or(u16::MAX);
        self.arena.extend_from_slice(&key_len.to_le_bytes());
        self.arena.extend_from_slice(key);
        self.arena.resize(at + len, 0);
        self.set_expiry(at + ENTRY_LEN + key.len(), new, expires_at_ms);
        let arena = &self.arena;
        self.index.insert(hash, to_u32(at), |place| hasher.hash_one(key_at(arena, *place)));
        self.count(at, new, older_count);
        self.uncache(hash);
        at
    }

    /// Writes an expiry time, if there is one, at this offset of the arena.
    fn set_expiry(&mut self, offset: usize, entry: &Entry, expires_at_ms: Option<u64>) {
        if let Some(expires_at_ms) = expires_at_ms {
            put_at(&mut self.arena, offset, &expires_at_ms.to_le_bytes());
            self.counts.note_expiry(entry.space, expires_at_ms);
        }
    }

    fn uncache(&mut self, hash: u64) {
        if newest_wins::must_forget_cached() {
            self.cache.forget(hash);
        }
    }

    /// Writes what an entry says now, its key aside.
    #[inline(always)]
    fn change(&mut self, at: usize, new: &Entry, older_count: u16) {
        let Some(old) = read_entry(&self.arena, at) else { return };
        let is_wide = old.is_wide();
        let Placed { entry, older_count: old_count, .. } = old;
        put_at(&mut self.arena, at, &encode(new, is_wide));
        put_at(&mut self.arena, at + OLDER_COUNT_AT, &older_count.to_le_bytes());
        // Most changes replace a value by one of its kind, and need not fetch the counts.
        let is_in_ledger =
            self.ledger.is_some() && (entry.lsn, entry.record_len) != (new.lsn, new.record_len);
        if entry.is_tombstone
            || new.is_tombstone
            || entry.has_expiry != new.has_expiry
            || is_in_ledger
        {
            self.uncount(at, &entry, old_count);
            self.count(at, new, older_count);
        } else {
            self.live_len = self.live_len - entry.live_len() + new.live_len();
        }
    }

    fn count(&mut self, at: usize, entry: &Entry, older_count: u16) {
        self.live_len += entry.live_len();
        self.counts.add(entry, || key_at(&self.arena, to_u32(at)));
        if let Some(ledger) = &mut self.ledger {
            ledger.add(entry, key_at(&self.arena, to_u32(at)));
        }
        self.tombstone_count += usize::from(entry.is_tombstone);
        self.hiding_count += usize::from(entry.is_tombstone && older_count > 0);
        self.has_unneeded |= entry.is_tombstone && older_count == 0;
    }

    fn uncount(&mut self, at: usize, entry: &Entry, older_count: u16) {
        self.live_len -= entry.live_len();
        self.counts.remove(entry, || key_at(&self.arena, to_u32(at)));
        if let Some(ledger) = &mut self.ledger {
            ledger.remove(entry, key_at(&self.arena, to_u32(at)));
        }
        self.tombstone_count -= usize::from(entry.is_tombstone);
        self.hiding_count -= usize::from(entry.is_tombstone && older_count > 0);
    }

    /// Points `key` from its record in one of the files `from` to the copy at `new`, and returns where it pointed;
    /// `None` when the key has moved on meanwhile.
    pub(crate) fn relocate(
        &mut self,
        hash: u64,
        key: &[u8],
        from: &[FileId],
        new: &Entry,
    ) -> Option<Entry> {
        let at = self.place(hash, key)?;
        let (old, older_count) = read_entry(&self.arena, at)
            .map(|placed| (placed.entry, placed.older_count))
            .filter(|(old, _)| old.lsn == new.lsn && from.contains(&old.file))?;
        self.change(at, new, older_count);
        Some(old)
    }

    /// Turns the newest record of `key`, an expired value, into a tombstone, because a merge writes one in its place.
    pub(crate) fn expire(&mut self, hash: u64, key: &[u8]) {
        let Some(at) = self.place(hash, key) else { return };
        let Some(Placed { entry, older_count, .. }) = read_entry(&self.arena, at) else { return };
        let hidden_count = tombstones::hidden_after_expiry(older_count);
        self.change(at, &Entry { is_tombstone: true, ..entry }, hidden_count);
        self.uncache(hash);
    }

    /// Restores the entry of `key`, because the merge that [expired](Self::expire) it has failed.
    pub(crate) fn revive(&mut self, hash: u64, key: &[u8], entry: &Entry) {
        let Some(at) = self.place(hash, key) else { return };
        let older_count =
            read_entry(&self.arena, at).map_or(OLDER_COUNT_MANY, |placed| placed.older_count);
        self.change(at, entry, older_count);
        self.counts.note_expiry(entry.space, 0);
    }

    /// Notes that `count` more values of `key`, which are not its newest record, are in data files.
    pub(crate) fn add_older_value_count(&mut self, hash: u64, key: &[u8], count: u32) {
        let Some(at) = self.place(hash, key).filter(|_| count > 0) else { return };
        let Some(Placed { entry, older_count, .. }) = read_entry(&self.arena, at) else { return };
        let count = u16::try_from(count).unwrap_or(OLDER_COUNT_MANY);
        self.change(at, &entry, older_count.saturating_add(count));
    }

    /// Notes that one older value of `key` is no longer in any data file.
    pub(crate) fn remove_older_value(&mut self, hash: u64, key: &[u8]) {
        let Some(at) = self.place(hash, key) else { return };
        let Some(Placed { entry, older_count, .. }) = read_entry(&self.arena, at) else { return };
        if older_count != OLDER_COUNT_MANY {
            self.change(at, &entry, older_count.saturating_sub(1));
        }
    }

    /// Removes, among `count_max` entries from the place `at` on, the tombstones that nobody needs (R5), and tells `visit` of each.
    /// Its record may stay in its file, where it is dead. Returns the place to go on from, or `None` at the end. The caller has
    /// [begun a walk](Self::begin_walk).
    pub(crate) fn sweep(
        &mut self,
        mut at: usize,
        count_max: usize,
        floor: Lsn,
        hasher: &RandomState,
        mut visit: impl FnMut(&Entry),
    ) -> Option<usize> {
        for _ in 0..count_max {
            let placed = read_entry(&self.arena, at)?;
            let (entry, len) = (placed.entry, placed.len());
            if placed.is_unneeded(floor) {
                self.remove(hasher.hash_one(placed.key), at, hasher);
                visit(&entry);
            }
            at += len;
        }
        Some(at)
    }

    /// Returns whether, since this was last asked, there is a tombstone more that hides nothing.
    pub(crate) fn take_has_unneeded(&mut self) -> bool {
        std::mem::take(&mut self.has_unneeded)
    }

    fn remove(&mut self, hash: u64, at: usize, hasher: &RandomState) {
        self.index.remove(hash, to_u32(at));
        self.uncache(hash);
        self.vacate(at);
        self.compact_if_worth(hasher);
    }

    /// Takes an entry out of the arena and the counts. The caller takes it out of the index and the cache.
    fn vacate(&mut self, at: usize) {
        let Some(placed) = read_entry(&self.arena, at) else { return };
        let (entry, older_count, len) = (placed.entry, placed.older_count, placed.len());
        let flags = VACANT | if placed.is_wide() { WIDE } else { 0 };
        self.uncount(at, &entry, older_count);
        put_at(&mut self.arena, at + FLAGS_AT, &flags.to_le_bytes());
        self.vacant_len += len;
    }

    fn compact_if_worth(&mut self, hasher: &RandomState) {
        if self.vacant_len > self.arena.len() / 4 && self.walk_count == 0 {
            self.compact(hasher);
        }
    }

    /// Frees the vacant places sooner than usual, because memory is full.
    pub(crate) fn compact_early(&mut self, hasher: &RandomState) {
        if self.vacant_len > self.arena.len() / 64 && self.walk_count == 0 {
            self.compact(hasher);
        }
    }

    /// Moves the entries over the vacant places. It makes no copy, because one slot with a large
    /// collection can have most of the memory.
    fn compact(&mut self, hasher: &RandomState) {
        let count = std::mem::take(&mut self.index).count();
        self.index = Index::with_capacity(count);
        let mut at = 0;
        let mut kept_len = 0;
        while let Some(placed) = read_entry(&self.arena, at) {
            let len = placed.len();
            if !placed.is_vacant {
                let hash = hasher.hash_one(placed.key);
                self.arena.copy_within(at..at + len, kept_len);
                let arena = &self.arena;
                self.index
                    .insert(hash, to_u32(kept_len), |place| hasher.hash_one(key_at(arena, *place)));
                kept_len += len;
            }
            at += len;
        }
        self.arena.truncate(kept_len);
        self.arena.shrink_to_fit();
        self.vacant_len = 0;
        self.order = None;
    }

    /// Begins a walk: until [`end_walk`](Self::end_walk), entries keep their places.
    pub(crate) fn begin_walk(&mut self) {
        self.walk_count += 1;
    }

    /// Ends a walk, and wins back what became vacant meanwhile.
    pub(crate) fn end_walk(&mut self, hasher: &RandomState) {
        self.walk_count = self.walk_count.saturating_sub(1);
        self.compact_if_worth(hasher);
    }

    /// Shows `visit` at most `count_max` entries from the place `at` on; returns the place to go on from, or `None` at the end.
    pub(crate) fn walk(
        &self,
        mut at: usize,
        count_max: usize,
        mut visit: impl FnMut(&[u8], &Entry),
    ) -> Option<usize> {
        for _ in 0..count_max {
            let placed = read_entry(&self.arena, at)?;
            if !placed.is_vacant {
                visit(placed.key, &placed.entry);
            }
            at += placed.len();
        }
        Some(at)
    }

    /// Returns when the value of `key` expires, or `u64::MAX` for never; `None` if there is none.
    pub(crate) fn lives_until_ms(&self, hash: u64, key: &[u8]) -> Option<u64> {
        read_entry(&self.arena, self.place(hash, key)?)?.lives_until_ms()
    }

    /// Returns all entries with their places.
    fn entries(&self) -> impl Iterator<Item = (usize, Placed<'_>)> {
        let mut next = 0;
        let all = std::iter::from_fn(move || {
            let (at, placed) = (next, read_entry(&self.arena, next)?);
            next += placed.len();
            Some((at, placed))
        });
        all.filter(|(_, placed)| !placed.is_vacant)
    }

    /// Returns whether the slot has as many keys as it can hold.
    pub(crate) fn is_full(&self) -> bool {
        self.arena.len() >= ARENA_FULL_LEN
    }

    /// Returns how many keys have a value, reserved ones included.
    pub(crate) fn value_count(&self) -> usize {
        self.index.count() - self.tombstone_count
    }

    /// Returns how many tombstones there are, without those of clearings, which never go.
    pub(crate) fn tombstone_count(&self) -> usize {
        let clearing_count = self.clearings.iter().filter(|lsn| **lsn > Lsn(0)).count();
        self.tombstone_count.saturating_sub(clearing_count)
    }

    /// Returns how many tombstones hide a value that is still in a file: only a merge lets them go.
    pub(crate) fn hiding_count(&self) -> usize {
        self.hiding_count
    }

    /// Returns the bytes of the records that the table points to.
    pub(crate) fn live_len(&self) -> u64 {
        self.live_len
    }

    /// Returns the highest lsn ever offered.
    pub(crate) fn highest(&self) -> Lsn {
        self.highest
    }

    /// Returns the bytes of its entries, with an average share of the index for each.
    pub(crate) fn keys_len(&self) -> usize {
        self.arena.len() + self.index.count() * INDEX_ENTRY_LEN + self.bookkeeping_len()
    }

    pub(crate) fn memory_len(&self) -> usize {
        self.arena.capacity() + self.index.memory_len() + self.bookkeeping_len()
    }

    fn bookkeeping_len(&self) -> usize {
        self.counts.memory_len() + self.ledger.as_deref().map_or(0, Ledger::memory_len)
    }
}

#[cfg(test)]
mod tests;
