//! What the keydir says of a record.

use crate::format::file_id::FileId;
use crate::lsn::Lsn;
use crate::reserved::Space;

/// Where a record is, and what must be known of it without reading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) lsn: Lsn,
    pub(crate) file: FileId,
    pub(crate) offset: u32,
    pub(crate) record_len: u32,
    pub(crate) is_tombstone: bool,
    pub(crate) has_expiry: bool,
    pub(crate) space: Space,
}

impl Entry {
    /// Returns whether `other` is the same record in the same place, whether its value has expired or not.
    pub(crate) fn is_at(&self, other: &Self) -> bool {
        (self.lsn, self.file, self.offset) == (other.lsn, other.file, other.offset)
    }

    /// Returns whether its key is a user's, in any database.
    pub(crate) fn is_users(&self) -> bool {
        matches!(self.space, Space::Database(_))
    }

    /// Returns the record's length, as `live_len` counts it.
    pub(crate) fn live_len(&self) -> u64 {
        u64::from(self.record_len)
    }
}

/// What the keydir knows of a key's newest published record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryInfo {
    /// Its place in the slot's order.
    pub lsn: Lsn,
    /// Whether it is a tombstone.
    pub is_tombstone: bool,
    /// Whether the value expires. Only reading the record tells when.
    pub has_expiry: bool,
    /// Length of the whole record on disk, in bytes.
    pub record_len: u32,
}
