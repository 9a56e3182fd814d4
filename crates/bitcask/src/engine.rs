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

/// How often a read retries its lookup because a merge moved the record. Each merge moves a record
/// once, and there are never this many merges during one read.
pub(crate) const MOVED_COUNT_MAX: usize = 64;

/// Merge metrics, counted since the store was opened.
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
    /// When [tombstones](crate::merge::sweep) were last swept.
    pub(crate) last_sweep: LastRun,
    /// When the active file was last sealed early.
    pub(crate) last_early_seal: LastRun,
    pub(crate) compactor: Compactor,
    pub(crate) trimmer: Trimmer,
    pub(crate) keeper: Keeper,
    pub(crate) observer: OnceLock<Arc<dyn Observer>>,
    pub(crate) memory_pressure: SharedPressure,
    /// The manifest's version number, cached for appends, which do not take the manifest's lock.
    pub(crate) version: AtomicU8,
    /// Whether the keydir's counts of older values per key may be too low until the next restart.
    /// Set when a merge fails and cannot restore those counts.
    pub(crate) counts_are_low: AtomicBool,
    /// Dropped slots whose bytes are not counted as dead yet.
    pub(crate) dropped_slots: Mutex<Vec<Slot>>,
    /// Large slots whose cleared entries are not removed yet.
    pub(crate) cleared_slots: Mutex<BTreeSet<SlotId>>,
    /// Edits that are written along with the manifest's next edit, so that no caller waits for
    /// them.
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

    /// Creates a data file that the manifest does not list yet.
    pub(crate) fn create_data_file(&self) -> Result<DataFile> {
        DataFile::create(&self.disk, self.id, self.files.next_id())
    }

    /// Caches the record of `key` that was read from `entry` into the front of `buf`. Does nothing
    /// if the key has a newer record by now.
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

    /// Waits until the rate limit allows a merge to process `len` more bytes. A store without
    /// background threads does not wait.
    pub(crate) fn wait_for_merge_rate(&self, len: u64) -> Result<()> {
        if !self.config.has_background {
            return Ok(());
        }
        // Also remove the keys of emptied databases here. They take memory until then, and a merge
        // can occupy this thread for minutes.
        self.remove_cleared();
        let rate = self.config.merge.rate.max(1) as f64 * self.merge_speedup();
        self.merge_rate.take(len, rate, &|| self.is_stopping())
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.background.is_stopping()
    }

    /// Returns the factor by which merges may exceed the configured rate. The factor grows as the
    /// dead bytes rise above the trigger, because a full disk is worse than a busy disk.
    pub(crate) fn merge_speedup(&self) -> f64 {
        let trigger = self.config.merge_trigger(self.background.is_busy(), self.log.is_tight());
        if self.log.is_full() { SPEEDUP_MAX } else { self.files.space_usage().speedup(trigger) }
    }

    /// Reads the record that `entry` points to. Returns `None` if a merge has removed its file
    /// meanwhile.
    pub(crate) fn read<'b>(
        &self,
        entry: &Entry,
        buf: &'b mut Vec<u8>,
    ) -> Option<Result<(Head<'b>, &'b [u8])>> {
        self.files.with(entry.file, |file| read_in(file, entry, buf))
    }
}

/// Reads the key's record that `entry` points to in `file`.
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
