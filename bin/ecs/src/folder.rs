//! The data folder of an ECS node: locks it, reads it, and detects whether it is a copy.
//!
//! ```text
//! <dir>/ecs.lock   locked by the process that uses the folder; the system unlocks it however that process ends
//! <dir>/snapshot   checked lines: the format RCECS2, the node, and the committed state; see `consensus::Stored`
//! <dir>/log        checked lines: one write each, appended and synced
//! <dir>/identity   its own inode number and time of creation, which a copy of it does not have (R37)
//! <dir>/spawned/   processes started by `--spawn-command`: see `spawn`
//! ```
//!
//! The folder holds a node as soon as its first `snapshot` exists. `snapshot` and `log` together
//! form a [`journal`]. An incomplete last line of the log (a torn tail) is ignored. Any other
//! damage is an error, because a decision that has been sent must never be lost: the next decision
//! would reuse its number.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read as _};
use std::num::NonZeroU64;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use cluster::Map;
use consensus::{NodeId, State, Stored};
use process::folder_identity::{self, Origin};

use crate::error::Error;

/// The journal's settings. A snapshot of 4,096 slots takes about 1 MiB.
pub(crate) const JOURNAL: journal::Options =
    journal::Options { snapshot: "snapshot", log_len_max: 8 << 20, sync: |sync| sync() };

/// A folder that this process has locked.
#[derive(Debug)]
pub(crate) struct Folder {
    dir: PathBuf,
    /// The lock file. The lock is held for as long as the file is open.
    _lock: File,
}

impl Folder {
    /// Locks the folder. If it does not exist, it is created with permissions for its owner only.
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

    /// Returns the path of the file `name` in the folder.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Reads the stored state, ignoring a torn tail. Also returns the length in bytes of the log's
    /// complete lines.
    ///
    /// # Errors
    /// [`Error::Damaged`] or [`Error::Io`].
    pub(crate) fn read(&self) -> Result<(Stored, u64), Error> {
        let snapshot = journal::read_snapshot(&self.path(JOURNAL.snapshot))?;
        let log = journal::read_log(&self.path(journal::LOG), false)?;
        let stored = Stored::read(&snapshot, &log.texts).map_err(|damage| {
            let name = if damage.is_in_log { journal::LOG } else { JOURNAL.snapshot };
            damaged(self.path(name), damage.line, &damage)
        })?;
        Ok((stored, log.len))
    }

    /// Initializes the folder for a new node. For the first node of a Raft group, `first` holds the
    /// cluster id, generation and map. `first` is `None` for a node that will join a group.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn found(&self, first: Option<(u128, u64, Map)>) -> Result<(), Error> {
        let id = draw_id()?;
        // The address is a placeholder. As leader, the node writes its real address to the log.
        let state =
            |(cluster, generation, map)| State::first(cluster, generation, map, id, "-".into());
        self.write_identity()?;
        self.write_snapshot(&Stored::new(id, first.map(state)).snapshot())
    }

    /// Ensures that a copy of a folder never votes in place of the original (R37). A copy of a
    /// single-node ECS just gets a new id. With `is_moved`, the operator states that this is the
    /// only copy.
    ///
    /// # Errors
    /// [`Error::Copied`] or [`Error::Io`].
    pub(crate) fn claim(&self, stored: &mut Stored, is_moved: bool) -> Result<(), Error> {
        let path = self.path(folder_identity::FILE_NAME);
        match folder_identity::check(&self.dir).map_err(failed(&path, "read"))? {
            Origin::Original => return Ok(()),
            Origin::Undated => {}
            _ if stored.is_single() => {
                stored.renumber(draw_id()?);
                self.write_snapshot(&stored.snapshot())?;
            }
            _ if is_moved => {}
            _ => return Err(Error::Copied { dir: self.dir.clone() }),
        }
        self.write_identity()
    }

    fn write_identity(&self) -> Result<(), Error> {
        let path = self.path(folder_identity::FILE_NAME);
        folder_identity::mark(&self.dir).map_err(failed(&path, "write"))
    }

    /// Replaces the snapshot durably.
    ///
    /// # Errors
    /// [`Error::Io`]. The old snapshot then remains valid.
    pub(crate) fn write_snapshot(&self, snapshot: &str) -> Result<(), Error> {
        Ok(journal::write_snapshot(&self.dir, snapshot, JOURNAL)?)
    }

    /// Opens the journal for appending, after truncating its log to `len` bytes.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub(crate) fn open_log(&self, len: u64) -> Result<journal::Journal, Error> {
        Ok(journal::Journal::open(&self.dir, len, JOURNAL)?)
    }
}

/// Returns `LEN` random bytes from the operating system.
pub(crate) fn draw<const LEN: usize>() -> Result<[u8; LEN], Error> {
    let mut bytes = [0; LEN];
    let drawn = File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut bytes));
    drawn.map(|()| bytes).map_err(|cause| Error::System { what: "draw a random number", cause })
}

fn draw_id() -> Result<NodeId, Error> {
    Ok(NodeId(NonZeroU64::new(u64::from_ne_bytes(draw()?)).unwrap_or(NonZeroU64::MIN)))
}

pub(crate) fn damaged(path: PathBuf, line: usize, what: &dyn ToString) -> Error {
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
