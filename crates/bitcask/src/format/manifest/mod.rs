//! The manifest: the file that lists a store's data files and slots.
//!
//! It is a log of [edits](edit), which add up to the current [state]. [`format`](mod@format)
//! describes the file format.
//!
//! * **An edit takes effect atomically, once it is synced.** Changes that belong together form one
//!   edit, such as the removed and the added files of a merge. If they were separate edits, a power
//!   cut could keep a later one and lose an earlier one, because a disk writes in any order.
//! * **The log stays short.** At every start, and when the log has grown long, the state is written
//!   as a new log under a temporary name, synced and renamed.
//! * **It works on a full disk.** If there is no space for a new log, the old log stays in use. If
//!   that happens at a start, the old log's edits are first rewritten in place, because after a
//!   failed sync the kernel may show bytes that are not on the disk.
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
/// The temporary name under which a new manifest is written.
const TEMPORARY_NAME: &str = "MANIFEST.new";
/// The length in bytes above which the log is rewritten.
const LOG_LEN_MAX: u64 = 1 << 20;
/// The longest manifest that is read, in bytes.
const FILE_LEN_MAX: u64 = 1 << 30;

/// Edits that have taken effect in memory but are not written yet. They are written together with
/// the next edit, and ahead of it. So the manifest on disk always describes a state that once
/// existed, and no file is deleted because of an edit that a crash undoes.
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

/// The open manifest: its state, and the log file that stores it.
#[derive(Debug)]
pub(crate) struct Manifest {
    pub(crate) deferred: DeferredEdits,
    pub(crate) store_id: u128,
    pub(crate) state: State,
    folder: Arc<dyn Disk>,
    file: Arc<dyn DiskFile>,
    len: u64,
    /// The length above which the log is next rewritten.
    long_len: u64,
}

fn path(folder: &Arc<dyn Disk>) -> PathBuf {
    folder.path().join(NAME)
}

impl Manifest {
    /// Reads the folder's manifest. If the folder has neither a manifest nor data files, creates a
    /// manifest for the store `new_store_id`. Also returns the length of a torn last edit that was
    /// dropped.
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
            Err(error) if error.is_passing() && is_there => {
                rewrite_in_place(folder, parsed.tail_len)?
            }
            written => written?,
        };
        let folder = Arc::clone(folder);
        let Parsed { store_id, state, tail_len } = parsed;
        let deferred = DeferredEdits::default();
        Ok((Self { deferred, store_id, state, folder, file, len, long_len: LOG_LEN_MAX }, tail_len))
    }

    /// Writes and syncs the deferred edits and then `edits`, and applies them to the state. On a
    /// full disk nothing is done.
    ///
    /// # Errors
    /// `Full`: nothing was written. `Io`: the edits may have been written, and the store must be
    /// poisoned.
    pub(crate) fn commit(&mut self, edits: &[Edit]) -> Result<()> {
        let waiting = std::mem::take(&mut *self.deferred.lock());
        let written = self.write(&[&waiting, edits].concat());
        if written.is_err() {
            self.deferred.lock().splice(..0, waiting);
        }
        written
    }

    /// Rewrites the manifest with `version`, unless its version is already that high.
    ///
    /// # Errors
    /// `Full`: nothing changed. `Io`: the manifest may have been replaced, and the store must be
    /// poisoned.
    pub(crate) fn raise_version(&mut self, version: Version) -> Result<()> {
        if self.state.version >= version {
            return Ok(());
        }
        let state = State { version, ..self.state.clone() };
        (self.file, self.len) = write_new(&self.folder, self.store_id, &state)?;
        self.state = state;
        Ok(())
    }

    /// Rewrites the manifest from the state in memory.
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
            // On a shortage, undo the write by truncating. Sync the truncation too, or a power cut
            // could bring the refused edit back.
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
        // Ignore errors: nothing depends on the end edit, and a failing disk also fails the next
        // edit.
        drop(self.file.write_at(&end, self.len));
        if self.len > self.long_len {
            match write_new(&self.folder, self.store_id, &self.state) {
                // Postpone the rewrite. The edits are durable in the old log, and a long log does
                // no harm.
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

/// Reads and checks the manifest of `folder`, bypassing the page cache.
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

/// Writes `state` as a new manifest into `folder`, replacing any old one. Returns the file, and the
/// offset for its next edit.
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
        // The temporary file is never read, so a failed removal does no harm.
        drop(folder.remove(TEMPORARY_NAME));
        return Err(error).context("write", temporary).map_err(Error::into_refusal);
    }
    file.sync().context("sync", temporary)?;
    folder.rename(TEMPORARY_NAME, NAME).context("rename", temporary)?;
    folder.sync_folder().context("sync", || folder.path().to_owned())?;
    Ok((file, len))
}

/// Rewrites the complete edits of the folder's manifest in place, and truncates the last `tail_len`
/// bytes. Returns the file, and the offset for its next edit. A power cut at any point leaves the
/// same edits.
fn rewrite_in_place(folder: &Arc<dyn Disk>, tail_len: usize) -> Result<(Arc<dyn DiskFile>, u64)> {
    let file = folder.open(NAME).context("open", || path(folder))?;
    let len = file.file_len().context("read the length of", || path(folder))?;
    let mut bytes = vec![0; to_usize(len).saturating_sub(tail_len)];
    let read_len = file.read_at(&mut bytes, 0).context("read", || path(folder))?;
    bytes.truncate(read_len);
    file.write_at(&bytes, 0).context("write", || path(folder))?;
    file.set_len(read_len as u64).context("cut", || path(folder))?;
    file.sync().context("sync", || path(folder))?;
    // Sync the folder, because the next edits rely on file names that the previous process may not
    // have made durable.
    folder.sync_folder().context("sync", || folder.path().to_owned())?;
    Ok((file, read_len as u64))
}
