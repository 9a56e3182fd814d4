//! Makes the copy of a standalone server's folder a store of its own (R133).
//!
//! Histories and backups know a standalone store by its server's id. A copy that kept the id would
//! pass for the original, and replace its moments and backups. So a folder that may be a copy gets a
//! new id. No failure here keeps the server from starting.

use std::path::Path;

use bitcask::{Recovery, Store};
use node::Metadata;
use process::folder_identity::{self, Origin};

use crate::error::Error;

/// Opens the store of a standalone server with `open`, and gives it a new id if it may be a copy.
///
/// A copy is opened twice. The first opening finds writes that the copy has lost, because the note
/// of what was synced counts only under the old id.
pub(crate) fn open_standalone(
    dir: &Path,
    open: impl Fn() -> Result<(Store, Recovery), Error>,
) -> Result<(Store, Recovery), Error> {
    let opened = open()?;
    // The caller refuses a member's folder, and its cluster must still know its id.
    if Metadata::belongs_to_member(dir).map_err(Error::Metadata)? {
        return Ok(opened);
    }
    match folder_identity::check(dir) {
        Ok(Origin::Original) => Ok(opened),
        Ok(Origin::Undated | Origin::Unmarked) => {
            mark(dir);
            Ok(opened)
        }
        // A passing error must not cut the store off from its backups.
        Err(error) => {
            log::warn!("cannot read the folder's identity: {error}");
            Ok(opened)
        }
        Ok(Origin::Copied) => {
            drop(opened);
            renew_id(dir);
            open()
        }
    }
}

fn renew_id(dir: &Path) {
    match bitcask::renew_server_id(dir) {
        Ok(id) => {
            log::warn!(
                "the folder is a copy, or was moved from another file system, so it is now the store {id:032x}"
            );
            mark(dir);
        }
        Err(error) => log::error!("cannot give the copied folder an id of its own: {error}"),
    }
}

fn mark(dir: &Path) {
    if let Err(error) = folder_identity::mark(dir) {
        log::warn!("cannot write the folder's identity: {error}");
    }
}
