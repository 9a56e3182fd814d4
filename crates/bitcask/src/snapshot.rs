//! A snapshot: the sealed files of a backup, held open instead of linked.
//!
//! It has no name on the disk, so it ends with its process. Merges go on, but the space of the files
//! that they remove stays in use until the snapshot is dropped.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use crate::config::Config;
use crate::disk::{Disk, DiskFile, ReadOnlyDisk};
use crate::engine::Engine;
use crate::error::{Context, Error, Result};
use crate::format::file_id::FileId;
use crate::format::manifest;
use crate::recovery::survey::Damage;
use crate::slot_id::SlotId;
use crate::store::Store;

/// A store's data at one moment.
#[doc(hidden)]
#[derive(Debug)]
pub struct Snapshot {
    folder: PathBuf,
    store_id: u128,
    state: manifest::State,
    files: Vec<(FileId, Arc<dyn DiskFile>)>,
    /// Keeps damaged files and their hint files in the folder.
    _hold: Arc<()>,
}

impl Snapshot {
    /// Holds the files that `state` names. They must be sealed.
    pub(crate) fn new(engine: &Engine, mut state: manifest::State) -> Self {
        state.growing.clear();
        let named = engine.files.all().into_iter().filter(|file| state.files.contains(&file.id));
        let files = named.map(|file| (file.id, file.handle())).collect();
        let folder = engine.disk.path().to_owned();
        let hold = Arc::clone(&engine.damage.snapshots);
        Self { folder, store_id: engine.id, state, files, _hold: hold }
    }

    /// Opens a store that has only these slots, and needs memory only for their keys. Writes to it
    /// stay in memory.
    ///
    /// # Errors
    /// `Corrupt` if damage may hide a record; `Io`.
    pub fn open(&self, slots: &BTreeSet<SlotId>, config: Config) -> Result<Store> {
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
        let (store, recovery) = Store::open_on(Arc::clone(&disk), config)?;
        if let Some(Damage { path, offset, what, .. }) = recovery.damage.into_iter().next() {
            return Err(Error::Corrupt { path, offset, what });
        }
        // This closes the hint files, and changes nothing in the folder.
        for (id, _) in &self.files {
            disk.remove(&id.hint_name()).context("close", path)?;
        }
        Ok(store)
    }
}
