//! The parts of an open store. [`Store`](crate::Store) is a handle to them, and the background threads share them.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use crate::append::durability::Durability;
use crate::append::kept::Keeper;
use crate::append::log::{Log, LogContext};
use crate::append::sync_note_writer::SyncNoteWriter;
use crate::background::rate_limit::{LastRun, RateLimit};
use crate::background::signals::Background;
use crate::background::trim::Trimmer;
use crate::config::Config;
use crate::damage::ledger::Ledger;
use crate::disk::{Disk, DiskLock};
use crate::error::Result;
use crate::file_table::FileTable;
use crate::format::data_file::DataFile;
use crate::format::manifest::{DeferredEdits, Manifest};
use crate::format::record::{Head, Kind};
use crate::health::Health;
use crate::keydir::entry::Entry;
use crate::keydir::{Keydir, Slot};
use crate::merge::compaction::Compactor;
use crate::merge::trigger::SPEEDUP_MAX;
use crate::observer::Observer;
use crate::slot_id::SlotId;
use crate::store::SharedPressure;

/// How often a read looks a record up again because a merge moved it. Each merge moves a record once, and there are never
/// this many merges during one read.
pub(crate) const MOVED_COUNT_MAX: usize = 64;

/// Things counted since the store was opened.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) merges: AtomicU64,
    pub(crate) merges_failed: AtomicU64,
    pub(crate) merged_len: AtomicU64,
}

/// The parts of an open store.
#[derive(Debug)]
pub(crate) struct Engine {
    pub(crate) config: Config,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) id: u128,
    pub(crate) server_id: u128,
    pub(crate) keydir: Keydir,
    pub(crate) files: FileTable,
    pub(crate) log: Log,
    pub(crate) durability: Durability,
    pub(crate) sync_note: SyncNoteWriter,
    pub(crate) health: Health,
    pub(crate) counters: Counters,
    pub(crate) damage: Ledger,
    pub(crate) merge_rate: RateLimit,
    pub(crate) background: Background,
    /// When [tombstones](crate::merge::sweep) were swept.
    pub(crate) last_sweep: LastRun,
    /// When the growing file was sealed before its time.
    pub(crate) last_early_seal: LastRun,
    pub(crate) compactor: Compactor,
    pub(crate) trimmer: Trimmer,
    pub(crate) keeper: Keeper,
    pub(crate) observer: OnceLock<Arc<dyn Observer>>,
    pub(crate) memory_pressure: SharedPressure,
    /// The number of the manifest's version, for appends, which do not take its lock.
    pub(crate) version: AtomicU8,
    /// A merge failed, and so did restoring its counts: counts of older values may be too low until the next opening.
    pub(crate) counts_are_low: AtomicBool,
    /// Dropped slots whose bytes are not counted as dead yet.
    pub(crate) dropped_slots: Mutex<Vec<Slot>>,
    /// Large slots whose cleared entries are not removed yet.
    pub(crate) cleared_slots: Mutex<BTreeSet<SlotId>>,
    /// Edits that are written with the next one to the manifest, so that nobody waits for them.
    pub(crate) deferred_edits: DeferredEdits,
    pub(crate) manifest: Mutex<Manifest>,
    pub(crate) merging: Mutex<()>,
    pub(crate) _lock: Box<dyn DiskLock>,
}

impl Engine {
    pub(crate) fn lock_manifest(&self) -> MutexGuard<'_, Manifest> {
        self.manifest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn lock_merging(&self) -> MutexGuard<'_, ()> {
        self.merging.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn log_context(&self) -> LogContext<'_> {
        LogContext {
            config: &self.config,
            disk: &self.disk,
            files: &self.files,
            manifest: &self.manifest,
            durability: &self.durability,
            health: &self.health,
            background: &self.background,
        }
    }

    /// Creates a data file that the manifest does not know yet.
    pub(crate) fn create_data_file(&self) -> Result<DataFile> {
        DataFile::create(&self.disk, self.id, self.files.next_id())
    }

    /// Keeps the record of `key` at the front of `buf` in memory, if it is still the newest: it was read at `entry`.
    pub(crate) fn cache_record(
        &self,
        slot: SlotId,
        hash: u64,
        key: &[u8],
        entry: &Entry,
        buf: &[u8],
    ) {
        let record = buf.get(..entry.record_len as usize).unwrap_or_default();
        if self.config.cache_len > 0 {
            let (budget, clock) = (self.keydir.cache_budget(), &self.config.clock);
            self.keydir.lock(slot).table.cache_record(hash, key, entry, record, budget, clock);
        }
    }

    /// Waits until a merge may go through `len` more bytes. Without background threads there is no clock, and no wait.
    pub(crate) fn wait_for_merge_rate(&self, len: u64) -> Result<()> {
        if !self.config.has_background {
            return Ok(());
        }
        // A merge can keep this thread for minutes, and cleared keys hold memory.
        self.remove_cleared();
        let rate = self.config.merge.rate.max(1) as f64 * self.merge_speedup();
        self.merge_rate.take(len, rate, &|| self.is_stopping())
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.background.is_stopping()
    }

    /// Returns how many times the set rate merges may take: more the further dead bytes have passed the trigger, because a
    /// full disk is worse than a busy one.
    pub(crate) fn merge_speedup(&self) -> f64 {
        let trigger = self.config.merge_trigger(self.background.is_busy(), self.log.is_tight());
        if self.log.is_full() { SPEEDUP_MAX } else { self.files.space_usage().speedup(trigger) }
    }

    /// Reads a record where `entry` says it is; `None` when a merge took the file away meanwhile.
    pub(crate) fn read<'b>(
        &self,
        entry: &Entry,
        buf: &'b mut Vec<u8>,
    ) -> Option<Result<(Head<'b>, &'b [u8])>> {
        self.files.with(entry.file, |file| read_in(file, entry, buf))
    }
}

/// Reads the record of a key where `entry` says it is in `file`.
#[inline]
pub(crate) fn read_in<'b>(
    file: &DataFile,
    entry: &Entry,
    buf: &'b mut Vec<u8>,
) -> Result<(Head<'b>, &'b [u8])> {
    let offset = u64::from(entry.offset);
    let (head, value) = file.read_record(offset, entry.record_len as usize, buf)?;
    match head.kind {
        Kind::Put | Kind::Delete => Ok((head, value)),
        Kind::Lost => Err(file.lost(offset)),
        Kind::Mark | Kind::Request | Kind::Remembered => {
            Err(file.damaged(offset, "no record of a key"))
        }
    }
}
