//! The lock that keeps a second process out of a store's folder.

use std::io::ErrorKind;

use crate::disk::{Disk, DiskLock};
use crate::error::{Context, Error, Result};
use crate::rules::opening;

/// The name of the file that is locked while a store is open.
const LOCK_NAME: &str = "LOCK";

pub(crate) fn lock(disk: &dyn Disk) -> Result<Box<dyn DiskLock>> {
    match opening::lock(disk, LOCK_NAME) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(Error::Busy { folder: disk.path().to_owned() })
        }
        locked => locked.context("lock", || disk.path().join(LOCK_NAME)),
    }
}

/// Locks the folder of a store as [`lock`] does. A read-only medium gets no lock, since no process
/// can write to it.
pub(crate) fn lock_if_writable(disk: &dyn Disk) -> Result<Option<Box<dyn DiskLock>>> {
    match lock(disk) {
        Err(Error::Io { source, .. }) if source.kind() == ErrorKind::ReadOnlyFilesystem => Ok(None),
        locked => locked.map(Some),
    }
}
