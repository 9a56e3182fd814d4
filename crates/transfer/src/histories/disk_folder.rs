//! A history's folder on a disk. Only its owner may read it, because it has all data and the digests
//! of passwords.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, BufReader, Read, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use history::{Catalog, Draft, FileName, Folder, News};

/// A draft is synced after so many bytes, so that the last sync of a base holds up no moment.
const UNSYNCED_LEN_MAX: usize = 16 << 20;

/// How many bytes are read at once.
const READ_LEN: usize = 128 << 10;

/// The folder of a history.
#[derive(Debug)]
pub struct DiskFolder {
    path: PathBuf,
    /// The folder itself, if it is open for writing. It is locked.
    locked: Option<File>,
    /// The drafts, each with its bytes that are not synced.
    drafts: BTreeMap<Draft, (File, usize)>,
}

/// Returns whether `path` is a folder with a file of a history, or with a recorder's draft.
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
    /// Returns a folder that is only read. A recorder may write to it meanwhile.
    pub fn at(path: &Path) -> Self {
        Self { path: path.to_owned(), locked: None, drafts: BTreeMap::new() }
    }

    /// Opens a folder for a recorder, and creates it if it is missing.
    ///
    /// # Errors
    /// It cannot be written, another recorder has it, or it has other files and no history.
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
        // A full disk may get space again, so only missing permissions are a reason to give up.
        // The drafts are left alone: on a network disk the lock may not keep another recorder out.
        match tempfile::tempfile_in(path) {
            Err(error) if error.kind() != io::ErrorKind::StorageFull => Err(error),
            _ => Ok(folder),
        }
    }
}

impl Folder for DiskFolder {
    /// Leaves out hidden files, and the folder that a file system has at its root.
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
                // The recorder has just deleted it.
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
        // If the name may not last, the recorder writes the file again. The first error counts.
        self.locked.iter().try_for_each(File::sync_all).inspect_err(|_| drop(self.delete(name)))
    }

    fn announce(&mut self, news: &News) {
        drop(fs::write(self.path.join(News::NAME), news.to_text()));
    }

    fn discard(&mut self, draft: Draft) {
        self.drafts.remove(&draft);
        // If it stays, the next append reports that.
        drop(fs::remove_file(self.path.join(name_of(draft))));
    }

    fn delete(&mut self, name: FileName) -> io::Result<()> {
        fs::remove_file(self.path.join(name.to_string()))
    }
}
