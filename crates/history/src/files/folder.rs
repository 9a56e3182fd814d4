//! A trait for the folder that holds a history, so that tests can keep the folder in memory.

use std::collections::BTreeMap;
use std::io::{self, Read};

use super::name::FileName;
use super::news::News;

/// A file that is being written, and has no final name yet. There is at most one draft of each
/// kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Draft {
    /// The next increment.
    Increment,
    /// The next base.
    Base,
}

/// A folder that holds a history. Errors are those of the underlying disk.
pub trait Folder {
    /// Returns the names and lengths of all files except drafts.
    fn list(&self) -> io::Result<Vec<(String, u64)>>;

    /// Opens a file for reading.
    fn open(&self, name: FileName) -> io::Result<Box<dyn Read + '_>>;

    /// Announces that these files are about to be read, so that a remote folder can fetch them
    /// together.
    fn prefetch(&self, _names: &[FileName]) {}

    /// Appends to a draft, which is created if there is none.
    fn append(&mut self, draft: Draft, bytes: &[u8]) -> io::Result<()>;

    /// Syncs a draft, and then durably renames it to `name`. After an error no file has that name.
    fn finish(&mut self, draft: Draft, name: FileName) -> io::Result<()>;

    /// Replaces the folder's `News` file. That file is only a hint, so a failure is ignored.
    fn announce(&mut self, _news: &News) {}

    /// Deletes a draft, if there is one.
    fn discard(&mut self, draft: Draft);

    /// Deletes a file.
    fn delete(&mut self, name: FileName) -> io::Result<()>;
}

/// A folder in memory.
#[derive(Clone, Debug, Default)]
pub struct MemoryFolder {
    /// The finished files, by name.
    pub files: BTreeMap<String, Vec<u8>>,
    /// The capacity of the simulated disk, if it is limited.
    pub len_max: Option<usize>,
    drafts: BTreeMap<Draft, Vec<u8>>,
}

impl MemoryFolder {
    /// Returns the total size of all files and drafts.
    #[must_use]
    pub fn used_len(&self) -> usize {
        self.files.values().chain(self.drafts.values()).map(Vec::len).sum()
    }
}

impl Folder for MemoryFolder {
    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        Ok(self.files.iter().map(|(name, bytes)| (name.clone(), bytes.len() as u64)).collect())
    }

    fn open(&self, name: FileName) -> io::Result<Box<dyn Read + '_>> {
        let bytes = self.files.get(&name.to_string()).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(bytes.as_slice()))
    }

    fn append(&mut self, draft: Draft, bytes: &[u8]) -> io::Result<()> {
        if self.len_max.is_some_and(|len_max| self.used_len() + bytes.len() > len_max) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.drafts.entry(draft).or_default().extend(bytes);
        Ok(())
    }

    fn finish(&mut self, draft: Draft, name: FileName) -> io::Result<()> {
        let bytes = self.drafts.remove(&draft).ok_or(io::ErrorKind::NotFound)?;
        self.files.insert(name.to_string(), bytes);
        Ok(())
    }

    fn discard(&mut self, draft: Draft) {
        self.drafts.remove(&draft);
    }

    fn delete(&mut self, name: FileName) -> io::Result<()> {
        self.files.remove(&name.to_string());
        Ok(())
    }
}
