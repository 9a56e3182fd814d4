//! Divides the key memory between indexes and caches, and limits the memory of indexing (R175).
//!
//! Eviction counts an index as data of its database, so caches evict keys to make space for it.
//! Evicted keys free their memory late, and meanwhile an index may borrow against that memory. A
//! new index grows faster than a cache evicts, so its build pauses before the index would be
//! unloaded.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};

use client_memory::{Pool, SPARE};
use eviction::{Amount, Holdings, Report, Rules};

/// The percentage of the memory that the keys leave free which indexes may use. It is below 100
/// because the allocator wastes more on an index's small allocations than on keys, and retains the
/// memory of an unloaded index.
const MEMORY_PERCENT: u64 = 75;

/// A build pauses when less than `1 / RESERVE_PART` of the memory for indexes and caches is free.
/// Eviction keeps twice as much free, so the pause ends. Without a cache, an index is unloaded
/// before memory gets that low.
const RESERVE_PART: u64 = 8;

/// Documents whose parsed form exceeds this size are indexed one at a time.
const PARALLEL_LEN_MAX: usize = 1 << 20;

/// The memory of one index.
#[derive(Clone, Copy, Debug)]
pub(super) struct IndexSize {
    pub(super) database: u8,
    pub(super) memory_len: u64,
    /// The part of `memory_len` that is in use, and so unavailable for further documents.
    pub(super) used_len: u64,
}

/// The memory accounting that all indexes of a server share.
#[derive(Debug)]
pub(super) struct IndexMemory {
    /// The memory of the keys that cannot be evicted, as of the last report.
    kept_len: AtomicU64,
    /// Whether, at the last report, a cache had evictable keys and its eviction was not paused.
    can_evict: AtomicBool,
    parse_turn: Mutex<()>,
}

impl Default for IndexMemory {
    fn default() -> Self {
        Self { kept_len: u64::MAX.into(), can_evict: false.into(), parse_turn: Mutex::default() }
    }
}

/// Returns how much key memory an index of `len` bytes needs.
fn needed_len(len: u64) -> u64 {
    len.saturating_mul(100) / MEMORY_PERCENT
}

impl IndexMemory {
    /// Returns the memory limit for all indexes, while the keys use `keys_len` of `keys_len_max`
    /// bytes.
    pub(super) fn len_max(&self, keys_len: u64, keys_len_max: u64) -> u64 {
        let kept_len = self.kept_len.load(Relaxed).min(keys_len);
        let lasting_len = keys_len_max.saturating_sub(kept_len) / 100 * MEMORY_PERCENT;
        lasting_len.min(keys_len_max.saturating_sub(keys_len))
    }

    /// Returns whether indexes of `len` bytes may grow without waiting for more evictions.
    pub(super) fn has_room(&self, len: u64, keys_len: u64, keys_len_max: u64) -> bool {
        let kept_len = self.kept_len.load(Relaxed).min(keys_len);
        let reserve_len = keys_len_max.saturating_sub(kept_len) / RESERVE_PART;
        len + reserve_len <= keys_len_max.saturating_sub(keys_len) || !self.can_evict.load(Relaxed)
    }

    /// Records that no policy evicts.
    pub(super) fn forget_caches(&self) {
        self.kept_len.store(u64::MAX, Relaxed);
        self.can_evict.store(false, Relaxed);
    }

    /// Returns a server's eviction report, with its indexes counted as data. Reads `sizes` only if
    /// a policy evicts.
    pub(super) fn report(
        &self,
        server: u128,
        rules: &Rules,
        mut holdings: Holdings,
        sizes: impl Iterator<Item = IndexSize>,
    ) -> Report {
        if !rules.evicts() {
            self.forget_caches();
            return Report::new(server, rules, &holdings);
        }
        let live: Amount = holdings.held.0.into_iter().sum();
        let evictable: Amount = rules.pools.iter().map(|pool| holdings.held.evictable(*pool)).sum();
        self.kept_len.store(live.memory_len.saturating_sub(evictable.memory_len), Relaxed);
        let mut running = rules.pools.iter().filter(|pool| pool.databases.0 & rules.paused.0 == 0);
        let can_evict = running.any(|pool| holdings.held.evictable(*pool).memory_len > 0);
        self.can_evict.store(can_evict, Relaxed);

        let mut used_len = 0;
        let mut idle_len = 0;
        for size in sizes {
            let Some(held) = holdings.held.0.get_mut(usize::from(size.database)) else { continue };
            let len = needed_len(size.used_len);
            held.memory_len += len;
            held.expiring_memory_len += len / held.key_count.max(1) * held.expiring_count;
            used_len += len;
            idle_len += needed_len(size.memory_len.saturating_sub(size.used_len));
        }
        if let Some(space) = &mut holdings.memory {
            space.len_max = space.len_max.saturating_sub(idle_len);
            space.used_len += used_len;
        }
        let mut report = Report::new(server, rules, &holdings);
        // Writes compare this limit with the keys' memory only, so subtract the indexes.
        report.crowded_memory_len = report.crowded_memory_len.saturating_sub(used_len);
        report
    }

