//! Reads a history at a remote (R169).
//!
//! The files of a restore point are read several times, so they are fetched together and cached in
//! `TMPDIR`, still compressed and encrypted. Any other file is streamed, and only as far as it is
//! read.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use history::{Draft, FileName, Folder};
use tempfile::TempDir;

use crate::encryption::{ENDING, Identities, WRONG_KEY};
use crate::transport::{Listed, Remote};

/// Parses the name that a history's file has at a remote.
pub(crate) fn file_of(name: &str) -> Option<FileName> {
    FileName::parse(name.strip_suffix(ENDING)?)
}

/// Returns the name that a history's file has at a remote.
pub(crate) fn remote_name(file: FileName) -> String {
    format!("{file}{ENDING}")
}

/// A read-only view of the history at a remote, based on one listing.
pub struct RemoteFolder {
    remote: Remote,
    keys: Identities,
    files: BTreeMap<FileName, u64>,
    cache: OnceLock<TempDir>,
    has_opened: AtomicBool,
    has_seen_other_key: AtomicBool,
}

impl RemoteFolder {
    /// Returns the history among the `listed` files of a remote.
    #[must_use]
    pub fn new(remote: Remote, listed: &[Listed], keys: Identities) -> Self {
        Self {
            remote,
            keys,
            files: listed.iter().filter_map(|it| Some((file_of(&it.name)?, it.len))).collect(),
            cache: OnceLock::new(),
            has_opened: false.into(),
            has_seen_other_key: false.into(),
        }
    }

    /// Returns whether a remote's listing contains a history.
    #[must_use]
    pub fn is_among(listed: &[Listed]) -> bool {
        listed.iter().any(|it| file_of(&it.name).is_some())
    }

    /// Opens the copy of a file in the folder `cache`, if it exists and is complete.
    fn copy_in(&self, cache: &Path, name: FileName) -> Option<File> {
        let copy = File::open(cache.join(remote_name(name))).ok()?;
        let is_whole = Some(&copy.metadata().ok()?.len()) == self.files.get(&name);
        is_whole.then_some(copy)
    }

    /// Downloads and decrypts the files that the local `folder` lacks. Returns the number of
    /// fetched files, and a line for each failure. One failure does not stop the others.
    pub fn fetch_into(&self, folder: &Path) -> io::Result<(usize, Vec<String>)> {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        // Use a hidden name, which the readers of a history ignore.
        let work = tempfile::Builder::new().prefix(".fetched-").tempdir_in(folder)?;
        let path_of = |name: &FileName| folder.join(name.to_string());
        let missing: Vec<_> =
            self.files.keys().copied().filter(|it| !path_of(it).exists()).collect();
        let names: Vec<_> = missing.iter().copied().map(remote_name).collect();
        let transport = self.remote.download_all(&names, work.path()).err();
        let absence = transport.map_or("it is gone".to_owned(), |error| error.to_string());

        let mut decrypted = Vec::new();
        let mut failures = Vec::new();
        for name in missing {
            if self.remote.is_interrupted() {
                return Err(io::Error::other("interrupted"));
            }
            let copy = self.copy_in(work.path(), name);
            let copy = copy.ok_or_else(|| io::Error::other(absence.clone()));
            match copy.and_then(|_| self.keys.decrypt_in(work.path(), name)) {
                Ok(()) => decrypted.push(name),
                Err(error) => {
                    failures.push(format!("{} was not fetched: {error}", remote_name(name)))
                }
            }
        }

        // A file gets its final name only after it is synced (R135). One sync covers all files.
        let opened = File::open(folder)?;
        rustix::fs::syncfs(&opened)?;
        for name in &decrypted {
            fs::rename(work.path().join(name.to_string()), path_of(name))?;
        }
        opened.sync_all()?;
        Ok((decrypted.len(), failures))
    }
}

impl Folder for RemoteFolder {
    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        Ok(self.files.iter().map(|(name, len)| (name.to_string(), *len)).collect())
    }

    fn open(&self, name: FileName) -> io::Result<Box<dyn Read + '_>> {
        let opened = match self.cache.get().and_then(|cache| self.copy_in(cache.path(), name)) {
            Some(copy) => self.keys.decrypt(copy),
            None => self.keys.decrypt(self.remote.download(&remote_name(name))?),
        };
        match &opened {
            Ok(_) => self.has_opened.store(true, Ordering::Relaxed),
            Err(error) if error.kind() == WRONG_KEY => {
                self.has_seen_other_key.store(true, Ordering::Relaxed);
            }
            Err(_) => {}
        }
        opened
    }

    /// Downloads these files into the cache. Errors are ignored: a file that does not arrive is
    /// requested again when it is opened, which reports the cause.
    fn prefetch(&self, names: &[FileName]) {
        // Stop prefetching if the key seems wrong. Otherwise the search for a readable restore
        // point, which tries each base, would fetch the whole history.
        if self.has_seen_other_key.load(Ordering::Relaxed)
            && !self.has_opened.load(Ordering::Relaxed)
        {
            return;
        }
        if self.cache.get().is_none()
            && let Ok(cache) = tempfile::Builder::new().prefix("ringcask-remote-").tempdir()
        {
            drop(self.cache.set(cache));
        }
        let Some(cache) = self.cache.get().map(TempDir::path) else { return };
        let missing = names.iter().copied().filter(|name| self.copy_in(cache, *name).is_none());
        drop(self.remote.download_all(&missing.map(remote_name).collect::<Vec<_>>(), cache));
    }

    fn append(&mut self, _: Draft, _: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn finish(&mut self, _: Draft, _: FileName) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn discard(&mut self, _: Draft) {}

    fn delete(&mut self, _: FileName) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
}
