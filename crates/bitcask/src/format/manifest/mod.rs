//! The manifest: the file that names a store's data files and slots.
//!
//! It is a log of [edits](edit). Together they give the present [state]. [`format`](mod@format) describes its bytes.
//!
//! * **An edit counts once it is synced**, as a whole or not at all. Changes that belong together are one edit, such as the removed and the added
//!   files of a merge. As several edits, a power cut could keep a later one and lose an earlier one, because a disk writes in any order.
//! * **The log stays short.** At every opening, and when it has grown long, the state is written as a new log under a temporary name, synced
//!   and renamed.
//! * **A full disk does not stop it.** If there is no room for a new log, the old one is used on. At an opening its edits are first written
//!   again in place, because after a failed sync the kernel may show bytes that the disk does not have.
//!
//! **Owns** the file `MANIFEST`, and the state that it describes.
//!
//! **May call** `disk/` and `rules/`.

mod edit;
mod format;
mod state;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::{Disk, DiskFile};
use crate::error::{Context, Error, Result, shortage};
use crate::format::codec::to_usize;
use crate::format::file_id::FileId;
pub(crate) use edit::Edit;
pub(crate) use format::Parsed;
#[cfg(any(test, feature = "sim"))]
pub(crate) use format::{compose, encode, parse};
pub(crate) use state::{Progress, State, Version};

pub(crate) const NAME: &str = "MANIFEST";
/// The name under which a new one is written.
const TEMPORARY_NAME: &str = "MANIFEST.new";
/// A log longer than this, in bytes, is written anew.
const LOG_LEN_MAX: u64 = 1 << 20;
/// The longest manifest that is read, in bytes.
const FILE_LEN_MAX: u64 = 1 << 30;

/// Edits that have taken effect, and that are written together with the next edit, before it. So the manifest on the disk is always one that was
/// true at some moment, and no file is deleted because of an edit that a crash undoes.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeferredEdits(Arc<Mutex<Vec<Edit>>>);

impl DeferredEdits {
    fn lock(&self) -> MutexGuard<'_, Vec<Edit>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds edits that are about to take effect.
    pub(crate) fn push(&self, edits: Vec<Edit>) {
        self.lock().extend(edits);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }
}

/// The open manifest: the state, and the log that it is read from.
#[derive(Debug)]
pub(crate) struct Manifest {
    pub(crate) deferred: DeferredEdits,
    pub(crate) store_id: u128,
    pub(crate) state: State,
    folder: Arc<dyn Disk>,
    file: Arc<dyn DiskFile>,
    len: u64,
    /// Length from which on it is written anew.
    long_len: u64,
}

fn path(folder: &Arc<dyn Disk>) -> PathBuf {
    folder.path().join(NAME)
}

impl Manifest {
    /// Reads the folder's manifest. In a folder without data files it may be missing: then it is created, for the store `new_store_id`.
    /// Returns it, and the length of an incomplete edit that was cut off.
    pub(crate) fn open(folder: &Arc<dyn Disk>, new_store_id: u128) -> Result<(Self, usize)> {
        let names = folder.list().context("list", || folder.path().to_owned())?;
        let is_there = names.iter().any(|name| name == NAME);
        let parsed = if is_there {
            load(folder)?
        } else if names.iter().any(|name| FileId::from_name(name, ".data").is_some()) {
            let what = "missing, although there are data files";
            return Err(Error::Missing { path: path(folder), what });
        } else {
            Parsed { store_id: new_store_id, state: State::default(), tail_len: 0 }
        };
        let (file, len) = match write_new(folder, parsed.store_id, &parsed.state) {
            Err(error) if error.is_passing() && is_there => write_again(folder, parsed.tail_len)?,
            written => written?,
        };
        let folder = Arc::clone(folder);
        let Parsed { store_id, state, tail_len } = parsed;
        let deferred = DeferredEdits::default();
        Ok((Self { deferred, store_id, state, folder, file, len, long_len: LOG_LEN_MAX }, tail_len))
    }

    /// Writes and syncs `edits`, behind the deferred ones, and then changes the state. On a full disk nothing is done.
    ///
    /// # Errors
    /// `Full`: nothing happened. `Io`: it may have happened, and the store must be poisoned.
    pub(crate) fn commit(&mut self, edits: &[Edit]) -> Result<()> {
        let waiting = std::mem::take(&mut *self.deferred.lock());
        let written = self.write(&[&waiting, edits].concat());
        if written.is_err() {
            self.deferred.lock().splice(..0, waiting);
        }
        written
    }

    /// Writes the manifest anew, in `version`, unless it has that or a higher one.
    ///
    /// # Errors
    /// `Full`: nothing happened. `Io`: it may have happened, and the store must be poisoned.
    pub(crate) fn raise_version(&mut self, version: Version) -> Result<()> {
        if self.state.version >= version {
            return Ok(());
        }
        let state = State { version, ..self.state.clone() };
        (self.file, self.len) = write_new(&self.folder, self.store_id, &state)?;
        self.state = state;
        Ok(())
    }

