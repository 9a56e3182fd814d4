//! A folder that is only read, such as a backup on read-only media.
//!
//! Opening a store writes a little: a new manifest, a new data file, missing hint files. This disk
//! keeps those files in memory. An existing file is copied into memory when it is changed.

use std::collections::BTreeMap;
use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Disk, DiskFile, DiskLock, RealDisk};

/// A real folder that is never modified. Changes are kept in memory.
#[derive(Debug)]
pub struct ReadOnlyDisk {
    folder: RealDisk,
    /// The files by name. `None` stands for a file in the real folder that has not been opened yet.
    files: Mutex<BTreeMap<String, Option<Arc<ShadowFile>>>>,
}

#[derive(Debug)]
struct ShadowFile(Mutex<Content>);

#[derive(Debug)]
enum Content {
    Stored(Arc<dyn DiskFile>),
    Memory(Vec<u8>),
}

/// Holds a shared lock on the folder's lock file, if there is such a file.
#[derive(Debug)]
struct SharedLock(#[expect(dead_code, reason = "closing the file ends the lock")] Option<File>);

impl DiskLock for SharedLock {}

impl ReadOnlyDisk {
    /// Opens the folder `path`, which must exist.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open(path: &Path) -> io::Result<Self> {
        let disk = Self::without_files(path)?;
        for name in disk.folder.list()? {
            disk.add(name, None);
        }
        Ok(disk)
    }

    /// Opens the folder `path` with all its files hidden.
    pub(crate) fn without_files(path: &Path) -> io::Result<Self> {
        path.read_dir()?;
        Ok(Self { folder: RealDisk::open(path)?, files: Mutex::default() })
    }

    /// Makes the file `name` visible. It is backed by `open` if given, and otherwise by the
    /// folder's file of that name.
    pub(crate) fn add(&self, name: String, open: Option<Arc<dyn DiskFile>>) {
        let file = open.map(|file| Arc::new(ShadowFile(Mutex::new(Content::Stored(file)))));
        lock(&self.files).insert(name, file);
    }

    fn find(&self, name: &str) -> io::Result<Arc<ShadowFile>> {
        let mut files = lock(&self.files);
        let known = files.get_mut(name).ok_or(io::ErrorKind::NotFound)?;
        if let Some(file) = known {
            return Ok(Arc::clone(file));
        }
        let content = Content::Stored(self.folder.open_to_read(name)?);
        Ok(Arc::clone(known.insert(Arc::new(ShadowFile(Mutex::new(content))))))
    }
}

impl Disk for ReadOnlyDisk {
    fn path(&self) -> &Path {
        self.folder.path()
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let mut files = lock(&self.files);
        if files.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let file = Arc::new(ShadowFile(Mutex::new(Content::Memory(Vec::new()))));
        files.insert(name.to_owned(), Some(Arc::clone(&file)));
        Ok(file)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.find(name)?)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let file = self.find(from)?;
        self.remove(from)?;
        lock(&self.files).insert(to.to_owned(), Some(file));
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        lock(&self.files).remove(name).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(lock(&self.files).keys().cloned().collect())
    }

    fn sync_folder(&self) -> io::Result<()> {
        Ok(())
    }

    /// Takes a shared lock, which keeps a server from opening the folder and needs no write
    /// permission.
    fn lock(&self, name: &str) -> io::Result<Box<dyn DiskLock>> {
        if !lock(&self.files).contains_key(name) {
            return Ok(Box::new(SharedLock(None)));
        }
        let file = match File::open(self.path().join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            opened => Some(opened?),
        };
        match file.as_ref().map_or(Ok(()), File::try_lock_shared) {
            Ok(()) => Ok(Box::new(SharedLock(file))),
            Err(TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn create_folder(&self, _: &Path) -> io::Result<Arc<dyn Disk>> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn link(&self, _: &str, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    /// Nothing is written to the disk, so its free space is no limit.
    fn free_len(&self) -> io::Result<u64> {
        Ok(u64::MAX / 2)
    }
}

impl ShadowFile {
    fn change(&self, change: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let mut content = lock(&self.0);
        if let Content::Stored(file) = &*content {
            let mut bytes = vec![0; index(file.file_len()?)?];
            file.read_at(&mut bytes, 0)?;
            *content = Content::Memory(bytes);
        }
        if let Content::Memory(bytes) = &mut *content {
            change(bytes);
        }
        Ok(())
    }
}

impl DiskFile for ShadowFile {
    fn write_at(&self, new: &[u8], offset: u64) -> io::Result<()> {
        let range = index(offset)?..index(offset)? + new.len();
        self.change(|bytes| {
            bytes.resize(bytes.len().max(range.end), 0);
            bytes.splice(range, new.iter().copied());
        })
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        match &*lock(&self.0) {
            Content::Stored(file) => file.read_at(buf, offset),
            Content::Memory(bytes) => {
                io::Read::read(&mut bytes.get(index(offset)?..).unwrap_or_default(), buf)
            }
        }
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let len = index(len)?;
        self.change(|bytes| bytes.resize(len, 0))
    }

    fn file_len(&self) -> io::Result<u64> {
        match &*lock(&self.0) {
            Content::Stored(file) => file.file_len(),
            Content::Memory(bytes) => Ok(bytes.len() as u64),
        }
    }
}

fn index(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
