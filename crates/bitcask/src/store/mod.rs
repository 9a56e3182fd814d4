//! [`Store`], the interface for servers: slots of keys, and writes with lsns.
//!
//! | file | what it adds to `Store` |
//! |---|---|
//! | this one | opening, closing and statistics |
//! | `slots` | creating and dropping slots |
//! | `writing`, `pending`, `slot_commit_points` | the steps of a write |
//! | `reading`, `client_requests` | what is stored |
//! | `history` | records as they were at a recorder's snapshot |
//! | `repairs` | scrubs, and the repair of damaged records |
//! | `upkeep` | merges, backups and free disk space |
//! | `compaction` | merges of all files, which erase what was deleted |
//! | `memory` | the memory that keys use, and how tight it is |
//! | `uses` | the usage of databases, and which keys are used least |
//!
//! **Owns** the engine and its threads.
//!
//! **May call** `append/`, `background/`, `damage/`, `disk/`, `format/`, `keydir/`, `merge/`,
//! `recovery/` and `rules/`.

mod client_requests;
mod compaction;
pub(crate) mod history;
mod listing;
mod memory;
mod pending;
mod reading;
mod repairs;
mod slot_commit_points;
mod slots;
mod upkeep;
mod uses;
mod writing;

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU8};
use std::sync::{Arc, Mutex};

use crate::append::commit_point_writer;
use crate::append::durability::Durability;
use crate::append::kept::Keeper;
use crate::append::log::Log;
use crate::append::sync_note_writer::{Flush, SyncNoteWriter};
use crate::background::rate_limit::{LastRun, RateLimit};
use crate::background::signals::Background;
use crate::background::threads::{self, Threads};
use crate::background::trim::Trimmer;
use crate::backup;
use crate::config::Config;
use crate::damage::ledger::Ledger;
use crate::disk::folder_lock::lock;
use crate::disk::{Disk, RealDisk};
use crate::engine::{Counters, Engine};
use crate::error::{Context, Error, Result};
use crate::file_table::FileTable;
use crate::format::manifest::Manifest;
use crate::health::Health;
use crate::keydir::{CommitPoint, Keydir};
use crate::merge::compaction::Compactor;
use crate::recovery::open::{self, Recovery};
use crate::recovery::passes::Loading;
use crate::slot_id::SlotId;
use crate::stats::{SlotStats, Stats};

pub use memory::MemoryPressure;
pub(crate) use memory::SharedPressure;
pub use pending::PendingInfo;
pub use repairs::{FileInfo, Listed};
pub use uses::counting_uses;

/// An open store: slots of keys, whose records have lsns. [`Database`](crate::Database) is simpler.
///
/// Clones are handles to the same store. When the last handle is dropped, the background threads
/// end. Call [`close`](Store::close) before that to make the next start fast.
#[derive(Clone, Debug)]
pub struct Store {
    pub(crate) engine: Arc<Engine>,
    _threads: Arc<Threads>,
}

impl Store {
    /// Opens the store in the folder `path`, or creates one. Returns it with the report of its
    /// recovery.
    ///
    /// # Errors
    /// `Busy` when another process has it open; `Corrupt` and `Missing` when the manifest or a file it names is not
    /// usable; `Limit` for settings beyond the format; `Io`.
    pub fn open(path: &Path, config: Config) -> Result<(Self, Recovery)> {
        Self::open_within(path, config, u64::MAX)
    }