    /// Writes the manifest anew from memory.
    ///
    /// # Errors
    /// As [`raise_version`](Self::raise_version).
    pub(crate) fn rewrite(&mut self) -> Result<()> {
        (self.file, self.len) = write_new(&self.folder, self.store_id, &self.state)?;
        Ok(())
    }

    fn write(&mut self, edits: &[Edit]) -> Result<()> {
        if edits.is_empty() {
            return Ok(());
        }
        let seed = format::seed_of(self.store_id);
        let mut bytes = Vec::new();
        let edit = match edits {
            [edit] => edit.clone(),
            edits => Edit::Together(edits.to_vec()),
        };
        format::push_edit(&edit, seed, self.len, &mut bytes);
        if let Err(error) = self.file.write_at(&bytes, self.len) {
            // The cut must be durable too, or a power cut brings back what was refused.
            let is_undone = shortage(&error).is_some()
                && self.file.set_len(self.len).and_then(|()| self.file.sync()).is_ok();
            let failed = Err(error).context("write", || path(&self.folder));
            return if is_undone { failed.map_err(Error::into_refusal) } else { failed };
        }
        self.file.sync().context("sync", || path(&self.folder))?;
        self.len += bytes.len() as u64;
        self.state.apply(&edit);
        let mut end = Vec::new();
        format::push_edit(&Edit::End, seed, self.len, &mut end);
        // Nothing depends on it, and a disk that is failing will say so at the next edit.
        drop(self.file.write_at(&end, self.len));
        if self.len > self.long_len {
            match write_new(&self.folder, self.store_id, &self.state) {
                // The edits are durable where they are: a long log does no harm.
                Err(error) if error.is_passing() => self.long_len = self.len + LOG_LEN_MAX,
                written => {
                    (self.file, self.len) = written?;
                    self.long_len = LOG_LEN_MAX;
                }
            }
        }
        Ok(())
    }
}

/// Reads and checks the manifest of `folder`.
pub(crate) fn load(folder: &Arc<dyn Disk>) -> Result<Parsed> {
    read(folder, &*folder.open(NAME).context("open", || path(folder))?)
}

/// Does the same past the page cache.
pub(crate) fn load_uncached(folder: &Arc<dyn Disk>) -> Result<Parsed> {
    read(folder, &*folder.open_uncached(NAME).context("open", || path(folder))?)
}

fn read(folder: &Arc<dyn Disk>, file: &dyn DiskFile) -> Result<Parsed> {
    let len = file.file_len().context("read the length of", || path(folder))?;
    if len > FILE_LEN_MAX {
        return Err(Error::Limit { what: "manifest", len, max: FILE_LEN_MAX });
    }
    let mut bytes = vec![0; to_usize(len)];
    let read_len = file.read_at(&mut bytes, 0).context("read", || path(folder))?;
    bytes.truncate(read_len);
    format::parse(&bytes).map_err(|(at, what)| Error::Corrupt {
        path: path(folder),
        offset: at as u64,
        what,
    })
}

/// Writes `state` as a new manifest into `folder`, in place of an old one; returns the file and where its
/// next edit goes.
pub(crate) fn write_new(
    folder: &Arc<dyn Disk>,
    store_id: u128,
    state: &State,
) -> Result<(Arc<dyn DiskFile>, u64)> {
    let (bytes, len) = format::encode(store_id, state);
    let names = folder.list().context("list", || folder.path().to_owned())?;
    let temporary = || folder.path().join(TEMPORARY_NAME);
    if names.iter().any(|name| name == TEMPORARY_NAME) {
        folder.remove(TEMPORARY_NAME).context("remove", temporary)?;
    }
    let file = folder.create(TEMPORARY_NAME).context("create", temporary)?;
    if let Err(error) = file.write_at(&bytes, 0) {
        // What stands under the temporary name counts for nothing.
        drop(folder.remove(TEMPORARY_NAME));
        return Err(error).context("write", temporary).map_err(Error::into_refusal);
    }
    file.sync().context("sync", temporary)?;
    folder.rename(TEMPORARY_NAME, NAME).context("rename", temporary)?;
    folder.sync_folder().context("sync", || folder.path().to_owned())?;
    Ok((file, len))
}

/// Writes the whole edits of the folder's manifest again as they stand, and cuts `tail_len` bytes off its end; returns the file and
/// where its next edit goes. A power cut at any moment leaves the same edits.
fn write_again(folder: &Arc<dyn Disk>, tail_len: usize) -> Result<(Arc<dyn DiskFile>, u64)> {
    let file = folder.open(NAME).context("open", || path(folder))?;
    let len = file.file_len().context("read the length of", || path(folder))?;
    let mut bytes = vec![0; to_usize(len).saturating_sub(tail_len)];
    let read_len = file.read_at(&mut bytes, 0).context("read", || path(folder))?;
    bytes.truncate(read_len);
    file.write_at(&bytes, 0).context("write", || path(folder))?;
    file.set_len(read_len as u64).context("cut", || path(folder))?;
    file.sync().context("sync", || path(folder))?;
    // The last process may have left names that are not durable. The next edits rely on them.
    folder.sync_folder().context("sync", || folder.path().to_owned())?;
    Ok((file, read_len as u64))
}
