//! The copies of slots in a server's storage, whether the server is a member or not.
//!
//! A disk may hold more slots than the map lists for its server: a slot that has moved away, an
//! unfinished copy whose primary died, or a copy that lost its last writes. Such a copy is not read
//! while the slot has members. If all members lose their disks, only such copies are left.

use serde::{Deserialize, Serialize};

/// A slot's copy on one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotCopy {
    /// The slot's number.
    pub slot: u16,
    /// The commit point: the copy has every committed record up to it, or a newer one of its key.
    pub commit: u64,
    /// The highest lsn that the copy may contain.
    pub last: u64,
    /// Stored bytes.
    pub bytes: u64,
    /// Whether part of the copy cannot be read.
    #[serde(default)]
    pub is_damaged: bool,
}
