//! Checks a store that is not open: every checksum of every file, without changing a byte.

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

/// How far a check has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The file being read.
    pub path: PathBuf,
    /// Bytes read of all files.
    pub done_len: u64,
    /// Bytes of all files.
    pub total_len: u64,
}

/// What a check found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyReport {
    /// Data files read.
    pub file_count: usize,
    /// Records with good checksums.
    pub record_count: u64,
    /// Bytes read.
    pub len: u64,
    /// Bytes at the end of a file that was growing when its process ended, and which the next opening cuts off.
    pub torn_len: u64,
    /// What is damaged.
    pub damage: Vec<Damage>,
    /// Hint files that cannot be used; the next opening does without and builds them again.
    pub unusable_hints: Vec<PathBuf>,
    /// Data files that the manifest names and that are not there.
    pub missing: Vec<PathBuf>,
}

impl VerifyReport {
    /// Returns whether nothing is lost: a torn tail and a broken hint file lose nothing.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.damage.is_empty() && self.missing.is_empty()
    }
}

/// Checks the store in the folder `path`, which must not be open, and tells `progress` after each file.
///
/// # Errors
/// `Missing` when there is no store, or its manifest has lost edits of slots; `Busy` when it is open; `Corrupt` when its manifest is not readable; `Io`.
pub fn verify(path: &Path, progress: &mut dyn FnMut(&Progress)) -> Result<VerifyReport> {
    // Any other error is reported below: the folder may be another user's.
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
    // In a file that was sealed all damage is damage; a growing one may have torn.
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
