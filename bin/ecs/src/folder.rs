//! The ECS's folder: how a cluster's decisions are stored, and read at the start.
//!
//! ```text
//! <dir>/ecs.lock   locked by the process that uses the folder; the system unlocks it however that process ends
//! <dir>/snapshot   checked lines: {"cluster":"<32 hexadecimal digits>"}, then the machine's snapshot (two lines)
//! <dir>/log        checked lines: one decision each, appended and synced
//! <dir>/spawned/   processes started by `--spawn-command`: see `spawn`
//! ```
//!
//! The folder holds a cluster as soon as its first `snapshot` exists. The snapshot includes the fixed settings: the
//! cluster's number and the numbers of slots and copies. Both files are a [`journal`]. Decisions in the log that the
//! snapshot includes are skipped. Any damage but a torn tail is an error, because a decision that was sent must not be
//! lost: the next decision would get the same number.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use cluster::coordinator::{Coordinator, Entry, Settings};
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The journal's settings. A snapshot of 4,096 slots has about 1 MiB.
pub(crate) const JOURNAL: journal::Options =
    journal::Options { snapshot: "snapshot", log_len_max: 8 << 20, sync: |sync| sync() };

/// A folder that this process has locked.
#[derive(Debug)]
pub(crate) struct Folder {
    dir: PathBuf,
    /// Locked while it is open.
    _lock: File,
}

/// The state of a cluster, as read from its folder.
#[derive(Debug)]
pub(crate) struct StoredCluster {
    /// The cluster's number.
    pub(crate) cluster: u128,
    pub(crate) machine: Coordinator,
    /// Length of the log's whole lines in bytes.
    pub(crate) log_len: u64,
}

/// The snapshot's first line.
#[derive(Serialize, Deserialize)]
struct Head {
    cluster: String,
}

/// The needed part of the machine's first line.
#[derive(Deserialize)]
struct Fixed {
    slot_count: u16,
    replica_count: usize,
}

impl Folder {
    /// Locks the folder, and creates it for its owner alone if it does not exist.
    ///
    /// # Errors
    /// [`Error::Busy`], or [`Error::Io`].
    pub(crate) fn take(dir: &Path) -> Result<Self, Error> {
        let made = dir.parent().map_or(Ok(()), fs::create_dir_all);
        made.and_then(|()| fs::DirBuilder::new().recursive(true).mode(0o700).create(dir))
            .map_err(failed(dir, "make folder"))?;
        let path = dir.join("ecs.lock");
        let lock = OpenOptions::new().create(true).truncate(false).write(true).open(&path);
        let lock = lock.map_err(failed(&path, "open"))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { dir: dir.to_owned(), _lock: lock }),
            Err(TryLockError::WouldBlock) => Err(Error::Busy { dir: dir.to_owned() }),
            Err(TryLockError::Error(cause)) => Err(failed(&path, "lock")(cause)),
        }
    }

    /// Returns whether the folder holds a cluster.
    pub(crate) fn is_founded(&self) -> bool {
        self.path("snapshot").exists()
    }

    /// Returns the path of one of its files.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Reads the stored cluster and removes a torn tail. `asked` are the flags for fixed settings, if given.
    ///
    /// # Errors
    /// [`Error::Damaged`], [`Error::Fixed`], or [`Error::Io`].
    pub(crate) fn read(
        &self,
        settings: Settings,
        asked: (Option<u16>, Option<usize>),
    ) -> Result<StoredCluster, Error> {
        let (cluster, snapshot, fixed) = self.read_snapshot()?;
        self.check_fixed("--slots", usize::from(fixed.slot_count), asked.0.map(usize::from))?;
        self.check_fixed("--replicas", fixed.replica_count, asked.1)?;
        let settings = Settings {
            slot_count: fixed.slot_count,
            replica_count: fixed.replica_count,
            ..settings
        };
        let (entries, log_len) = self.read_log()?;
        let mut line = 0;
        let counted = entries.into_iter().inspect(|_| line += 1);
        let machine = Coordinator::restore(settings, Some(&snapshot), counted);
        let machine = machine.map_err(|error| {
            let path = self.path(if line == 0 { "snapshot" } else { "log" });
            damaged(path, line.max(2), &error)
        })?;
        Ok(StoredCluster { cluster, machine, log_len })
    }

    /// Writes the snapshot of the cluster with this number, durably.
    ///
    /// # Errors
    /// [`Error::Io`]. The old snapshot then remains valid.
    pub(crate) fn write_snapshot(&self, cluster: u128, snapshot: &str) -> Result<(), Error> {
        Ok(journal::write_snapshot(&self.dir, &with_head(cluster, snapshot), JOURNAL)?)
    }

    /// Opens the journal for appending, with its log cut to `len` bytes.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn open_log(&self, len: u64) -> Result<journal::Journal, Error> {
        Ok(journal::Journal::open(&self.dir, len, JOURNAL)?)
    }

    fn read_snapshot(&self) -> Result<(u128, String, Fixed), Error> {
        let path = self.path(JOURNAL.snapshot);
        let texts = journal::read_snapshot(&path)?;
        let [head, fixed, map] = texts.as_slice() else {
            return Err(damaged(path, texts.len().max(1), &"it has not three lines"));
        };
        let head: Head =
            serde_json::from_str(head).map_err(|error| damaged(path.clone(), 1, &error))?;
        let cluster = u128::from_str_radix(&head.cluster, 16)
            .map_err(|error| damaged(path.clone(), 1, &error))?;
        let text = format!("{fixed}\n{map}\n");
        let fixed: Fixed =
            serde_json::from_str(fixed).map_err(|error| damaged(path.clone(), 2, &error))?;
        if !fixed.slot_count.is_power_of_two() || fixed.slot_count > hashring::SLOT_COUNT {
            return Err(damaged(path, 2, &"no ring has so many slots"));
        }
        Ok((cluster, text, fixed))
    }

    /// Returns the log's decisions, and the length of its whole lines in bytes.
    fn read_log(&self) -> Result<(Vec<Entry>, u64), Error> {
        let path = self.path(journal::LOG);
        let lines = journal::read_log(&path, false)?;
        let entries = lines.texts.iter().zip(1..).map(|(text, line)| {
            Entry::from_line(text).map_err(|error| damaged(path.clone(), line, &error))
        });
        Ok((entries.collect::<Result<_, _>>()?, lines.len))
    }

    fn check_fixed(
        &self,
        flag: &'static str,
        kept: usize,
        asked: Option<usize>,
    ) -> Result<(), Error> {
        match asked {
            Some(asked) if asked != kept => {
                Err(Error::Fixed { dir: self.dir.clone(), flag, kept, asked })
            }
            _ => Ok(()),
        }
    }
}

/// Returns the text of the file `snapshot`.
pub(crate) fn with_head(cluster: u128, snapshot: &str) -> String {
    format!("{{\"cluster\":\"{cluster:032x}\"}}\n{snapshot}")
}

fn damaged(path: PathBuf, line: usize, what: &dyn ToString) -> Error {
    Error::Damaged { path, line, what: what.to_string() }
}

/// Returns a function that turns an I/O error into an [`Error`] with this path and operation.
pub(crate) fn failed(path: &Path, what: &'static str) -> impl FnOnce(io::Error) -> Error {
    let path = path.to_owned();
    move |cause| Error::Io { path, what, cause }
}

#[cfg(test)]
#[path = "folder_tests.rs"]
mod tests;
