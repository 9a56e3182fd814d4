//! The disk as the engine sees it: one flat folder of files, behind two small traits.
//!
//! [`RealDisk`] uses the operating system. `SimDisk` (feature `sim`) keeps two copies of each file
//! and folder, a *volatile* and a *durable* one, and can crash or fail at any operation. The engine
//! does all its I/O through these traits, so that tests can inject a fault at every operation.
//!
//! What the engine relies on, and nothing more:
//!
//! | operation | visible to this process | survives power loss |
//! |---|---|---|
//! | `write_at` | at once | after the file's `sync` |
//! | `create`, `rename`, `remove`, `link` | at once | after the folder's `sync_folder` |
//! | `set_len` | at once | after the file's `sync` |
//!
//! An operation that fails may have happened in part. After a failed `sync`, nothing is known about
//! any byte written since the last successful one, and retrying proves nothing (Rebello et al.,
//! *Can Applications Recover from fsync Failures?*, ATC 2020).
//!
//! **Owns** the file handles, the lock of the folder, and the reserve file.
//!
//! **May call** the operating system, `rules/`, and `format/` to convert numbers.

pub(crate) mod folder_lock;
mod gradual_removal;
mod read_only;
mod real;
mod reserve_file;
#[cfg(any(test, feature = "sim"))]
mod sim;
mod sync_observer;
mod views;

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

pub use read_only::ReadOnlyDisk;
pub use real::RealDisk;
#[cfg(any(test, feature = "sim"))]
pub use sim::{CrashMode, Fault, FaultKind, Operation, SimDisk, SimWorld, Traced};
pub use sync_observer::{SyncObserver, observe_syncs};
pub(crate) use views::Tolerant;

/// One folder of files, without subfolders.
pub trait Disk: fmt::Debug + Send + Sync {
    /// Returns the folder's path, for messages.
    fn path(&self) -> &Path;

    /// Creates the file `name`, empty, for reading and writing.
    ///
    /// # Errors
    /// `AlreadyExists` if the file exists, or any other I/O error.
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens the file `name` for reading and writing.
    ///
    /// # Errors
    /// `NotFound` if the file does not exist, or any other I/O error.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens the file `name` for reading directly from the medium, bypassing any cache.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    fn open_uncached(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.open(name)
    }

    /// Renames the file `from` to `to`, replacing any file of that name.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes the name `name`. Open handles can still read the file.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Removes the name `name`, and frees the file's space without delaying other files' syncs.
    /// Only handles that have [pinned](DiskFile::pin) the file can still read it. If a power loss
    /// brings the name back, the file may be shorter.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove_gradually(&self, name: &str) -> io::Result<()> {
        self.remove(name)
    }

    /// Returns the names of the files, in no particular order.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Makes creations, renames and removals so far durable.
    ///
    /// # Errors
    /// Any I/O error. The changes may then be durable or not.
    fn sync_folder(&self) -> io::Result<()>;

    /// Takes the exclusive lock of the file `name`, which is created if necessary. Dropping the
    /// returned value releases the lock.
    ///
    /// # Errors
    /// `WouldBlock` if the lock is already held, or any other I/O error.
    fn lock(&self, name: &str) -> io::Result<Box<dyn DiskLock>>;

    /// Creates the folder `path`, and returns it. If it already exists, it must be empty.
    ///
    /// # Errors
    /// `AlreadyExists` if the folder is not empty, or any other I/O error.
    fn create_folder(&self, path: &Path) -> io::Result<Arc<dyn Disk>>;

    /// Hard-links the file `name` under the same name into the folder `to`, which `create_folder`
    /// made.
    ///
    /// # Errors
    /// Any I/O error, including `CrossesDevices`.
    fn link(&self, name: &str, to: &Path) -> io::Result<()>;

    /// Returns how many bytes can still be written to this disk, including the preallocated ones.
    ///
    /// # Errors
    /// Any I/O error.
    fn free_len(&self) -> io::Result<u64>;

    /// Preallocates at least `len` bytes of the disk for this folder. They are released piece by
    /// piece to creations and writes that find no other free space. A disk that other programs
    /// cannot fill need not preallocate anything.
    ///
    /// # Errors
    /// Any I/O error. The preallocated amount is then unchanged.
    fn hold_room(&self, _len: u64) -> io::Result<()> {
        Ok(())
    }

    /// Releases about `len` preallocated bytes, for files in the folder that other code writes.
    /// Returns whether any were released.
    fn give_up_room(&self, _len: u64) -> bool {
        false
    }
}

/// An open file.
pub trait DiskFile: fmt::Debug + Send + Sync {
    /// Writes all of `bytes` at `offset`; the file grows if need be.
    ///
    /// # Errors
    /// Any I/O error. A part may have been written.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Fills `buf` from `offset` on, and returns the number of bytes read. That is less than the
    /// length of `buf` only at the file's end.
    ///
    /// # Errors
    /// Any I/O error.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Makes the file's bytes and length durable (`fdatasync`).
    ///
    /// # Errors
    /// Any I/O error. The module's documentation explains what a failed sync means.
    fn sync(&self) -> io::Result<()>;

    /// Starts writing back `len` bytes from `offset` on, so that a later `sync` need not wait long.
    /// Guarantees nothing.
    fn begin_write_back(&self, _offset: u64, _len: u64) {}

    /// Keeps a sealed file readable after [`Disk::remove_gradually`], until it is closed. Returns
    /// whether that succeeded.
    fn pin(&self) -> bool {
        false
    }

    /// Truncates the file, or extends it with zeros, to `len` bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Returns the file's length in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn file_len(&self) -> io::Result<u64>;
}

/// An exclusive lock on a folder, released when dropped.
pub trait DiskLock: fmt::Debug + Send + Sync {}
