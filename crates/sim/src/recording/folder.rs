//! Wraps the recorder's folder during one step, so that the process can die before any change to
//! the folder.

use std::io::{self, Read};

use history::{Draft, FileName, Folder, MemoryFolder};

/// A folder, and what a step has done to it.
pub(super) struct WatchedFolder<'a> {
    files: &'a mut MemoryFolder,
    /// If the process is going to die, how many more changes it makes first.
    pub(super) changes_left: Option<usize>,
    pub(super) has_died: bool,
    /// Whether a draft has been finished as a named file.
    pub(super) has_named: bool,
    pub(super) has_deleted: bool,
}

impl<'a> WatchedFolder<'a> {
    pub(super) fn new(files: &'a mut MemoryFolder, changes_left: Option<usize>) -> Self {
        Self { files, changes_left, has_died: false, has_named: false, has_deleted: false }
    }

    /// Counts a change. Fails if the process has died before the change.
    fn begin_change(&mut self) -> io::Result<()> {
        match &mut self.changes_left {
            None => {}
            Some(0) => self.has_died = true,
            Some(left) => *left -= 1,
        }
        if self.has_died { Err(io::Error::other("the process has died")) } else { Ok(()) }
    }
}

impl Folder for WatchedFolder<'_> {
    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        self.files.list()
    }

    fn open(&self, name: FileName) -> io::Result<Box<dyn Read + '_>> {
        self.files.open(name)
    }

    fn append(&mut self, draft: Draft, bytes: &[u8]) -> io::Result<()> {
        self.begin_change()?;
        self.files.append(draft, bytes)
    }

    fn finish(&mut self, draft: Draft, name: FileName) -> io::Result<()> {
        self.begin_change()?;
        self.has_named = true;
        self.files.finish(draft, name)
    }

    fn discard(&mut self, draft: Draft) {
        if self.begin_change().is_ok() {
            self.files.discard(draft);
        }
    }

    fn delete(&mut self, name: FileName) -> io::Result<()> {
        self.begin_change()?;
        self.has_deleted = true;
        self.files.delete(name)
    }
}
