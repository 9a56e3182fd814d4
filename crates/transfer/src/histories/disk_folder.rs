//! Stores a history's files in a folder on a disk. Only the folder's owner may read it, because it
//! holds all data and the digests of passwords.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, BufReader, Read, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use history::{Catalog, Draft, FileName, Folder, News};

/// A *draft*, a file that the recorder is still writing, is synced whenever this many bytes are
/// unsynced. So the final sync of a base does not delay a restore point.
const UNSYNCED_LEN_MAX: usize = 16 << 20;

/// How many bytes are read at once.
const READ_LEN: usize = 128 << 10;

/// The folder of a history.
#[derive(Debug)]
pub struct DiskFolder {
    path: PathBuf,
    /// The handle that holds the folder's lock. `None` if the folder is only read.
    locked: Option<File>,
    /// The open drafts, each with its number of unsynced bytes.
    drafts: BTreeMap<Draft, (File, usize)>,
}

/// Returns whether `path` is a folder that holds a history's file or a recorder's draft.
pub fn is_history(path: &Path) -> bool {
    let is_own = |name: &str| {
        FileName::parse(name).is_some()
            || [Draft::Base, Draft::Increment].map(name_of).contains(&name)
    };
    let mut entries = fs::read_dir(path).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_str().is_some_and(is_own))
}

fn name_of(draft: Draft) -> &'static str {
    match draft {
        Draft::Increment => ".increment.part",
        Draft::Base => ".base.part",
    }
}

impl DiskFolder {
    /// Opens a folder read-only. A recorder may write to it at the same time.
    pub fn at(path: &Path) -> Self {
        Self { path: path.to_owned(), locked: None, drafts: BTreeMap::new() }
    }

    /// Opens and locks a folder for a recorder, and creates it if it is missing.
    ///
    /// # Errors
    /// The folder is not writable, is locked by another recorder, or holds other files and no
    /// history.
    pub fn lock(path: &Path) -> io::Result<Self> {
        if path.exists() && !path.is_dir() {
            return Err(io::Error::other("it is a file, and a history needs a folder"));
        }
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        let locked = File::open(path)?;
        locked.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => io::Error::other("another recorder is writing to it"),
            TryLockError::Error(error) => error,
        })?;
        let folder = Self { locked: Some(locked), ..Self::at(path) };
        let catalog = Catalog::read(&folder)?;
        if let Some(other) = catalog.foreign.first().filter(|_| catalog.files.is_empty()) {
            let other = other.escape_debug();
            return Err(io::Error::other(format!(
                "it has other files, such as {other}; choose an empty or a new folder"
            )));
        }
        // Test that the folder is writable. Missing permissions are an error, but a full disk is
        // not, because space may be freed later. Test with a new file and leave the drafts alone:
        // on a network disk the lock may not keep another recorder out.
        match tempfile::tempfile_in(path) {
            Err(error) if error.kind() != io::ErrorKind::StorageFull => Err(error),
            _ => Ok(folder),
        }
    }
}

impl Folder for DiskFolder {
    /// Lists the files, except hidden ones and the file system's `lost+found`.
    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if name.starts_with('.') || name == "lost+found" {
                continue;
            }
            match fs::metadata(entry.path()) {
                Ok(metadata) => files.push((name, metadata.len())),
                // The recorder has just deleted this file.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(files)
    }

    fn open(&self, name: FileName) -> io::Result<Box<dyn Read + '_>> {
        let file = File::open(self.path.join(name.to_string()))?;
        Ok(Box::new(BufReader::with_capacity(READ_LEN, file)))
    }

    fn append(&mut self, draft: Draft, bytes: &[u8]) -> io::Result<()> {
        let (file, unsynced_len) = match self.drafts.entry(draft) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(missing) => {
                let path = self.path.join(name_of(draft));
                missing.insert((
                    File::options().write(true).create_new(true).mode(0o600).open(path)?,
                    0,
                ))
            }
        };
        file.write_all(bytes)?;
        *unsynced_len += bytes.len();
        if *unsynced_len > UNSYNCED_LEN_MAX {
            *unsynced_len = 0;
            file.sync_data()?;
        }
        Ok(())
    }

    fn finish(&mut self, draft: Draft, name: FileName) -> io::Result<()> {
        let (file, _) = self.drafts.remove(&draft).ok_or(io::ErrorKind::NotFound)?;
        file.sync_all()?;
        fs::rename(self.path.join(name_of(draft)), self.path.join(name.to_string()))?;
        // If the rename may not be durable, delete the file, so that the recorder writes it again.
        // Report the sync's error, not the delete's.
        self.locked.iter().try_for_each(File::sync_all).inspect_err(|_| drop(self.delete(name)))
    }

    fn announce(&mut self, news: &News) {
        drop(fs::write(self.path.join(News::NAME), news.to_text()));
    }

    fn discard(&mut self, draft: Draft) {
        self.drafts.remove(&draft);
        // If the draft cannot be removed, the next append reports the error.
        drop(fs::remove_file(self.path.join(name_of(draft))));
    }

    fn delete(&mut self, name: FileName) -> io::Result<()> {
        fs::remove_file(self.path.join(name.to_string()))
    }
}
