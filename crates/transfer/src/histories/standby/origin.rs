//! Reads the history that a standby folder follows, and fetches its files into that folder (R205).

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use history::follower::{Checked, Fetched};
use history::{Catalog, FileName, Flaw, News};
use remote::FollowedRemote;

use super::capacity;
use super::folder::StandbyFolder;
use crate::histories::disk_folder::DiskFolder;

/// The location of a history.
#[derive(Debug)]
pub enum Origin {
    /// In a folder on this machine.
    Folder(PathBuf),
    /// At a remote.
    Remote(FollowedRemote),
}

impl Origin {
    /// Returns the history's `News`, or `None` if that file is missing or incomplete.
    pub(super) fn news(&self) -> io::Result<Option<News>> {
        let news = match self {
            Self::Folder(path) => fs::read(path.join(News::NAME)).map(|bytes| News::parse(&bytes)),
            Self::Remote(remote) => remote.news(),
        };
        match news {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            news => news,
        }
    }

    /// Returns all files of the history.
    pub(super) fn list(&self) -> io::Result<Vec<FileName>> {
        match self {
            Self::Folder(path) => {
                Ok(Catalog::read(&DiskFolder::at(path))?.files.into_keys().collect())
            }
            Self::Remote(remote) => remote.list(),
        }
    }

    /// Copies files into the standby folder. Each file gets its final name only after it is checked
    /// and synced.
    pub(super) fn fetch(&self, names: &[FileName], to: &StandbyFolder) -> Vec<(FileName, Fetched)> {
        let failure = match self.refusal(names, to) {
            Ok(Some(refusal)) => refusal,
            Ok(None) => match self.try_fetch(names, to) {
                Ok(outcomes) => return outcomes,
                Err(error) => Fetched::Failed(error.to_string()),
            },
            Err(error) => Fetched::Failed(error.to_string()),
        };
        names.iter().map(|name| (*name, failure.clone())).collect()
    }

    /// Returns a refusal if the standby folder's disk lacks the space for these files.
    fn refusal(&self, names: &[FileName], to: &StandbyFolder) -> io::Result<Option<Fetched>> {
        let free_len = to.free_len()?;
        if let Some(base) = names.iter().find(|name| name.is_base()) {
            let len = match self {
                Self::Folder(path) => {
                    fs::metadata(path.join(base.to_string())).map_or(0, |it| it.len())
                }
                Self::Remote(remote) => remote.len_of(*base)?,
            };
            return Ok(capacity::check_base(len, free_len).err().map(Fetched::TooLarge));
        }
        let is_full = free_len < capacity::FETCH_RESERVE_LEN;
        Ok(is_full.then(|| Fetched::TooLarge("the folder's disk is full".to_owned())))
    }

    fn try_fetch(
        &self,
        names: &[FileName],
        to: &StandbyFolder,
    ) -> io::Result<Vec<(FileName, Fetched)>> {
        let work = tempfile::tempdir_in(to.work())?;
        let mut outcomes = match self {
            Self::Folder(path) => copy(path, names, work.path()),
            Self::Remote(remote) => remote.copy(names, work.path())?,
        };
        let copies = DiskFolder::at(work.path());
        for &name in names {
            if outcomes.iter().any(|(failed, _)| *failed == name) {
                continue;
            }
            let outcome = match Checked::read(&copies, name) {
                Ok(checked) => {
                    let copy = work.path().join(name.to_string());
                    File::open(&copy)?.sync_all()?;
                    fs::rename(copy, to.files().join(name.to_string()))?;
                    Fetched::Arrived(checked)
                }
                // Report a failure, not damage. Damage would make the follower fall back to an
                // older base, which leads to the same files.
                Err(flaw @ Flaw::TooNew) => Fetched::Failed(format!("its newest file {flaw}")),
                Err(flaw) => Fetched::Damaged(flaw.to_string()),
            };
            outcomes.push((name, outcome));
        }
        File::open(to.files())?.sync_all()?;
        Ok(outcomes)
    }
}

/// Copies files from one folder to another. Returns the outcome for each file that could not be
/// copied.
fn copy(from: &Path, names: &[FileName], to: &Path) -> Vec<(FileName, Fetched)> {
    let failure = |name: &FileName| {
        let error = fs::copy(from.join(name.to_string()), to.join(name.to_string())).err()?;
        let is_missing = error.kind() == io::ErrorKind::NotFound;
        Some((
            *name,
            if is_missing { Fetched::Missing } else { Fetched::Failed(error.to_string()) },
        ))
    };
    names.iter().filter_map(failure).collect()
}
