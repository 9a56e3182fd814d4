//! The copies of slots in a server's storage, whether the server is a member or not.
//!
//! A disk may have more slots than the map lists: one that has moved away, an unfinished copy whose primary died, or one that lost
//! its last writes. It is not read while the slot has members. If all members lose their disks, only such copies are left.

use serde::{Deserialize, Serialize};

use crate::server::Server;
use crate::server::replica::Replica;
use crate::storage::Storage;
use crate::types::{Lsn, SlotId};

/// A slot's copy on one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotCopy {
    /// The slot's number.
    pub slot: u16,
    /// The commit point: the copy has every committed record up to it, or a newer one of its key.
    pub commit: u64,
    /// The last lsn that it may have.
    pub last: u64,
    /// Stored bytes.
    pub bytes: u64,
    /// Whether part of it cannot be read.
    #[serde(default)]
    pub is_damaged: bool,
}

impl Server {
    /// Returns the stored copies that have data, or had some before.
    #[must_use]
    pub fn copies(&self, storage: &dyn Storage) -> Vec<SlotCopy> {
        let all = SlotId::all().take(usize::from(self.map().slot_count()));
        all.filter_map(|slot| self.stored(slot)).filter_map(|r| r.copy(storage)).collect()
    }
}

impl Replica {
    fn copy(&self, storage: &dyn Storage) -> Option<SlotCopy> {
        let last = self.pending.last().unwrap_or_default().max(self.commit).max(self.held);
        let has_any = last > Lsn(0) || !storage.is_empty(self.slot);
        has_any.then(|| SlotCopy {
            slot: self.slot.index(),
            commit: self.commit.0,
            last: last.0,
            bytes: storage.slot_len(self.slot) + self.pending.byte_len() as u64,
            is_damaged: self.is_damaged,
        })
    }
}
