//! The keydir: the in-memory index from each key to the location of its newest record.
//!
//! Each of the 4,096 slots has a small table and a lock of its own. So threads seldom wait for each other, a slot is dropped by
//! removing its table, and no large table ever has to double. A table that grows large is divided into parts.
//!
//! Each incarnation of a slot has a number, its *generation*. Every record contains it, and the
//! manifest stores the current one. So the records of a dropped slot are dead at once, even if the
//! slot is created again (R6).
//!
//! **Owns** each slot's entries, pending records, requests and cache, and the totals of all slots.
//!
//! **May call** `rules/`, the types of `format/`, and the timers of `background/`. It does no I/O.

mod by_database;
mod cache_budget;
mod changed_slots;
pub(crate) mod entry;
mod pending_table;
mod prefetch;
mod record_cache;
mod request_table;
mod slot_index;
mod table;
mod totals;
mod usage_sums;
mod walk;

use std::cell::Cell;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use foldhash::SharedSeed;
use foldhash::fast::SeedableRandomState;
use std::hash::BuildHasher;

use crate::error::{Error, Result};
use crate::format::codec::to_usize;
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::rules::{commit_points, tombstones};
use crate::slot_id::{Generation, SlotId};
use cache_budget::CacheBudget;
use changed_slots::Changes;
pub(crate) use changed_slots::SlotGuard;
pub(crate) use pending_table::{Pending, PendingTable};
pub use prefetch::Intent;
pub(crate) use prefetch::PREFETCH_COUNT;
pub use record_cache::CACHED_LEN_MAX;
pub(crate) use request_table::RequestTable;
pub(crate) use slot_index::Holding;
pub(crate) use table::{Changed, ENTRY_LEN, INDEX_ENTRY_LEN, Published, Table};
pub use table::{HeadSummary, Sampled, ScanHash, Usage};
use totals::{KeptKeyCounts, KeptTotals};
use usage_sums::KeptUsage;
pub(crate) use usage_sums::Measuring;
pub use usage_sums::UsageSums;
pub(crate) use walk::Walk;

/// The most entries in one part of a table. Visiting or rehashing that many takes about a
/// millisecond.
const PART_COUNT_MAX: usize = 1 << 14;

/// The most parts that are sorted by lsn under one lock, which takes a few milliseconds.
pub(crate) const ORDERED_PART_COUNT_MAX: usize = 16;

thread_local! {
    static NEXT_PART_COUNT_MAX: Cell<usize> = const { Cell::new(PART_COUNT_MAX) };
}

/// Limits table parts to `count_max` entries, in the stores that this thread opens from now on.
#[cfg(any(test, feature = "sim"))]
pub fn limit_parts(count_max: usize) {
    NEXT_PART_COUNT_MAX.set(count_max.min(PART_COUNT_MAX));
}

#[derive(Debug, Default)]
pub(crate) struct Slot {
    /// The slot's current generation. `None` if the store does not have the slot.
    pub(crate) generation: Option<Generation>,
    /// The lsn below which no more records will arrive, so that tombstones may be removed (R5).
    pub(crate) tombstone_floor: Lsn,
    /// The lsn up to which records are known to be committed. `None` if only this server holds the
    /// slot.
    pub(crate) commit_point: Option<CommitPoint>,
    pub(crate) table: Table,
    /// Records that are in the log and not published.
    pub(crate) pending: PendingTable,
    /// The newest published request of each client.
    pub(crate) requests: RequestTable,
    /// The lsn below which the last sweep (a search for unneeded tombstones) looked.
    pub(crate) swept_below: Lsn,
    /// Whether the slot is already in every consumer's set of changed slots.
    pub(crate) is_marked: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct CommitPoint {
    /// The highest commit point that the caller has reported to the store.
    pub(crate) noted: Lsn,
    /// The commit point that is stored in the manifest, if any.
    pub(crate) kept: Option<Lsn>,
}

impl CommitPoint {
    /// Returns a commit point that is already stored in the manifest.
    pub(crate) fn kept(lsn: Lsn) -> Self {
        Self { noted: lsn, kept: Some(lsn) }
    }
}

impl Slot {
    /// Returns the lsn below which a tombstone may be removed, once no file has an older value of
    /// its key (R5).
    pub(crate) fn unneeded_below(&self) -> Lsn {
        let above = |point: CommitPoint| Lsn(point.kept.map_or(0, |lsn| lsn.0 + 1));
        let reported_from = self.commit_point.map(above);
        tombstones::unneeded_below(self.tombstone_floor, self.pending.lowest(), reported_from)
    }

