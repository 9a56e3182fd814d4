//! Compares a folder with its [sync note](crate::format::sync_note), which records how much was
//! durable, to detect synced bytes that have disappeared (R99). In the table, *unnamed damage*
//! means that the store opens, but knows that it has lost records of unknown keys.
//!
//! | gone | result |
//! |---|---|
//! | records at the end of a data file | unnamed damage |
//! | commit points or floors of replicated slots, at the end of the manifest | unnamed damage |
//! | edits that created or dropped a slot, or named the server | the store does not open |
//! | a data file, with the edit that named it | the store does not open |
//!
//! Lost edits of slots are fatal, because old and new copies of a slot would otherwise mix (R6).
//!
//! A sealed file without its footer is unnamed damage even without a note, if a later file has
//! begun. A note applies only to the files that the manifest lists, and only to its own server id.
//! The file `UNVERIFIED` is made durable before the note is replaced, so that a second restart
//! still knows of the loss.

use crate::disk::Disk;
use crate::error::{Context, Error, Result};
use crate::format::file_id::FileId;
use crate::format::manifest::{self, State};
use crate::format::sync_note::SyncNote;
use crate::recovery::survey::Damage;

/// What a folder must contain according to its sync note.
#[derive(Debug, Default)]
pub(super) struct Expected {
    note: SyncNote,
    /// Set if the manifest has lost commit points or floors.
    pub(super) manifest_damage: Option<Damage>,
}

impl Expected {
    /// Reads the note, and checks the manifest's `state` against it.
    ///
    /// # Errors
    /// `Missing` if the store must not open; `Io`.
    pub(super) fn load(disk: &dyn Disk, store_id: u128, state: &State) -> Result<Self> {
        let Some(note) = SyncNote::load(disk, store_id, state)? else { return Ok(Self::default()) };
        if mutant!("lost edits of the manifest ignored") {
            return Ok(Self { note, manifest_damage: None });
        }
        let path = disk.path().join(manifest::NAME);
        let progress = state.progress;
        let server_id = state.server.unwrap_or(store_id);
        let has_lost_server = state.server.is_none() && server_id != note.server_id;
        if has_lost_server || progress.slot_changes < note.progress.slot_changes {
            return Err(Error::Missing { path, what: "edits that were synced are missing" });
        }
        for id in note.ends.keys().filter(|id| **id > state.last_file) {
            let names = disk.list().context("list", || disk.path().to_owned())?;
            if !names.contains(&id.data_name()) {
                let path = disk.path().join(id.data_name());
                return Err(Error::Missing { path, what: "missing, although it was synced" });
            }
        }
        let damage = Damage { path, offset: 0, len: 0, what: "synced commit points are missing" };
        let manifest_damage = (progress < note.progress).then_some(damage);
        Ok(Self { note, manifest_damage })
    }

    /// Returns the offset up to which a data file had synced records, or zero.
    pub(super) fn synced_end(&self, id: FileId) -> u64 {
        if mutant!("cut file taken for a torn one") {
            return 0;
        }
        self.note.ends.get(&id).copied().unwrap_or(0)
    }
}
