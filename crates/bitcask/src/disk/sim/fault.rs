//! Fault injection for the simulated disk. Operations are numbered, and a fault is planned for an
//! operation's number.
//!
//! | planned | operation N | operations after N |
//! |---|---|---|
//! | `Fault::once` | fails | work |
//! | `Fault::lasting` | fails | fail too if they change the disk; reads go on |
//! | `SimWorld::crash_at` | fails, with or without effect | fail without effect, until `SimWorld::crash` |
//!
//! | error | affects | effect of the failed operation |
//! |---|---|---|
//! | `EIO` | every operation | full, partial or none, depending on the seed |
//! | `ENOSPC`, `EDQUOT` | operations that need space | none, except for a write, which may stop half-way, and a sync |
//! | `EMFILE`, `ENFILE` | operations that need a descriptor | none |
//! | `ENOMEM`, `EAGAIN` | operations that need a descriptor, writes and syncs | as for `ENOSPC` |

use std::io;

/// The kind of a disk operation, which decides the faults that can affect it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// [`Disk::create`](crate::Disk::create).
    Create,
    /// [`Disk::open`](crate::Disk::open).
    Open,
    /// [`Disk::rename`](crate::Disk::rename).
    Rename,
    /// [`Disk::remove`](crate::Disk::remove).
    Remove,
    /// [`Disk::list`](crate::Disk::list).
    List,
    /// [`Disk::sync_folder`](crate::Disk::sync_folder).
    SyncFolder,
    /// [`Disk::lock`](crate::Disk::lock).
    Lock,
    /// [`Disk::create_folder`](crate::Disk::create_folder).
    CreateFolder,
    /// [`Disk::link`](crate::Disk::link).
    Link,
    /// [`Disk::free_len`](crate::Disk::free_len).
    FreeLen,
    /// [`DiskFile::write_at`](crate::DiskFile::write_at).
    Write,
    /// [`DiskFile::read_at`](crate::DiskFile::read_at).
    Read,
    /// [`DiskFile::sync`](crate::DiskFile::sync).
    Sync,
    /// [`DiskFile::set_len`](crate::DiskFile::set_len).
    SetLen,
    /// [`DiskFile::file_len`](crate::DiskFile::file_len).
    FileLen,
}

impl Operation {
    /// Returns whether the operation changes the disk, so that a lasting fault makes it fail.
    fn is_change(self) -> bool {
        let is_lookup = matches!(self, Self::Open | Self::List | Self::Lock | Self::FreeLen);
        !is_lookup && !matches!(self, Self::Read | Self::FileLen)
    }

    /// Returns whether a full disk may refuse the operation.
    fn takes_space(self) -> bool {
        self.is_change() && !matches!(self, Self::Rename | Self::Remove | Self::SyncFolder)
    }

    /// Returns whether the operation opens a file or a folder.
    fn takes_descriptor(self) -> bool {
        matches!(self, Self::Create | Self::Open | Self::List | Self::CreateFolder | Self::Lock)
    }
}

/// The error an operation fails with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// The device does not answer: the operation may have happened, in whole or in part.
    Eio,
    /// There is no space left.
    Enospc,
    /// The user's disk quota is used up.
    Edquot,
    /// The process has no descriptor left.
    Emfile,
    /// The machine has no descriptor left.
    Enfile,
    /// There is no memory left.
    Enomem,
    /// A resource is temporarily unavailable.
    Eagain,
}

impl FaultKind {
    /// The transient errors.
    pub const PASSING: [Self; 6] =
        [Self::Enospc, Self::Edquot, Self::Emfile, Self::Enfile, Self::Enomem, Self::Eagain];

    /// Returns the operating system's error for this kind.
    pub(super) fn error(self) -> io::Error {
        use rustix::io::Errno;
        let errno = match self {
            Self::Eio => Errno::IO,
            Self::Enospc => Errno::NOSPC,
            Self::Edquot => Errno::DQUOT,
            Self::Emfile => Errno::MFILE,
            Self::Enfile => Errno::NFILE,
            Self::Enomem => Errno::NOMEM,
            Self::Eagain => Errno::AGAIN,
        };
        errno.into()
    }

    fn can_be_error_of(self, operation: Operation) -> bool {
        match self {
            Self::Eio => true,
            Self::Enospc | Self::Edquot => operation.takes_space(),
            Self::Emfile | Self::Enfile => operation.takes_descriptor(),
            Self::Enomem | Self::Eagain => {
                let moves_bytes = matches!(operation, Operation::Write | Operation::Sync);
                moves_bytes || operation.takes_descriptor()
            }
        }
    }
}

/// A planned failure of one operation, or of that operation and all later changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    first: u64,
    is_lasting: bool,
    kind: FaultKind,
}

impl Fault {
    /// Returns a fault that fails the operation numbered `at` (see
    /// [`SimWorld::op_count`](super::SimWorld::op_count)).
    #[must_use]
    pub fn once(at: u64, kind: FaultKind) -> Self {
        Self { first: at, is_lasting: false, kind }
    }

    /// Returns a fault that fails the operation numbered `first`, and every later change of the
    /// disk.
    #[must_use]
    pub fn lasting(first: u64, kind: FaultKind) -> Self {
        Self { first, is_lasting: true, kind }
    }

    /// Returns the error, if any, with which the operation numbered `number` fails.
    pub(super) fn error_for(&self, number: u64, operation: Operation) -> Option<FaultKind> {
        let is_due = number == self.first
            || (self.is_lasting && number > self.first && operation.is_change());
        (is_due && self.kind.can_be_error_of(operation)).then_some(self.kind)
    }
}
