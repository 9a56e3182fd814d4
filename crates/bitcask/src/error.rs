//! The errors of a store, sorted by what the caller can do about them.
//!
//! # Which failures are temporary
//!
//! A full disk, or a process without descriptors or memory, is temporary. The operation is refused, and the next one may succeed. But it
//! can only be refused if certainly nothing was done, and that depends on the operation. This table decides it; [`Context`] and [`shortage`] apply it.
//!
//! | operation | `ENOSPC`, `EDQUOT` | `EMFILE`, `ENFILE`, `ENOMEM`, `EAGAIN` | anything else |
//! |---|---|---|---|
//! | create, open, list, link, start a thread | [`Error::Full`] | [`Error::Exhausted`] | [`Error::Io`] |
//! | write behind the end of a file | the same, once what was written in part is cut off | the same | `Io` |
//! | sync | `Io` | `Io` | `Io` |
//!
//! After an `Io` that may have left something half done, the store takes no more writes ([`Health`](crate::health::Health)). **That is so after every
//! failed sync, even if the disk was full** (R3): the kernel has marked the pages clean by then, so a second sync would report success. Some file systems
//! notice only at the sync that the disk is full. So the store refuses puts earlier, while less than the reserve is free. It checks that after each
//! mebibyte, and at each write once there was too little. ext4, XFS and tmpfs notice a full disk at the write.

use std::fmt;
use std::io;
use std::path::PathBuf;

use crate::slot_id::SlotId;

/// The result of a store's operations.
pub type Result<T> = std::result::Result<T, Error>;

/// What [`Error::Corrupt`] says of a whole manifest whose version is unknown.
pub(crate) const LATER_VERSION: &str = "written by a later version";

/// Why an operation failed.
#[derive(Debug)]
pub enum Error {
    /// Another process has the store open. Nothing was done.
    Busy {
        /// The store's folder.
        folder: PathBuf,
    },
    /// The disk is full up to the reserve that deletes and merges need. Nothing was done; later it may work.
    Full {
        /// The store's folder.
        folder: PathBuf,
        /// Bytes free on its disk when last seen.
        free_len: u64,
    },
    /// The process or the machine has no descriptors or no memory left for this. Nothing was done; later it may work.
    Exhausted {
        /// What was tried.
        op: &'static str,
        /// On which file or folder.
        path: PathBuf,
        /// What the operating system said.
        source: io::Error,
    },
    /// An earlier write or sync failed, so the store takes no writes until it is opened again. Nothing was done.
    Poisoned {
        /// The failure that did it.
        cause: String,
    },
    /// The store was closed. Nothing was done.
    Closed,
    /// Something is longer than allowed. Nothing was done.
    Limit {
        /// What is too long.
        what: &'static str,
        /// How long it is, in bytes.
        len: u64,
        /// How long it may be, in bytes.
        max: u64,
    },
    /// The slot was not created, or was dropped. Nothing was done.
    NoSlot {
        /// The slot asked for.
        slot: SlotId,
    },
    /// Bytes on disk are not what was written. The rest of the store stays readable.
    Corrupt {
        /// The file.
        path: PathBuf,
        /// Where in it, in bytes from its start.
        offset: u64,
        /// What is wrong there.
        what: &'static str,
    },
    /// A file that the store needs is not there, or is not one of this store's.
    Missing {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        what: &'static str,
    },
    /// The disk failed. A write may have happened in part.
    Io {
        /// What was tried.
        op: &'static str,
        /// On which file or folder.
        path: PathBuf,
        /// What the operating system said.
        source: io::Error,
    },
}

impl Error {
    /// Returns whether the folder is not damaged, but needs a later version of this library.
    #[must_use]
    pub fn is_too_new(&self) -> bool {
        matches!(self, Self::Corrupt { what: LATER_VERSION, .. })
    }

    /// Returns whether certainly nothing was done, so that the outcome is *refused*, not *unknown*.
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

    /// Returns whether the same call may succeed later without anybody's help but free space.
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Full { .. })
    }

    /// Returns whether the cause passes by itself: the disk has no room, or the process no descriptors or memory. Nothing
    /// was done, and the same call may succeed later.
    #[must_use]
    pub fn is_passing(&self) -> bool {
        matches!(self, Self::Full { .. } | Self::Exhausted { .. })
    }

    /// Returns what a write, or the cut of one, lacked.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        match self {
            Self::Io { op: "write" | "cut", source, .. } => shortage(source),
            _ => None,
        }
    }

    /// Returns the error of a write whose effects are undone by now: a refusal, if it lacked something.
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

/// Adds what was tried, and on what, to a failure of the disk.
pub(crate) trait Context<T> {
    /// Makes an [`Error`] of the failure: a refusal where the module's table says that it passes.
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

/// Operations that have done nothing when they fail for want of something.
const NOTHING_DONE: [&str; 5] = ["create", "open", "list", "link", START_THREAD];
/// Starting one of the store's threads.
pub(crate) const START_THREAD: &str = "start a thread for";

/// What the operating system had too little of, for the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shortage {
    /// Room on the disk, or in the user's quota.
    Space,
    /// Descriptors, memory or threads.
    Resources,
}

impl Shortage {
    /// Returns the refusal of an operation that has done nothing, or was undone.
    pub(crate) fn refuse(self, op: &'static str, path: PathBuf, source: io::Error) -> Error {
        match self {
            Self::Space => Error::Full { folder: path, free_len: 0 },
            Self::Resources => Error::Exhausted { op, path, source },
        }
    }
}

/// Returns what the operating system lacked, if that is why it refused.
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
    fn what_the_system_lacks_passes_but_not_at_a_sync_and_other_failures_do_not() {
        let lacks_room = [Errno::NOSPC, Errno::DQUOT];
        let lacks_means = [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::AGAIN];
        for errno in [&lacks_room[..], &lacks_means, &[Errno::IO, Errno::ROFS]].concat() {
            for op in ["create", "open", "list", "link", START_THREAD, "write", "sync", "rename"] {
                let failed: io::Result<()> = Err(errno.into());
                let error = failed.context(op, PathBuf::new).unwrap_err();
                let is_harmless = !["write", "sync", "rename"].contains(&op);
                assert_eq!(error.is_full(), is_harmless && lacks_room.contains(&errno), "{op}");
                let lacks_any = lacks_room.contains(&errno) || lacks_means.contains(&errno);
                assert_eq!(error.is_passing(), is_harmless && lacks_any, "{op}: {errno}");
                assert_eq!(error.is_refusal(), error.is_passing());
            }
        }
    }
}
