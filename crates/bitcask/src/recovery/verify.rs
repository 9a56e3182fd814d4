//! Verifies every checksum in every file of a store that is not open, without changing anything.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::damage::removal::MARKER_NAME;
use crate::disk::folder_lock::lock_if_writable;
use crate::disk::{Disk, ReadOnlyDisk};
use crate::error::{Context, Error, Result};
use crate::format::data_file::DataFile;
use crate::format::file_id::FileId;
use crate::format::hint_file;
use crate::format::manifest;
use crate::recovery::losses::Expected;
use crate::recovery::survey::{
    Damage, lost_end, survey_growing, survey_once_sealed, survey_sealed,
};

/// The progress of a verification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The file being read.
    pub path: PathBuf,
    /// Bytes read of all files.
    pub done_len: u64,
    /// Bytes of all files.
    pub total_len: u64,
}

/// The result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyReport {
    /// The number of data files read.
    pub file_count: usize,
    /// The number of records with valid checksums.
    pub record_count: u64,
    /// Bytes read.
    pub len: u64,
    /// The bytes of a torn tail, in a file that was active when its process ended. The next
    /// recovery drops them.
    pub torn_len: u64,
    /// What is damaged.
    pub damage: Vec<Damage>,
    /// Hint files that cannot be used. The next start ignores and rebuilds them.
    pub unusable_hints: Vec<PathBuf>,
    /// Data files that the manifest lists but that do not exist.
    pub missing: Vec<PathBuf>,
}

impl VerifyReport {
    /// Returns whether no data is lost. A torn tail or an unusable hint file loses nothing.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.damage.is_empty() && self.missing.is_empty()
    }
}

/// Checks the store in the folder `path`, which must not be open. Calls `progress` after each file.
///
/// # Errors
/// `Missing` when there is no store, or its manifest has lost edits of slots; `Busy` when it is open; `Corrupt` when its manifest is not readable; `Io`.
pub fn verify(path: &Path, progress: &mut dyn FnMut(&Progress)) -> Result<VerifyReport> {
    // Handle only a missing manifest here. Any other error, such as a folder of another user, is
    // reported below.
    if path.join(manifest::NAME).try_exists().is_ok_and(|is_there| !is_there) {
        let what = "no manifest here: this is no store's folder";
        return Err(Error::Missing { path: path.to_owned(), what });
    }
    let disk = ReadOnlyDisk::open(path).context("open", || path.to_owned())?;
    verify_on(&(Arc::new(disk) as Arc<dyn Disk>), progress)
}

/// Checks the store on `disk`; see [`verify`].
///
/// # Errors
/// As [`verify`].
pub fn verify_on(
    disk: &Arc<dyn Disk>,
    progress: &mut dyn FnMut(&Progress),
) -> Result<VerifyReport> {
    let _lock = lock_if_writable(&**disk)?;
    let manifest = manifest::load(disk)?;
    let names = disk.list().context("list", || disk.path().to_owned())?;
    let mut report = VerifyReport::default();
    let mut expected = Expected::load(&**disk, manifest.store_id, &manifest.state)?;
    report.damage.extend(expected.manifest_damage.take());
    if names.iter().any(|name| name == MARKER_NAME) {
        let what = "a start has found that records are lost";
        report.damage.push(Damage { path: disk.path().join(MARKER_NAME), offset: 0, len: 0, what });
    }
    let (mut files, mut total_len) = (Vec::new(), 0);
    for id in &manifest.state.files {
        let path = disk.path().join(id.data_name());
        if !names.contains(&id.data_name()) {
            report.missing.push(path);
            continue;
        }
        let file = DataFile::open(disk, manifest.store_id, *id)?;
        total_len += file.data_end();
        files.push(file);
    }
    for file in files {
        let file_len = file.data_end();
        verify_file(disk, &manifest, &file, expected.synced_end(file.id), &mut report)?;
        report.len += file_len;
        progress(&Progress { path: file.path(), done_len: report.len, total_len });
    }
    Ok(report)
}

fn verify_file(
    disk: &Arc<dyn Disk>,
    manifest: &manifest::Parsed,
    file: &DataFile,
    synced_end: u64,
    report: &mut VerifyReport,
) -> Result<()> {
    report.file_count += 1;
    let footer = file.read_footer()?;
    // A bad record in a sealed file is corruption. The active file may end in a torn write.
    let found = match footer {
        Some(_) => survey_sealed(file)?,
        None if manifest.state.growing.contains(&file.id) => survey_growing(file, synced_end)?,
        None => survey_once_sealed(file)?,
    };
    report.record_count += found.record_count;
    report.torn_len += found.torn_len;
    report.damage.extend(found.corruption);
    report.damage.extend(footer.and_then(|footer| lost_end(file, footer.data_end, synced_end)));
    if let Some(footer) = footer
        && hint_file::read(disk, manifest.store_id, file, &footer, &mut |_| {}).is_err()
        && has_hint_file(disk, file.id)?
    {
        report.unusable_hints.push(disk.path().join(file.id.hint_name()));
    }
    Ok(())
}

fn has_hint_file(disk: &Arc<dyn Disk>, id: FileId) -> Result<bool> {
    let names = disk.list().context("list", || disk.path().to_owned())?;
    Ok(names.contains(&id.hint_name()))
}