    /// Begins a sweep for unneeded tombstones, and returns the lsn below which to search. Returns
    /// `None` if the sweep could find nothing that the last sweep did not.
    pub(crate) fn begin_sweep(&mut self) -> Option<Lsn> {
        let below = self.unneeded_below();
        let has_risen = below > std::mem::replace(&mut self.swept_below, below);
        let is_due = self.table.take_has_unneeded() || has_risen;
        (is_due && self.table.tombstone_count() > 0).then_some(below)
    }

    /// Returns the commit point, if it is higher than the one in the manifest.
    pub(crate) fn risen_commit_point(&self) -> Option<Lsn> {
        let point = self.commit_point?;
        if Some(point.noted) > point.kept { Some(point.noted) } else { None }
    }

    /// Returns whether recovery must keep a record with this lsn pending until it is committed.
    pub(crate) fn is_above_commit_point(&self, lsn: Lsn) -> bool {
        self.commit_point
            .is_some_and(|point| commit_points::is_pending_at_opening(lsn, point.noted))
    }

    /// Returns the highest lsn of all records that are published, pending, or were found by
    /// recovery.
    pub(crate) fn highest(&self) -> Lsn {
        self.table.highest().max(self.pending.highest().unwrap_or_default())
    }

    /// Frees the unused memory of the pending table and the request table. Returns whether any was
    /// freed.
    fn trim(&mut self) -> bool {
        let len = |slot: &Self| slot.pending.memory_len() + slot.requests.memory_len();
        let old_len = len(self);
        if old_len == 0 {
            return false;
        }
        self.pending.trim();
        self.requests.trim();
        len(self) != old_len
    }

    /// Returns the bytes that the slot's keys, pending records and requests need, without the spare
    /// capacity of its table.
    pub(crate) fn keys_len(&self) -> usize {
        self.table.keys_len() + self.pending.memory_len() + self.requests.memory_len()
    }

    /// Returns the bytes of memory that the slot's keys, pending records and requests hold.
    pub(crate) fn memory_len(&self) -> usize {
        size_of::<Self>()
            + self.table.memory_len()
            + self.pending.memory_len()
            + self.requests.memory_len()
    }
}

/// The slots of the keydir, each behind its own lock.
#[derive(Debug)]
pub(crate) struct Keydir {
    slots: Box<[Mutex<Slot>]>,
    hasher: SeedableRandomState,
    /// The most entries of a table's part.
    pub(crate) part_count_max: usize,
    cache_budget: Arc<CacheBudget>,
    /// The slots whose contributions to the sums below are outdated.
    changed: Changes,
    totals: Mutex<KeptTotals>,
    key_counts: Mutex<KeptKeyCounts>,
    usage: Mutex<KeptUsage>,
    /// The current time for recording uses of keys, in seconds since the store was opened. Eviction
    /// reads these use times.
    use_time_s: AtomicU32,
}

/// Returns the hasher for keys. Hashes decide which records stay in the cache, and therefore which
/// are read from a file. In builds with the simulated disk, the hasher is seeded from the thread's
/// random generator, so that a test run is reproducible.
fn new_hasher() -> SeedableRandomState {
    if cfg!(feature = "sim") {
        SeedableRandomState::with_seed(fastrand::get_seed(), SharedSeed::global_fixed())
    } else {
        SeedableRandomState::random()
    }
}

impl Keydir {
    /// Returns a keydir without slots, whose caches may hold `cache_len` bytes together.
    pub(crate) fn new(cache_len: usize) -> Self {
        let slots = SlotId::all().map(|_| Mutex::default()).collect();
        Self {
            slots,
            hasher: new_hasher(),
            part_count_max: NEXT_PART_COUNT_MAX.get(),
            cache_budget: CacheBudget::new(cache_len),
            changed: Changes::default(),
            totals: Mutex::default(),
            key_counts: Mutex::default(),
            usage: Mutex::default(),
            use_time_s: AtomicU32::new(0),
        }
    }

