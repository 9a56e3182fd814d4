//! Statistics of a store and of a slot.

use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::engine::Engine;
use crate::format::codec::to_usize;
use crate::lsn::Lsn;
use crate::slot_id::SlotId;

/// Statistics of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The number of slots that the store has.
    pub slot_count: usize,
    /// The number of keys that have a value. An expired key counts for up to two more minutes.
    pub key_count: usize,
    /// Tombstones in the keydir.
    pub tombstone_count: usize,
    /// Bytes of the records that the keydir points to, without expired values.
    pub live_len: u64,
    /// The number of pending records: those in the log that await publication.
    pub pending_count: usize,
    /// Bytes of the pending records.
    pub pending_len: u64,
    /// Clients whose newest request is remembered, in all slots.
    pub request_count: usize,
    /// Bytes of records that hold a request and nothing else.
    pub request_len: u64,
    /// Bytes of expired values, and of records that nothing points to any more.
    pub dead_len: u64,
    /// Bytes of all data files.
    pub disk_len: u64,
    /// Data files.
    pub file_count: usize,
    /// Data files with bytes that cannot be read.
    pub damaged_file_count: usize,
    /// Bytes of memory that the keydir holds, including pending records and requests.
    pub keydir_len: usize,
    /// Bytes of memory that the record cache holds.
    pub cache_len: usize,
    /// Merges since the store was opened.
    pub merge_count: u64,
    /// Merges that failed since the store was opened.
    pub merge_failed_count: u64,
    /// Bytes that merges copied since the store was opened.
    pub merged_len: u64,
    /// Syncs of the log since the store was opened.
    pub sync_count: u64,
    /// The total time of the syncs in `sync_count`.
    pub sync_time: Duration,
    /// Whether puts are refused because the disk is full.
    pub is_full: bool,
}

impl Stats {
    pub(crate) fn of(engine: &Engine) -> Self {
        let totals = engine.keydir.totals();
        let mut stats = Self {
            slot_count: to_usize(totals.slot_count),
            key_count: to_usize(totals.key_count),
            tombstone_count: to_usize(totals.tombstone_count),
            live_len: totals.live_len,
            pending_count: to_usize(totals.pending_count),
            pending_len: totals.pending_len,
            request_count: to_usize(totals.request_count),
            request_len: totals.request_len,
            keydir_len: to_usize(totals.memory_len),
            cache_len: to_usize(totals.cache_len),
            merge_count: engine.counters.merges.load(Ordering::Relaxed),
            merge_failed_count: engine.counters.merges_failed.load(Ordering::Relaxed),
            merged_len: engine.counters.merged_len.load(Ordering::Relaxed),
            sync_count: engine.durability.sync_count.load(Ordering::Relaxed),
            sync_time: Duration::from_micros(engine.durability.sync_us.load(Ordering::Relaxed)),
            is_full: engine.log.is_full(),
            ..Self::default()
        };
        let now_ms = engine.config.clock.now_ms();
        for file in engine.files.all() {
            let (ended_count, ended_len) = (file.expired_key_count(now_ms), file.expired(now_ms).1);
            stats.key_count = stats.key_count.saturating_sub(ended_count);
            stats.live_len = stats.live_len.saturating_sub(ended_len);
            stats.file_count += 1;
            stats.disk_len += file.data_end();
            stats.dead_len += file.dead_len() + ended_len;
            stats.damaged_file_count += usize::from(file.is_damaged());
        }
        stats
    }
}

/// How many keys have values that have not expired.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyCounts {
    /// All unexpired keys.
    pub live: usize,
    /// The unexpired keys that have a time to live.
    pub expiring: usize,
}

/// Statistics of a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlotStats {
    /// Keys that have a value.
    pub key_count: usize,
    /// Tombstones in the keydir.
    pub tombstone_count: usize,
    /// Bytes of the records that the keydir points to.
    pub live_len: u64,
    /// The highest lsn published.
    pub highest_lsn: Lsn,
    /// The lsn below which tombstones may be gone.
    pub tombstone_floor: Lsn,
    /// Records that are kept as pending.
    pub pending_count: usize,
    /// Clients whose newest request is remembered.
    pub request_count: usize,
}

impl SlotStats {
    pub(crate) fn of(engine: &Engine, slot: SlotId) -> Option<Self> {
        let slot = engine.keydir.lock(slot);
        slot.generation?;
        Some(Self {
            key_count: slot.table.key_count(),
            tombstone_count: slot.table.tombstone_count(),
            live_len: slot.table.live_len(),
            highest_lsn: slot.table.highest(),
            tombstone_floor: slot.tombstone_floor,
            pending_count: slot.pending.count(),
            request_count: slot.requests.count(),
        })
    }
}
