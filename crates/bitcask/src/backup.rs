//! Online backups: copies a store into a new folder with hard links, while writes continue.
//!
//! 1. Copy the manifest's state. It names all files, and its commit points cover only records in them.
//! 2. Seal the active file. All files in that state are now final, and new writes go to later
//!    files.
//! 3. Link each file and its hint file into the new folder, and write the copied state there as its manifest.
//!
//! The order matters. A state copied after step 2 could contain commit points for records in later
//! files. A server restored from such a backup would claim to have records that it lacks. No merge
//! runs during a backup.
//!
//! Original and copy share their bytes on the disk until one of them merges the files away.
//!
//! The *store id* is part of every checksum, so a copy keeps it. The *server id* in the manifest
//! identifies a server to its cluster, so a copy gets a new server id. If two servers had the same
//! id, one of them would lack writes that the other has acknowledged.

use std::path::Path;
use std::sync::{Arc, MutexGuard};

use crate::background::maintain;
use crate::disk::folder_lock::lock;
use crate::disk::{Disk, RealDisk};
use crate::engine::Engine;
use crate::error::{Context, Error, Result};
use crate::format::data_file::DataFile;
use crate::format::manifest;
use crate::lsn::Lsn;
use crate::rules::merges;
use crate::slot_id::SlotId;
use crate::snapshot::Snapshot;

/// The size of a finished backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupReport {
    /// The number of data files.
    pub file_count: usize,
    /// The total length of the data files, in bytes.
    pub len: u64,
}

/// A backup that has begun. No merge runs while it exists.
#[derive(Debug)]
pub struct OpenBackup<'s> {
    engine: &'s Engine,
    _no_merges: MutexGuard<'s, ()>,
}

/// The files of a backup, which no longer change.
#[derive(Debug)]
pub struct SealedFiles<'b> {
    engine: &'b Engine,
    state: manifest::State,
}

/// A data file that a backup's folder shares with the store. It stays readable after a merge
/// removes it from the store.
#[derive(Debug)]
pub struct LinkedFile(pub(crate) Arc<DataFile>);

impl<'s> OpenBackup<'s> {
    pub(crate) fn new(engine: &'s Engine) -> Self {
        Self { engine, _no_merges: engine.lock_merging() }
    }

    /// Takes the backup's snapshot by sealing the active file. Costs about one sync, and may be
    /// repeated. The copy gets the slots and commit points that were last persisted.
    ///
    /// # Errors
    /// As [`Store::backup`](crate::Store::backup).
    pub fn seal(&self) -> Result<SealedFiles<'_>> {
        let engine = self.engine;
        engine.health.check()?;
        let mut state = engine.lock_manifest().state.clone();
        engine.log.seal(&engine.log_context())?;
        // Read the version again: the active file may have received a record that needs a higher
        // format version before it was sealed.
        state.version = engine.lock_manifest().state.version;
        Ok(SealedFiles { engine, state })
    }
}

impl SealedFiles<'_> {
    /// Sets a slot's commit point in the copy back to `commit`, so that the records above it are
    /// pending there. No merge may have run since the slot had that commit point (R128).
    pub fn rewind(&mut self, slot: SlotId, commit: Lsn) {
        self.state.rewind(slot, commit);
    }

    /// Returns the data files that [`link`](Self::link) puts into its folder.
    #[must_use]
    pub fn to_link(&self) -> Vec<LinkedFile> {
        let files = self.engine.files.all().into_iter();
        files.filter(|file| self.state.files.contains(&file.id)).map(LinkedFile).collect()
    }

    /// Holds the files open, so that they can be read after merges have removed them.
    #[must_use]
    pub fn hold(self) -> Snapshot {
        // Write the missing hint files. Without them, each pass over the snapshot would read whole
        // data files.
        for file in self.engine.files.all().iter().filter(|it| self.state.files.contains(&it.id)) {
            // Hints only save time. After a failure, the background thread retries and reports the
            // error.
            maintain::write_hint(self.engine, file, &mut |_| Ok(())).unwrap_or_default();
        }
        Snapshot::new(self.engine, self.state)
    }

    /// Links the files into the new folder `to`.
    ///
    /// # Errors
    /// As [`Store::backup`](crate::Store::backup).
    pub fn link(self, to: &Path) -> Result<BackupReport> {
        let Self { engine, mut state } = self;
        let target = engine.disk.create_folder(to).context("create", || to.to_owned())?;
        state = merges::state_to_back_up(state, |before| manifest::State {
            files: before.files,
            ..engine.lock_manifest().state.clone()
        });
        state.growing.clear();
        let mut report = BackupReport::default();
        for file in engine.files.all().iter().filter(|file| state.files.contains(&file.id)) {
            link(engine, &file.id.data_name(), to)?;
            if file.has_hint() {
                link(engine, &file.id.hint_name(), to)?;
            }
            report.file_count += 1;
            report.len += file.data_end();
        }
        state.server = Some(new_id());
        manifest::write_new(&target, engine.id, &state)?;
        Ok(report)
    }
}

/// Returns an id that no other store or server has: 128 random bits.
pub(crate) fn new_id() -> u128 {
    fastrand::u128(1..)
}

/// Gives the copied store in `path` a new server id, and returns the id. The store must not be
/// open.
///
/// # Errors
/// `Missing` when there is no store; `Busy` when it is open; `Corrupt` when its manifest is not readable; `Io`.
pub fn renew_server_id(path: &Path) -> Result<u128> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::open(path).context("open", || path.to_owned())?);
    if !disk.list().context("list", || path.to_owned())?.iter().any(|name| name == manifest::NAME) {
        let what = "no manifest here: this is no store's folder";
        return Err(Error::Missing { path: path.to_owned(), what });
    }
    let _lock = lock(&*disk)?;
    let mut found = manifest::load(&disk)?;
    let server = new_id();
    found.state.server = Some(server);
    manifest::write_new(&disk, found.store_id, &found.state)?;
    Ok(server)
}

fn link(engine: &Engine, name: &str, to: &Path) -> Result<()> {
    engine.disk.link(name, to).context("link", || to.join(name))
}
