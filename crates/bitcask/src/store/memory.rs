//! Support for a process with a memory limit (R78).
//!
//! The store only measures the memory of its keys. The caller knows the limit, and tells the store
//! how tight memory is. While memory is full, the store frees the memory of deleted keys as soon as
//! it may.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};

use crate::store::Store;

/// How tight the memory for keys is. Each level includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum MemoryPressure {
    /// Keys may be added.
    #[default]
    None,
    /// Clients may add no more keys.
    Full,
    /// The extra memory for drains (writes that shrink a backlog, such as pops) is used up too.
    NoDrains,
    /// The extra memory for copies of slots that the server regains is used up too.
    NoCopies,
}

/// A [`MemoryPressure`] that all threads read.
#[derive(Debug, Default)]
pub(crate) struct SharedPressure {
    level: AtomicU8,
    /// Whether the caller is evicting keys, and will soon need the space that they free.
    lacks_memory: AtomicBool,
    lacks_disk: AtomicBool,
}

impl SharedPressure {
    #[inline]
    pub(crate) fn is_full(&self) -> bool {
        self.level.load(Relaxed) != MemoryPressure::None as u8
    }

    /// Returns whether the memory of deleted keys must be freed as soon as possible.
    pub(crate) fn wants_memory(&self) -> bool {
        self.is_full() || self.is_evicting_for_memory()
    }

    pub(crate) fn is_evicting_for_memory(&self) -> bool {
        self.lacks_memory.load(Relaxed)
    }

    /// Returns whether the disk space of deleted keys must be freed as soon as possible.
    pub(crate) fn wants_disk(&self) -> bool {
        self.lacks_disk.load(Relaxed)
    }

    fn has_reached(&self, pressure: MemoryPressure) -> bool {
        self.level.load(Relaxed) >= pressure as u8
    }
}

impl Store {
    /// Returns the bytes of memory that keys, tombstones, pending records and requests need.
    ///
    /// Spare capacity is left out, so the result is about the same on each copy and after a
    /// restart.
    #[must_use]
    pub fn keys_len(&self) -> u64 {
        self.engine.keydir.totals().keys_len
    }

    /// Returns an estimate of the key memory that tombstones take, in bytes.
    #[must_use]
    pub fn tombstones_len(&self) -> u64 {
        let stats = self.stats();
        let count = (stats.key_count + self.page_count() + stats.tombstone_count).max(1);
        self.keys_len() / count as u64 * stats.tombstone_count as u64
    }

    /// Returns the bytes of memory that the cache holds.
    #[must_use]
    pub fn cache_len(&self) -> u64 {
        self.engine.keydir.cache_budget().held_len() as u64
    }

    /// Tells the store how tight memory is. The store itself refuses nothing because of it.
    pub fn set_memory_pressure(&self, pressure: MemoryPressure) {
        self.engine.memory_pressure.level.store(pressure as u8, Relaxed);
    }

    /// Sets whether the memory of deleted keys must be freed as quickly as on a full server.
    pub fn hurry_for_memory(&self, is_hurried: bool) {
        self.engine.memory_pressure.lacks_memory.store(is_hurried, Relaxed);
    }

    /// Sets whether merges must also take files with few dead bytes.
    pub fn hurry_for_disk(&self, is_hurried: bool) {
        self.engine.memory_pressure.lacks_disk.store(is_hurried, Relaxed);
    }

    /// Returns whether the pressure is at least [`Full`](MemoryPressure::Full).
    #[inline]
    #[must_use]
    pub fn is_memory_full(&self) -> bool {
        self.engine.memory_pressure.is_full()
    }

    /// Returns whether memory is at least this tight.
    #[must_use]
    pub fn has_memory_pressure(&self, pressure: MemoryPressure) -> bool {
        self.engine.memory_pressure.has_reached(pressure)
    }

    /// Limits the cache to `len` bytes, or to its configured size if that is less, and frees the
    /// excess.
    pub fn limit_cache(&self, len: usize) {
        let keydir = &self.engine.keydir;
        keydir.cache_budget().set_len_max(len.min(self.engine.config.cache_len));
        self.engine.trimmer.free_caches(keydir, keydir.cache_budget().excess_len());
    }
}
