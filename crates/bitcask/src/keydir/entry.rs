//! A keydir entry: the location and metadata of one record.

use crate::format::file_id::FileId;
use crate::lsn::Lsn;
use crate::reserved::Space;

/// A record's location, and the metadata that is needed without reading the record.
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
    /// Returns whether `other` is the same record at the same location, whether or not its value
    /// has expired.
    pub(crate) fn is_at(&self, other: &Self) -> bool {
        (self.lsn, self.file, self.offset) == (other.lsn, other.file, other.offset)
    }

    /// Returns whether the entry's key belongs to a user, in any database.
    pub(crate) fn is_users(&self) -> bool {
        matches!(self.space, Space::Database(_))
    }

    /// Returns the record's length, for the files' counts of live bytes.
    pub(crate) fn live_len(&self) -> u64 {
        u64::from(self.record_len)
    }
}

/// What the keydir knows of a key's newest published record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryInfo {
    /// The record's place in the slot's order.
    pub lsn: Lsn,
    /// Whether the record is a tombstone.
    pub is_tombstone: bool,
    /// Whether the value expires. Only reading the record tells when.
    pub has_expiry: bool,
    /// Length of the whole record on disk, in bytes.
    pub record_len: u32,
}
