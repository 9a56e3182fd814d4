//! Snapshots: like a backup, but the sealed files are held open instead of linked into a folder.
//!
//! A snapshot has no name on the disk, so it ends with its process. Merges continue, but the space
//! of the files that they remove stays in use until the snapshot is dropped.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::config::Config;
use crate::disk::{Disk, DiskFile, ReadOnlyDisk};
use crate::engine::Engine;
use crate::error::{Context, Error, Result};
use crate::format::file_id::FileId;
use crate::format::manifest;
use crate::keydir::{ENTRY_LEN, INDEX_ENTRY_LEN};
use crate::lsn::Lsn;
use crate::recovery::passes::{KeyFilter, Loading};
use crate::recovery::survey::Damage;
use crate::slot_id::SlotId;
use crate::store::Store;

/// A store's data at one point in time.
#[derive(Debug)]
pub struct Snapshot {
    folder: PathBuf,
    store_id: u128,
    state: manifest::State,
    files: Vec<(FileId, Arc<dyn DiskFile>)>,
    /// Keeps damaged files and their hint files from being removed.
    _hold: Arc<()>,
}

impl Snapshot {
    /// Holds open the files that `state` lists. They must be sealed.
    pub(crate) fn new(engine: &Engine, mut state: manifest::State) -> Self {
        state.growing.clear();
        let named = engine.files.all().into_iter().filter(|file| state.files.contains(&file.id));
        let files = named.map(|file| (file.id, file.handle())).collect();
        let folder = engine.disk.path().to_owned();
        let hold = Arc::clone(&engine.damage.snapshots);
        Self { folder, store_id: engine.id, state, files, _hold: hold }
    }

    /// Sets a slot's commit point back to `commit`, so that the records above it are pending in
    /// every store that is opened from this snapshot afterwards. No merge may have run since the
    /// slot had that commit point (R128).
    pub fn rewind(&mut self, slot: SlotId, commit: Lsn) {
        self.state.rewind(slot, commit);
    }

    /// Opens a store that has only these slots, and needs memory only for their keys. Writes to it
    /// stay in memory.
    ///
    /// # Errors
    /// `Corrupt` if damage may hide a record; `Io`.
    pub fn open(&self, slots: &BTreeSet<SlotId>, config: Config) -> Result<Store> {
        self.open_filtered(slots, config, &|_, _| true)
    }

    /// Opens a store that contains only the keys of `slots` that `filter` accepts. The filter must
    /// accept the clearings (the records that empty a database), or cleared keys come back.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_filtered(
        &self,
        slots: &BTreeSet<SlotId>,
        config: Config,
        filter: KeyFilter<'_>,
    ) -> Result<Store> {
        let path = || self.folder.clone();
        let disk = ReadOnlyDisk::without_files(&self.folder).context("open", path)?;
        for (id, file) in &self.files {
            disk.add(id.data_name(), Some(Arc::clone(file)));
            // If the hint file is missing by now, recovery reads the data file instead.
            disk.add(id.hint_name(), None);
        }
        let disk: Arc<dyn Disk> = Arc::new(disk);
        let mut state = self.state.clone();
        state.retain_slots(|slot| slots.contains(slot));
        manifest::write_new(&disk, self.store_id, &state)?;
        let (store, recovery) = Store::load(Arc::clone(&disk), config, Loading::Filtered(filter))?;
        if let Some(Damage { path, offset, what, .. }) = recovery.damage.into_iter().next() {
            return Err(Error::Corrupt { path, offset, what });
        }
        // Close the hint files. On this read-only disk, removing a name changes nothing in the real
        // folder.
        for (id, _) in &self.files {
            disk.remove(&id.hint_name()).context("close", path)?;
        }
        Ok(store)
    }

    /// Returns the peak memory that the keys of each of `slots` take while the slot is loaded. Dead
    /// records count too, because recovery loads them before it knows that they are dead.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn keys_lens(
        &self,
        slots: &BTreeSet<SlotId>,
        config: Config,
    ) -> Result<Vec<(SlotId, u64)>> {
        let lens: Vec<AtomicU64> = SlotId::all().map(|_| AtomicU64::new(0)).collect();
        let len_of = |slot: SlotId| lens.get(usize::from(slot.index()));
        self.open_filtered(slots, config, &|slot, key| {
            if let Some(len) = len_of(slot) {
                len.fetch_add((ENTRY_LEN + INDEX_ENTRY_LEN + key.len()) as u64, Relaxed);
            }
            false
        })?;
        Ok(slots.iter().filter_map(|slot| Some((*slot, len_of(*slot)?.load(Relaxed)))).collect())
    }
}
