//! The folder of a backup on the server's own disk: hard links of the store's files, and a *label*,
//! the file that describes the backup.
//!
//! Linking reads no data, so the files are read and checked afterwards. A copy is renamed if it is
//! damaged, or is part of an incomplete backup (R154).
//!
//! If the backup is a snapshot (R128), the folder's manifest gets the snapshot's commit points, so
//! later records are pending in the folder. A restore publishes no pending record of such a folder,
//! and never mixes copies of two snapshots. A standalone server that is started on the folder does
//! publish the pending records, and so serves that one copy as it was sealed.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use bitcask::{BackupReport, LinkedFile, SealedFiles, Store};
use cluster::BackupLabel;

/// Where a copy is to be made, and the server's address for its label.
#[derive(Debug)]
pub(super) struct Target {
    pub(super) folder: PathBuf,
    pub(super) address: String,
    /// Whether the parent folder existed before the backup.
    had_parent: bool,
}

/// A copy whose files have been linked.
#[derive(Debug)]
pub struct LinkedCopy {
    /// The copy's folder.
    pub folder: PathBuf,
    /// The copy's numbers of files and bytes.
    pub report: BackupReport,
    had_parent: bool,
    /// The files that have not been checked yet.
    unread: Vec<LinkedFile>,
}

impl Target {
    pub(super) fn new(folder: PathBuf, address: String) -> Self {
        let had_parent = folder.parent().is_some_and(Path::exists);
        Self { folder, address, had_parent }
    }

    /// Links sealed files into the folder.
    pub(super) fn link(&self, files: SealedFiles<'_>) -> Result<LinkedCopy, String> {
        let unread = files.to_link();
        let report = files.link(&self.folder).map_err(|error| explain(&error, &self.folder))?;
        Ok(LinkedCopy { folder: self.folder.clone(), report, had_parent: self.had_parent, unread })
    }
}

impl LinkedCopy {
    /// Checks the checksums of the next file. Returns whether all files are checked.
    ///
    /// # Errors
    /// A message that describes the damage.
    pub fn check_next(&mut self, store: &Store) -> Result<bool, String> {
        if let Some(file) = self.unread.last() {
            store.check_linked(file).map_err(|error| format!("the copy is damaged: {error}"))?;
        }
        self.unread.pop();
        Ok(self.unread.is_empty())
    }

    /// Moves the copy to a new folder.
    ///
    /// # Errors
    /// A message that explains the failure.
    pub fn rename(&mut self, to: PathBuf) -> Result<(), String> {
        let parent = to.parent().unwrap_or(&to);
        let rename = || -> io::Result<()> {
            DirBuilder::new().recursive(true).mode(0o700).create(parent)?;
            fs::rename(&self.folder, &to)?;
            File::open(parent)?.sync_all()
        };
        rename().map_err(|error| format!("cannot rename {}: {error}", self.folder.display()))?;
        if let Some(old_parent) = self.folder.parent().filter(|_| !self.had_parent) {
            // Remove the parent folder that the backup created. This fails harmlessly while the
            // copy of another server on this machine is still there.
            fs::remove_dir(old_parent).unwrap_or_default();
        }
        self.folder = to;
        Ok(())
    }
}

pub(super) fn write_label(label: &BackupLabel, folder: &Path) -> Result<(), String> {
    let write = || -> io::Result<()> {
        let mut file = File::create_new(folder.join(BackupLabel::NAME))?;
        file.write_all(&serde_json::to_vec(label)?)?;
        file.sync_all()?;
        File::open(folder)?.sync_all()
    };
    write().map_err(|error| format!("cannot write {}: {error}", BackupLabel::NAME))
}

/// Returns the cause of a failed backup. The usual causes are explained in plain words.
fn explain(error: &bitcask::Error, folder: &Path) -> String {
    let bitcask::Error::Io { source, .. } = error else { return error.to_string() };
    match source.kind() {
        io::ErrorKind::AlreadyExists => {
            format!("{} exists and is not empty; choose a new folder", folder.display())
        }
        io::ErrorKind::CrossesDevices => format!(
            "{} is on another file system than the data, and a backup consists of hard links; make it beside the data, and copy it from there",
            folder.display()
        ),
        _ => error.to_string(),
    }
}
