//! Marks a store that is used at the newest format level, so that older programs refuse its folder
//! and all copies of it (R192).
//!
//! The mark is the version of the manifest. The manifest is the only file that every release reads,
//! and that standalone folders and backups contain too.

use bitcask::Store;
use cluster::{Feature, Level};

use crate::storage::metadata::FREED_LEN;

const _: () = assert!(Level::OWN.0 == 10, "each format level needs its version of the manifest");

/// Marks the store if it is used at a `level` that the previous release does not know. If the mark
/// cannot be written, the server still serves its data.
pub(crate) fn mark(store: &Store, level: Level) {
    if !level.allows(Feature::StatedVersions) {
        return;
    }
    while let Err(error) = store.exclude_older_programs() {
        let is_full = matches!(error, bitcask::Error::Full { .. });
        if !(is_full && store.give_up_room(FREED_LEN)) {
            log::warn!("cannot mark the folder, so older programs still open it: {error}");
            return;
        }
    }
}
