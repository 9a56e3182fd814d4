//! The reserve file: disk space that a store preallocates, for use when other programs have filled
//! the rest of the disk.
//!
//! Deletes and merges reclaim space, but they first need a little space: for a few records, and for
//! edits of the manifest. A limit on what *this* store writes does not help when another program
//! fills the disk. So the file [`NAME`] holds a few mebibytes of allocated blocks. An operation
//! that finds the disk full truncates a piece of the file and retries. Once there is free space,
//! the file grows back.
//!
//! A released piece is briefly available to every program, and a program that writes constantly may
//! take it first. The next piece is then released. When no piece is left, the operation is refused
//! like any other on a full disk.
//!
//! On file systems that cannot preallocate (`fallocate`), nothing is reserved.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::error::{Shortage, shortage};

/// The file's name. Older versions ignore this file.
const NAME: &str = "RESERVE";
/// The smallest piece that is released, in bytes: enough for a few thousand deletes.
const PIECE_LEN_MIN: u64 = 256 << 10;

/// A folder's reserve file, and its current length.
#[derive(Debug)]
pub(super) struct ReserveFile {
    path: PathBuf,
    len: Mutex<u64>,
}

impl ReserveFile {
    /// Returns the reserve file of `folder`, with the length that an earlier process left.
    pub(super) fn of(folder: &Path) -> Self {
        let path = folder.join(NAME);
        let len = fs::metadata(&path).map_or(0, |file| file.len());
        Self { path, len: Mutex::new(len) }
    }

    fn lock(&self) -> MutexGuard<'_, u64> {
        self.len.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how many bytes are held.
    pub(super) fn len(&self) -> u64 {
        *self.lock()
    }

    /// Grows the file to `len` bytes, if it is shorter.
    pub(super) fn grow(&self, len: u64) -> io::Result<()> {
        let mut held = self.lock();
        if *held >= len {
            return Ok(());
        }
        let file = File::options().write(true).create(true).truncate(false).open(&self.path)?;
        let grown = allocate(&file, len);
        if grown.is_err() {
            // A partial allocation cannot be relied on, so undo it.
            file.set_len(*held)?;
        }
        *held = file.metadata()?.len();
        grown
    }

    /// Runs `act`, which writes about `len` bytes. While it fails on a full disk, releases a piece
    /// of the reserve and retries, until the reserve is used up.
    pub(super) fn retry_when_full<T>(
        &self,
        len: u64,
        mut act: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            match act() {
                Err(error) if shortage(&error) == Some(Shortage::Space) && self.give_up(len) => {}
                done => return done,
            }
        }
    }

    /// Releases at least `len` bytes, or all that is left. Returns whether any were released.
    pub(super) fn give_up(&self, len: u64) -> bool {
        let mut held = self.lock();
        let left_len = held.saturating_sub(len.max(PIECE_LEN_MIN));
        if *held == 0 {
            return false;
        }
        let cut =
            File::options().write(true).open(&self.path).and_then(|file| file.set_len(left_len));
        if cut.is_ok() {
            *held = left_len;
        }
        cut.is_ok()
    }
}

#[cfg(target_os = "linux")]
fn allocate(file: &File, len: u64) -> io::Result<()> {
    Ok(rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), 0, len)?)
}

#[cfg(not(target_os = "linux"))]
fn allocate(_: &File, _: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn the_reserve_survives_a_restart_and_is_released_piece_by_piece_on_a_full_disk() {
        let folder = tempfile::tempdir().unwrap();
        let held = ReserveFile::of(folder.path());
        assert_eq!(held.len(), 0);
        held.grow(4 * PIECE_LEN_MIN).unwrap();
        held.grow(PIECE_LEN_MIN).unwrap();
        let held = ReserveFile::of(folder.path());
        assert_eq!(held.len(), 4 * PIECE_LEN_MIN);
        let mut tried_count = 0;
        let mut full_until = |count| {
            tried_count += 1;
            if tried_count < count { Err(Errno::NOSPC.into()) } else { Ok(tried_count) }
        };
        assert_eq!(held.retry_when_full(1, || full_until(3)).unwrap(), 3);
        assert_eq!(held.len(), 2 * PIECE_LEN_MIN, "a piece for each time it found no room");
        assert!(held.retry_when_full(1, || full_until(100)).is_err());
        assert_eq!((tried_count, held.len()), (6, 0), "nothing is left to give up");
    }

    #[test]
    fn failures_other_than_a_full_disk_are_not_retried() {
        let folder = tempfile::tempdir().unwrap();
        let held = ReserveFile::of(folder.path());
        held.grow(PIECE_LEN_MIN).unwrap();
        let mut tried_count = 0;
        let failed: io::Result<()> = held.retry_when_full(1, || {
            tried_count += 1;
            Err(Errno::IO.into())
        });
        assert!(failed.is_err());
        assert_eq!((tried_count, held.len()), (1, PIECE_LEN_MIN));
    }
}