    /// Calls `work`, which needs `len` bytes to index a document. Every search may do so for its
    /// own index, so large documents take turns, and count towards the memory of requests (R78).
    pub(super) fn with_memory(&self, len: usize, work: &mut dyn FnMut()) {
        if len <= PARALLEL_LEN_MAX {
            return work();
        }
        let _turn = self.parse_turn.lock().unwrap_or_else(PoisonError::into_inner);
        SPARE.add(Pool::Runs, len);
        work();
        SPARE.remove(Pool::Runs, len);
    }
}

#[cfg(test)]
mod tests {
    use eviction::{Databases, Policy, Rule, Space};

    use super::*;

    /// The memory for keys.
    const LEN_MAX: u64 = 1_000_000;

    /// Returns the surplus of a cache of `cache_len` bytes in database 1.
    fn surplus_ppm(memory: &IndexMemory, cache_len: u64, size: IndexSize) -> u64 {
        surplus_with_pause(memory, cache_len, size, Databases::default())
    }

    fn surplus_with_pause(
        memory: &IndexMemory,
        cache_len: u64,
        size: IndexSize,
        paused: Databases,
    ) -> u64 {
        let rule = Rule { len_max: 0, policy: Policy::AllkeysLru };
        let pools = vec![eviction::Pool { databases: Databases::from_iter([1]), rule }];
        let space = Space { len_max: LEN_MAX, used_len: cache_len };
        let mut holdings = Holdings { memory: Some(space), ..Holdings::default() };
        holdings.held.0[1] = Amount { key_count: 10, memory_len: cache_len, ..Amount::default() };
        memory
            .report(0, &Rules { pools, paused, ..Rules::default() }, holdings, [size].into_iter())
            .surplus_ppm
    }

    #[test]
    fn a_cache_evicts_before_an_index_lacks_memory_r175() {
        let memory = IndexMemory::default();
        let size = IndexSize { database: 0, memory_len: 450_000, used_len: 450_000 };
        assert_eq!(surplus_ppm(&memory, 240_000, size), 0);
        assert_eq!(surplus_ppm(&memory, 480_000, size), 500_000);
        // The index stays until the evicted keys are gone, as long as both fit.
        assert_eq!(memory.len_max(480_000, LEN_MAX), 520_000);
        assert_eq!(IndexMemory::default().len_max(480_000, LEN_MAX), 390_000);
    }

    #[test]
    fn a_build_pauses_only_while_a_cache_has_something_to_evict_r175() {
        for len in (0..750_000).step_by(10_000) {
            for cache_len in (0..LEN_MAX).step_by(10_000) {
                let memory = IndexMemory::default();
                let size = IndexSize { database: 0, memory_len: len, used_len: len };
                let evicts = surplus_ppm(&memory, cache_len, size) > 0;
                let has_room = memory.has_room(len, cache_len, LEN_MAX);
                assert!(has_room || evicts, "{len} {cache_len}");
                assert!(!has_room || len <= memory.len_max(cache_len, LEN_MAX));
            }
        }
    }

    #[test]
    fn no_build_waits_for_a_cache_that_is_paused_or_has_lost_its_policy_r175() {
        let memory = IndexMemory::default();
        let size = IndexSize { database: 0, memory_len: 200_000, used_len: 200_000 };
        let has_room = || memory.has_room(size.memory_len, 700_000, LEN_MAX);
        surplus_with_pause(&memory, 700_000, size, Databases::from_iter([1]));
        assert!(has_room());
        surplus_ppm(&memory, 700_000, size);
        assert!(!has_room());
        memory.forget_caches();
        assert!(has_room());
    }

    #[test]
    fn a_cache_stops_evicting_its_documents_although_their_index_keeps_its_memory_r175() {
        let memory = IndexMemory::default();
        let full = IndexSize { database: 1, memory_len: 480_000, used_len: 480_000 };
        assert!((1..100_000).contains(&surplus_ppm(&memory, 10_000, full)));
        assert_eq!(surplus_ppm(&memory, 8000, IndexSize { used_len: 384_000, ..full }), 0);
    }
}
