//! Rules for opening a store: locking its folder, and sealing the file that was active when the
//! previous process ended.

use std::io;

use crate::disk::{Disk, DiskLock};

/// Locks a store's folder through its lock file. Only the lock matters, and it ends with its
/// process. The file's existence means nothing, because a crash leaves the file behind.
pub(crate) fn lock(folder: &dyn Disk, lock_name: &str) -> io::Result<Box<dyn DiskLock>> {
    if mutant!("lock file blocks") && folder.open(lock_name).is_ok() {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    folder.lock(lock_name)
}

/// Returns whether an unsealed file is replaced with a copy of its records. The file is copied
/// whenever there is space, because the process that wrote it may have had a failed sync (R3).
pub(crate) fn is_copied(has_room: bool) -> bool {
    has_room && !mutant!("recovered in place")
}

/// Returns how far an unsealed file is rewritten when it is sealed in place: all the way to its
/// `end`. After a failed sync, the kernel may show bytes that are not on the disk, and only
/// rewritten bytes are synced (R3).
pub(crate) fn written_again_upto(end: u64) -> u64 {
    if mutant!("recovered in place") { 0 } else { end }
}
