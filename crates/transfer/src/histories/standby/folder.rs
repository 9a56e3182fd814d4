//! A standby folder: its lock, its state and its paths.
//!
//! ```text
//! <dir>/standby/state        one line of JSON: a `State`, in the format `RCSTANDBY1`
//! <dir>/standby/files/       the fetched files of the history, checked and synced
//! <dir>/standby/work/        files that are being fetched
//! <dir>/standby/store-BASE/  the Bitcask that began with this base
//! <dir>/standby/stop         asks the process that has the lock to end
//! ```

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use client::Interrupt;
use history::FileName;
use history::follower::Applied;
use node::promotion::{Promotion, STANDBY_NAME};
use serde::{Deserialize, Serialize};

const STATE_NAME: &str = "state";
const STOP_NAME: &str = "stop";
const STORE_PREFIX: &str = "store-";

/// How often a promotion tries to take the lock from a follower.
const LOCK_EVERY: Duration = Duration::from_millis(20);

/// The name of the state file's format. A file with an unknown name fails to parse.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
enum Format {
    #[default]
    #[serde(rename = "RCSTANDBY1")]
    First,
}

/// The persistent state of a standby folder.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct State {
    format: Format,
    /// Whether the last follower ran with a delay.
    pub is_delayed: bool,
    /// The id of the store whose history is followed. Set when the first restore point is applied.
    pub store: Option<u128>,
    /// How much of that history has been applied to the folder's Bitcask. `None` if there is no
    /// complete Bitcask.
    pub applied: Option<Applied>,
    /// The promotion that has begun, if any. After that, the Bitcask can no longer follow the
    /// history.
    pub promotion: Option<Promotion>,
}

impl State {
    /// Reads the state of a data folder, or returns `None` if it is not a standby folder. No lock
    /// is needed.
    ///
    /// # Errors
    /// The file cannot be read, or is damaged.
    pub fn read(dir: &Path) -> io::Result<Option<Self>> {
        let path = dir.join(STANDBY_NAME).join(STATE_NAME);
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read?,
        };
        serde_json::from_slice(&bytes).map_err(|error| {
            let path = path.display();
            io::Error::other(format!("{path} is damaged, or of a later version: {error}"))
        })
    }

    /// Returns the time of the latest restore point from which the Bitcask may hold records.
    pub fn reached_ms(&self) -> Option<u64> {
        self.applied.map(|it| it.begun.unwrap_or(it.progress.last).time_ms())
    }
}

/// A data folder that this process has locked.
#[derive(Debug)]
pub struct StandbyFolder {
    dir: PathBuf,
    /// The handle of the data folder, which holds the lock.
    locked: File,
}

impl StandbyFolder {
    /// Locks a standby folder, and creates it if `dir` is empty or missing.
    ///
    /// # Errors
    /// The folder is not writable, holds other files, or is locked by another process.
    pub fn create(dir: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        let folder = Self::try_lock(dir)?;
        let folder = folder.ok_or_else(|| io::Error::other("another restore is writing to it"))?;
        if Promotion::read(dir)?.is_some() {
            return Err(io::Error::other(
                "it is promoted already; choose an empty or a new folder",
            ));
        }
        for entry in fs::read_dir(dir)? {
            let name = entry?.file_name();
            if name != STANDBY_NAME && name != "lost+found" {
                let name = name.display();
                return Err(io::Error::other(format!(
                    "it has other files, such as {name}; choose an empty or a new folder"
                )));
            }
        }
        folder.tidy()?;
        folder.sync()?;
        Ok(folder)
    }

    /// Locks a folder. If a follower holds the lock, asks it to stop and waits.
    ///
    /// # Errors
    /// The folder cannot be written, or `interrupt` was raised.
    pub fn take_over(dir: &Path, interrupt: &Interrupt) -> io::Result<Self> {
        loop {
            if let Some(folder) = Self::try_lock(dir)? {
                return Ok(folder);
            }
            if interrupt.is_raised() {
                return Err(io::Error::other("interrupted"));
            }
            match fs::write(dir.join(STANDBY_NAME).join(STOP_NAME), "") {
                // Another promotion has just removed the subfolder.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                written => written?,
            }
            thread::sleep(LOCK_EVERY);
        }
    }

    fn try_lock(dir: &Path) -> io::Result<Option<Self>> {
        let locked = File::open(dir)?;
        match locked.try_lock() {
            Ok(()) => Ok(Some(Self { dir: dir.to_owned(), locked })),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    /// Deletes what an earlier process has left unfinished, and creates the missing subfolders.
    pub(super) fn tidy(&self) -> io::Result<()> {
        remove_if_exists(&self.work())?;
        drop(fs::remove_file(self.standby().join(STOP_NAME)));
        let create = |path| DirBuilder::new().recursive(true).mode(0o700).create(path);
        [self.files(), self.work()].into_iter().try_for_each(create)
    }

    /// Returns the data folder.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn standby(&self) -> PathBuf {
        self.dir.join(STANDBY_NAME)
    }

    pub(super) fn files(&self) -> PathBuf {
        self.standby().join("files")
    }

    pub(super) fn work(&self) -> PathBuf {
        self.standby().join("work")
    }

    /// Returns the folder of the Bitcask that begins with `base`.
    pub(super) fn store(&self, base: FileName) -> PathBuf {
        self.standby().join(format!("{STORE_PREFIX}{base}"))
    }

    /// Returns whether a promotion waits for the lock.
    pub(super) fn is_asked_to_stop(&self) -> bool {
        self.standby().join(STOP_NAME).exists()
    }

    /// Deletes all Bitcasks except the one that began with the base `kept`.
    pub(super) fn remove_other_stores(&self, kept: Option<FileName>) -> io::Result<()> {
        for entry in fs::read_dir(self.standby())? {
            let entry = entry?;
            let is_store = entry.file_name().to_string_lossy().starts_with(STORE_PREFIX);
            if is_store && kept.is_none_or(|base| entry.path() != self.store(base)) {
                fs::remove_dir_all(entry.path())?;
            }
        }
        Ok(())
    }

    /// Replaces the state durably.
    pub(super) fn save(&self, state: &State) -> io::Result<()> {
        replace_json(&self.standby(), STATE_NAME, state)
    }

    /// Syncs the data folder, which makes its directory entries durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.locked.sync_all()
    }

    /// Returns the free bytes of the folder's disk.
    pub(super) fn free_len(&self) -> io::Result<u64> {
        let disk = rustix::fs::fstatvfs(&self.locked)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }
}

/// Durably replaces a file with one line of JSON.
pub(super) fn replace_json(dir: &Path, name: &str, value: &impl Serialize) -> io::Result<()> {
    let line = serde_json::to_string(value)? + "\n";
    journal::replace_file(dir, name, line.as_bytes(), |sync| sync()).map_err(io::Error::other)
}

/// Deletes a folder recursively, if it exists.
pub(super) fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}