    #[inline]
    pub(crate) fn use_time_s(&self) -> u32 {
        self.use_time_s.load(Ordering::Relaxed)
    }

    /// Advances the clock for uses of keys, and returns its previous time.
    pub(crate) fn advance_use_time(&self, now_s: u32) -> u32 {
        self.use_time_s.fetch_max(now_s, Ordering::Relaxed)
    }

    pub(crate) fn cache_budget(&self) -> &Arc<CacheBudget> {
        &self.cache_budget
    }

    /// Returns the lock of a slot.
    pub(crate) fn mutex(&self, slot: SlotId) -> &Mutex<Slot> {
        let found = self.slots.get(usize::from(slot.index()));
        found.unwrap_or_else(|| unreachable!("a slot id is below SLOT_COUNT"))
    }

    /// Locks a slot. Lock poisoning is ignored, because each step that changes a table leaves it
    /// consistent.
    #[inline]
    pub(crate) fn lock(&self, id: SlotId) -> SlotGuard<'_> {
        let slot = self.mutex(id).lock().unwrap_or_else(PoisonError::into_inner);
        SlotGuard { slot, id, changed: &self.changed }
    }

    /// Locks a slot that the store has, and returns its generation too.
    #[inline]
    pub(crate) fn lock_living(&self, slot: SlotId) -> Result<(Generation, SlotGuard<'_>)> {
        let locked = self.lock(slot);
        let Some(generation) = locked.generation else { return Err(Error::NoSlot { slot }) };
        Ok((generation, locked))
    }

    /// Locks the slot of `generation`. Returns `None` if that generation has been dropped.
    #[inline]
    pub(crate) fn lock_current(&self, generation: Generation) -> Option<SlotGuard<'_>> {
        let slot = self.lock(generation.slot());
        (slot.generation == Some(generation)).then_some(slot)
    }

    pub(crate) fn generation(&self, slot: SlotId) -> Option<Generation> {
        self.lock(slot).generation
    }

    /// Reserves capacity for `count` keys whose entries total `len` bytes, plus a margin, divided
    /// evenly among the live slots. A table that grows key by key would be copied many times.
    pub(crate) fn reserve(&self, count: u64, len: u64) {
        let is_here = |slot: &SlotId| self.generation(*slot).is_some();
        let slot_count = SlotId::all().filter(is_here).count().max(1) as u64;
        let share = |total: u64| to_usize(total.div_ceil(slot_count) * 17 / 16);
        // Reserve for one part only: a table that will split gains nothing from more capacity.
        let part_count = share(count).div_ceil(self.part_count_max).max(1);
        for slot in SlotId::all().filter(is_here) {
            let table = &mut self.lock(slot).table;
            table.reserve(share(count) / part_count, share(len) / part_count, &self.hasher);
        }
    }

    /// Compacts a slot's table sooner than usual, because memory is full.
    pub(crate) fn compact_early(&self, slot: SlotId) {
        let mut walk = Walk::new(slot);
        while let Some((mut locked, at)) = walk.step(self) {
            if locked.unmarked_table().compact_early(at, &self.hasher) {
                locked.mark();
            }
        }
    }

    /// Frees the memory that was reserved and not needed.
    pub(crate) fn shrink(&self, slot: SlotId) {
        self.lock(slot).table.shrink(&self.hasher);
    }

    /// Resets a slot's count of expired keys. Recovery inflates that count, because it loads values
    /// that were replaced long before they expired.
    pub(crate) fn reset_expired_count(&self, slot: SlotId) {
        self.lock(slot).unmarked_table().reset_expired_count();
    }

    pub(crate) fn hash(&self, key: &[u8]) -> u64 {
        self.hasher.hash_one(key)
    }

    pub(crate) fn hasher(&self) -> &SeedableRandomState {
        &self.hasher
    }

    /// Returns the entry of the newest record of `key`. The outer `None` means that the store does
    /// not have the slot.
    pub(crate) fn find(&self, slot: SlotId, key: &[u8]) -> Option<Option<Entry>> {
        let hash = self.hash(key);
        let slot = self.lock(slot);
        slot.generation?;
        Some(slot.table.find(hash, key))
    }
}
