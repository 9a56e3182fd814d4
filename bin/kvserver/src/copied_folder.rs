//! Detects that a standalone server's folder is a copy, and gives the copy its own store id (R133).
//!
//! Histories and backups identify a standalone store by its server's id. A copy that kept the id
//! would be mistaken for the original, and would replace the original's restore points and backups.
//! So a folder that may be a copy gets a new id. No failure in this file keeps the server from
//! starting.

use std::path::Path;

use bitcask::{Recovery, Store};
use node::Metadata;
use process::folder_identity::{self, Origin};

use crate::error::Error;

/// Opens the store of a standalone server with `open`, and gives it a new id if it may be a copy.
///
/// A copy is opened twice: first under its old id, and then under the new one. The first open
/// detects writes that the copy has lost. It must use the old id, because the record of what was
/// synced is valid only under that id.
pub(crate) fn open_standalone(
    dir: &Path,
    open: impl Fn() -> Result<(Store, Recovery), Error>,
) -> Result<(Store, Recovery), Error> {
    let opened = open()?;
    // Leave a cluster member's folder unchanged: the caller refuses it, and its cluster must still
    // recognise its id.
    if Metadata::belongs_to_member(dir).map_err(Error::Metadata)? {
        return Ok(opened);
    }
    match folder_identity::check(dir) {
        Ok(Origin::Original) => Ok(opened),
        Ok(Origin::Undated | Origin::Unmarked) => {
            mark(dir);
            Ok(opened)
        }
        // Keep the id: a transient error must not cut the store off from its backups.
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
