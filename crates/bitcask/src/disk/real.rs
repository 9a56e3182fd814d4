//! The operating system's disk: positional reads and writes, `fdatasync`, an advisory lock on an open file.
//!
//! The lock is the kernel's `flock`. It is released however the process ends, so there is never a
//! stale lock file to remove by hand.
//!
//! The folder itself stays open, so that it can be synced even when the process is out of
//! descriptors.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::{DirBuilderExt as _, FileExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::Advice;

use super::reserve_file::ReserveFile;
use super::sync_observer::observed;
use super::views::Uncached;
use super::{Disk, DiskFile, DiskLock, gradual_removal};

/// The most space that creating or renaming a folder entry takes: one block of the largest usual
/// size.
const NAME_LEN: u64 = 64 << 10;

/// A folder in the operating system's file system.
#[derive(Debug)]
pub struct RealDisk {
    folder: PathBuf,
    open_folder: File,
    reserve: Arc<ReserveFile>,
}

impl RealDisk {
    /// Opens the folder `path`, creating it and its parents if need be. Only its owner can read a new folder.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open(path: &Path) -> io::Result<Self> {
        if !path.is_dir() {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::DirBuilder::new().recursive(true).mode(0o700).create(path)?;
            sync_parent(path)?;
        }
        let open_folder = File::open(path)?;
        Ok(Self { folder: path.to_owned(), open_folder, reserve: Arc::new(ReserveFile::of(path)) })
    }

    pub(super) fn open_to_read(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(File::open(self.at(name))?))
    }

    fn file(&self, file: File) -> Arc<dyn DiskFile> {
        Arc::new(RealFile { file, reserve: Arc::clone(&self.reserve) })
    }

    fn at(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }
}

/// Makes the entry of `path` in its parent folder durable.
fn sync_parent(path: &Path) -> io::Result<()> {
    match path.canonicalize()?.parent() {
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

impl Disk for RealDisk {
    fn path(&self) -> &Path {
        &self.folder
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(true);
        let file = self.reserve.retry_when_full(NAME_LEN, || options.open(self.at(name)))?;
        Ok(self.file(file))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.at(name);
        let file = match OpenOptions::new().read(true).write(true).open(&path) {
            // Fall back to read-only, so that a store on a read-only medium can still be read and
            // verified.
            Err(error) if is_write_denied(&error) => File::open(&path)?,
            opened => opened?,
        };
        Ok(self.file(file))
    }

    fn open_uncached(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        match Uncached::open(&self.at(name))? {
            Some(file) => Ok(Arc::new(file)),
            None => self.open_to_read(name),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.reserve.retry_when_full(NAME_LEN, || fs::rename(self.at(from), self.at(to)))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.at(name))
    }

    fn remove_gradually(&self, name: &str) -> io::Result<()> {
        gradual_removal::remove(&self.at(name))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let entry = entry?;
            // Skip subfolders and names that are not UTF-8: the engine creates neither.
            if let (true, Ok(name)) =
                (entry.file_type()?.is_file(), entry.file_name().into_string())
            {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn sync_folder(&self) -> io::Result<()> {
        observed(&|| self.open_folder.sync_all())
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn DiskLock>> {
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(false).open(self.at(name))?;
        match file.try_lock() {
            Ok(()) => Ok(Box::new(RealLock(file))),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn create_folder(&self, path: &Path) -> io::Result<Arc<dyn Disk>> {
        let disk = Self::open(path)?;
        if fs::read_dir(path)?.next().is_some() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        Ok(Arc::new(disk))
    }

    fn link(&self, name: &str, to: &Path) -> io::Result<()> {
        fs::hard_link(self.at(name), to.join(name))
    }

    fn free_len(&self) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(&self.folder)?;
        let free_len = stat.f_bavail.saturating_mul(stat.f_frsize);
        Ok(free_len.saturating_add(self.reserve.len()))
    }

    fn hold_room(&self, len: u64) -> io::Result<()> {
        self.reserve.grow(len)
    }

    fn give_up_room(&self, len: u64) -> bool {
        self.reserve.give_up(len)
    }
}

fn is_write_denied(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
}

#[derive(Debug)]
struct RealFile {
    file: File,
    reserve: Arc<ReserveFile>,
}

impl DiskFile for RealFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        // A retry rewrites any partly written bytes at the same offset.
        self.reserve.retry_when_full(bytes.len() as u64, || self.file.write_all_at(bytes, offset))
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut filled = 0;
        while let Some(rest) = buf.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.file.read_at(rest, offset + filled as u64) {
                Ok(0) => break,
                Ok(read_len) => filled += read_len,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn sync(&self) -> io::Result<()> {
        observed(&|| self.file.sync_data())
    }

    fn begin_write_back(&self, offset: u64, len: u64) {
        // On `DontNeed`, Linux starts writing the range's dirty pages without waiting. The pages
        // stay cached, because Linux evicts only clean pages.
        rustix::fs::fadvise(&self.file, offset, NonZeroU64::new(len), Advice::DontNeed).ok();
    }

    fn pin(&self) -> bool {
        gradual_removal::pin(&self.file)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn file_len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }
}

/// Holds the lock by holding the file open.
#[derive(Debug)]
struct RealLock(File);

impl Drop for RealLock {
    fn drop(&mut self) {
        // Unlock explicitly. Closing is not enough, because a child process that another thread is
        // spawning briefly shares the descriptor. If unlocking fails, the lock ends when the last
        // descriptor is closed.
        self.0.unlock().unwrap_or_default();
    }
}

impl DiskLock for RealLock {}
