//! The errors of a store, sorted by what the caller can do about them.
//!
//! # Which failures are temporary
//!
//! A full disk is temporary, and so is a lack of descriptors or memory. The operation is then
//! *refused*, and the next one may succeed. But an operation counts as refused only if it certainly
//! had no effect, which depends on the operation. [`Context`] and [`shortage`] apply this table:
//!
//! | operation | `ENOSPC`, `EDQUOT` | `EMFILE`, `ENFILE`, `ENOMEM`, `EAGAIN` | anything else |
//! |---|---|---|---|
//! | create, open, list, link, start a thread | [`Error::Full`] | [`Error::Exhausted`] | [`Error::Io`] |
//! | write past the end of a file | `Full`, once the partial write is truncated | `Exhausted`, likewise | `Io` |
//! | sync | `Io` | `Io` | `Io` |
//!
//! After an `Io` that may have left something half done, the store accepts no more writes
//! ([`Health`](crate::health::Health)). **This includes every failed sync, even on a full disk**
//! (R3): the kernel has marked the pages clean by then, so a second sync would report success. Some
//! file systems notice a full disk only at the sync. So the store starts refusing puts earlier,
//! when less than the reserve is free. It checks the free space after each mebibyte, and at each
//! write while the space is too low. ext4, XFS and tmpfs notice a full disk at the write.

use std::fmt;
use std::io;
use std::path::PathBuf;

use crate::slot_id::SlotId;

/// The result of a store's operations.
pub type Result<T> = std::result::Result<T, Error>;

/// The `what` of an [`Error::Corrupt`] for an intact manifest of an unknown version.
pub(crate) const LATER_VERSION: &str = "written by a later version";

/// Why an operation failed.
#[derive(Debug)]
pub enum Error {
    /// Another process has the store open. Nothing was done.
    Busy {
        /// The store's folder.
        folder: PathBuf,
    },
    /// The disk is full, except for the reserve that deletes and merges need. Nothing was done, and
    /// a retry may succeed later.
    Full {
        /// The store's folder.
        folder: PathBuf,
        /// The free bytes on the disk at the last check.
        free_len: u64,
    },
    /// The process or the machine is out of descriptors or memory. Nothing was done, and a retry
    /// may succeed later.
    Exhausted {
        /// The operation that failed.
        op: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// An earlier write or sync failed, so the store accepts no writes until it is reopened.
    /// Nothing was done.
    Poisoned {
        /// The earlier failure.
        cause: String,
    },
    /// The store was closed. Nothing was done.
    Closed,
    /// Something is longer than allowed. Nothing was done.
    Limit {
        /// What is too long.
        what: &'static str,
        /// The actual length, in bytes.
        len: u64,
        /// The maximum length, in bytes.
        max: u64,
    },
    /// The slot was not created, or was dropped. Nothing was done.
    NoSlot {
        /// The slot asked for.
        slot: SlotId,
    },
    /// Bytes on disk are corrupted. The rest of the store stays readable.
    Corrupt {
        /// The file.
        path: PathBuf,
        /// The offset of the damage in the file.
        offset: u64,
        /// What is wrong there.
        what: &'static str,
    },
    /// A file that the store needs is missing, or belongs to another store.
    Missing {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        what: &'static str,
    },
    /// The disk failed. A write may have happened in part.
    Io {
        /// The operation that failed.
        op: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
}

impl Error {
    /// Returns whether the folder is intact, but needs a later version of this library.
    #[must_use]
    pub fn is_too_new(&self) -> bool {
        matches!(self, Self::Corrupt { what: LATER_VERSION, .. })
    }

    /// Returns whether the operation certainly had no effect, so that its outcome is *refused*, not
    /// *unknown*.
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        match self {
            Self::Busy { .. }
            | Self::Full { .. }
            | Self::Exhausted { .. }
            | Self::Poisoned { .. }
            | Self::Closed
            | Self::Limit { .. }
            | Self::NoSlot { .. }
            | Self::Missing { .. } => true,
            Self::Corrupt { .. } | Self::Io { .. } => false,
        }
    }

    /// Returns whether the disk is full. The same call may succeed once there is free space.
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Full { .. })
    }

    /// Returns whether the error is transient: the disk is full, or the process is out of
    /// descriptors or memory. Nothing was done, and the same call may succeed later.
    #[must_use]
    pub fn is_passing(&self) -> bool {
        matches!(self, Self::Full { .. } | Self::Exhausted { .. })
    }

    /// Returns the shortage that made a write or a truncation fail, if that was the cause.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        match self {
            Self::Io { op: "write" | "cut", source, .. } => shortage(source),
            _ => None,
        }
    }

    /// Converts the error of a write that has been undone into a refusal, if a shortage caused it.
    pub(crate) fn into_refusal(self) -> Self {
        match (self.shortage(), self) {
            (Some(shortage), Self::Io { op, path, source }) => shortage.refuse(op, path, source),
            (_, error) => error,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Busy { folder } => {
                write!(f, "{} is in use by another process", folder.display())
            }
            Self::Full { folder, free_len } => {
                write!(f, "disk full: {free_len} bytes free at {}", folder.display())
            }
            Self::Poisoned { cause } => {
                write!(f, "no writes until restart, after a disk failure: {cause}")
            }
            Self::Closed => f.write_str("the store is closed"),
            Self::Limit { what, len, max } => {
                write!(f, "{what} too long: {len} bytes, at most {max}")
            }
            Self::NoSlot { slot } => write!(f, "slot {} is not here", slot.index()),
            Self::Corrupt { path, what: LATER_VERSION, .. } => {
                write!(f, "{} was {LATER_VERSION}", path.display())
            }
            Self::Corrupt { path, offset, what } => {
                write!(f, "{} is damaged at byte {offset}: {what}", path.display())
            }
            Self::Missing { path, what } => write!(f, "{}: {what}", path.display()),
            Self::Io { op, path, source } | Self::Exhausted { op, path, source } => {
                write!(f, "cannot {op} {}: {source}", path.display())
            }
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Io { source, .. } | Self::Exhausted { source, .. } => Some(source),
            _ => None,
        }
    }
}