    /// Opens a store whose keys need at most about `keys_len_max` bytes of memory. Recovery then
    /// takes little more than that, despite dead records. A store with more keys also opens.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_within(path: &Path, config: Config, keys_len_max: u64) -> Result<(Self, Recovery)> {
        let disk = RealDisk::open(path).context("open", || path.to_owned())?;
        Self::open_on_within(Arc::new(disk), config, keys_len_max)
    }

    /// Opens the store on `disk`.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_on(disk: Arc<dyn Disk>, config: Config) -> Result<(Self, Recovery)> {
        Self::open_on_within(disk, config, u64::MAX)
    }

    /// Opens the store on `disk`, as [`open_within`](Self::open_within) does.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_on_within(
        disk: Arc<dyn Disk>,
        config: Config,
        keys_len_max: u64,
    ) -> Result<(Self, Recovery)> {
        Self::load(disk, config, Loading::All { keys_len_max })
    }

    /// Opens the store on `disk` with the records that `loading` selects.
    pub(crate) fn load(
        disk: Arc<dyn Disk>,
        config: Config,
        loading: Loading<'_>,
    ) -> Result<(Self, Recovery)> {
        config.check()?;
        let lock = lock(&*disk)?;
        let (manifest, _) = Manifest::open(&disk, backup::new_id())?;
        let keydir = Keydir::new(config.cache_len);
        for (slot, state) in &manifest.state.slots {
            let mut slot = keydir.lock(*slot);
            slot.generation = state.is_live.then_some(state.generation);
            slot.tombstone_floor = state.tombstone_floor;
            slot.commit_point = state.commit_point.map(CommitPoint::kept);
            slot.requests.raise_floor(state.request_floor);
        }
        let last_early_seal = LastRun::at(config.clock.now_ms());
        let engine = Arc::new(Engine {
            config,
            disk,
            id: manifest.store_id,
            server_id: manifest.state.server.unwrap_or(manifest.store_id),
            keydir,
            files: FileTable::new(manifest.state.last_file),
            log: Log::new(),
            durability: Durability::default(),
            sync_note: SyncNoteWriter::default(),
            health: Health::default(),
            counters: Counters::default(),
            damage: Ledger::default(),
            merge_rate: RateLimit::default(),
            background: Background::default(),
            last_sweep: LastRun::default(),
            last_early_seal,
            compactor: Compactor::default(),
            trimmer: Trimmer::default(),
            keeper: Keeper::default(),
            observer: Default::default(),
            memory_pressure: SharedPressure::default(),
            version: AtomicU8::new(manifest.state.version as u8),
            counts_are_low: AtomicBool::new(false),
            dropped_slots: Mutex::default(),
            cleared_slots: Mutex::default(),
            deferred_edits: manifest.deferred.clone(),
            manifest: Mutex::new(manifest),
            merging: Mutex::default(),
            _lock: lock,
        });
        let recovery = open::run(&engine, loading)?;
        let threads = Arc::new(threads::start(&engine, loading.keys_len_max())?);
        Ok((Self { engine, _threads: threads }, recovery))
    }

    /// Returns the id that the store was given when it was created. A copy of the folder has the same id.
    #[must_use]
    pub fn id(&self) -> u128 {
        self.engine.id
    }

    /// Returns the id of the server that this store belongs to, which is stored in the folder. A
    /// copy gets a new id from [`backup`](Self::backup) or
    /// [`renew_server_id`](crate::renew_server_id).
    #[must_use]
    pub fn server_id(&self) -> u128 {
        self.engine.server_id
    }

    /// Returns the settings.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.engine.config
    }

    /// Returns statistics of the store.
    #[must_use]
    pub fn stats(&self) -> Stats {
        Stats::of(&self.engine)
    }

    /// Returns how many values have a time to live. An expired value counts for up to two more
    /// minutes.
    #[must_use]
    pub fn expiring_count(&self) -> usize {
        let now_ms = self.engine.config.clock.now_ms();
        self.engine.files.all().iter().map(|file| file.expiring_count(now_ms)).sum()
    }

    /// Returns statistics of a slot, or `None` if the store does not have it.
    #[must_use]
    pub fn slot_stats(&self, slot: SlotId) -> Option<SlotStats> {
        SlotStats::of(&self.engine, slot)
    }

    /// Returns why the store accepts no more writes, if a write or sync has failed.
    #[must_use]
    pub fn poison_cause(&self) -> Option<String> {
        self.engine.health.cause().map(str::to_owned)
    }

    /// Syncs and seals the active file, and refuses writes from now on. Reads still work.
    ///
    /// # Errors
    /// `Io`, `Poisoned`, `Full`: the store is left as after a crash, and the next start recovers
    /// it.
    pub fn close(&self) -> Result<()> {
        if !self.engine.health.close() {
            return Ok(());
        }
        self.engine.background.stop();
        self.engine.merge_rate.stop();
        if let Some(cause) = self.engine.health.cause() {
            return Err(Error::Poisoned { cause: cause.to_owned() });
        }
        let points = commit_point_writer::risen(&self.engine);
        let sealed = self.engine.log.seal(&self.engine.log_context());
        let closed = sealed.and_then(|()| commit_point_writer::write(&self.engine, &points));
        if !mutant!("no note at a clean stop") {
            self.engine.write_sync_note(Flush::Wait);
        }
        closed
    }
}
