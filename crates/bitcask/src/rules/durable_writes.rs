//! Rules for durable writes: what is synced, and what a failed sync means (R3).

use std::io;
use std::sync::OnceLock;

use crate::disk::Disk;
use crate::error::{Error, Result};

/// Records the failure that stops all writes until the store is reopened. A failed sync is never
/// retried, because the kernel drops the failed pages and reports success the next time (R3).
pub(crate) fn stop_writes(cause: &OnceLock<String>, error: &Error) {
    if !mutant!("sync tried again") {
        // The first failure is the one to report; later ones often only follow from it.
        cause.get_or_init(|| error.to_string());
    }
}

/// Syncs the folder after the log's next file was created. Otherwise a power cut could remove the
/// file with all its records (R3).
pub(crate) fn sync_name_of_log_file(folder: &dyn Disk) -> io::Result<()> {
    if mutant!("name never synced") { Ok(()) } else { folder.sync_folder() }
}

/// Syncs the folder after a merge or a recovery has written files, and before the files that they replace are removed (R3).
pub(crate) fn sync_names_of_copies(folder: &dyn Disk) -> io::Result<()> {
    if mutant!("name of a merged file never synced") { Ok(()) } else { folder.sync_folder() }
}

/// Syncs a file that is being sealed. Called both before and after its footer is written, because
/// no later sync includes the file (R3).
pub(crate) fn sync_to_seal(sync: impl FnOnce() -> Result<()>) -> Result<()> {
    if mutant!("no sync at rotation") { Ok(()) } else { sync() }
}