/// Adds the operation and its path to an I/O error.
pub(crate) trait Context<T> {
    /// Converts the failure to an [`Error`]: a refusal if the module's table lists it as temporary.
    fn context(self, op: &'static str, path: impl FnOnce() -> PathBuf) -> Result<T>;
}

impl<T> Context<T> for io::Result<T> {
    fn context(self, op: &'static str, path: impl FnOnce() -> PathBuf) -> Result<T> {
        self.map_err(|source| match shortage(&source) {
            Some(shortage) if NOTHING_DONE.contains(&op) => shortage.refuse(op, path(), source),
            _ => Error::Io { op, path: path(), source },
        })
    }
}

/// The operations that have no effect when they fail from a shortage.
const NOTHING_DONE: [&str; 5] = ["create", "open", "list", "link", START_THREAD];
/// The name of the operation that starts one of the store's threads.
pub(crate) const START_THREAD: &str = "start a thread for";

/// A resource that the operating system temporarily lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// Space on the disk, or in the user's quota.
    Space,
    /// Descriptors, memory or threads.
    Resources,
}

impl Shortage {
    /// Returns the refusal for an operation that had no effect, or was undone.
    pub(crate) fn refuse(self, op: &'static str, path: PathBuf, source: io::Error) -> Error {
        match self {
            Self::Space => Error::Full { folder: path, free_len: 0 },
            Self::Resources => Error::Exhausted { op, path, source },
        }
    }
}

/// Returns the shortage that `error` reports, if it reports one.
pub(crate) fn shortage(error: &io::Error) -> Option<Shortage> {
    use rustix::io::Errno as E;
    match E::from_io_error(error)? {
        E::NOSPC | E::DQUOT => Some(Shortage::Space),
        E::MFILE | E::NFILE | E::NOMEM | E::AGAIN => Some(Shortage::Resources),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn only_a_shortage_in_an_operation_without_effect_is_a_transient_error() {
        let lacks_room = [Errno::NOSPC, Errno::DQUOT];
        let lacks_resources = [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::AGAIN];
        for errno in [&lacks_room[..], &lacks_resources, &[Errno::IO, Errno::ROFS]].concat() {
            for op in ["create", "open", "list", "link", START_THREAD, "write", "sync", "rename"] {
                let failed: io::Result<()> = Err(errno.into());
                let error = failed.context(op, PathBuf::new).unwrap_err();
                let is_harmless = !["write", "sync", "rename"].contains(&op);
                assert_eq!(error.is_full(), is_harmless && lacks_room.contains(&errno), "{op}");
                let lacks_any = lacks_room.contains(&errno) || lacks_resources.contains(&errno);
                assert_eq!(error.is_passing(), is_harmless && lacks_any, "{op}: {errno}");
                assert_eq!(error.is_refusal(), error.is_passing());
            }
        }
    }
}
