//! The argument and result types of the storage interface, except records.

#[doc(inline)]
pub use records::Entry;

use crate::rules::expiry;
use crate::types::{Bytes, Lsn, Record, Request};

/// A position in the stream of everything that was appended since the storage was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub u64);

/// Published records in lsn order, tombstones included.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Page {
    /// The records.
    pub records: Vec<Record>,
    /// Where the next page begins. All published records up to this lsn have been returned. `None` if there are no more.
    pub next: Option<Lsn>,
    /// Whether the page lacks records that could not be read.
    pub has_unreadable: bool,
}

/// Why an append was refused. Nothing was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// Only the reserve of the disk is left.
    Full,
    /// An earlier write or sync failed; only a restart helps (R3).
    Failed,
}

/// A pending record without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingInfo {
    /// The record's lsn.
    pub lsn: Lsn,
    /// The record's key. Empty if the record only carries a request id.
    pub key: Bytes,
    /// Whether the record is a value rather than a tombstone.
    pub is_live: bool,
    /// When the value expires, in milliseconds since 1970-01-01 UTC.
    pub expires_at_ms: Option<u64>,
    /// The record's request id.
    pub request: Option<Request>,
    /// Approximate bytes of the whole record.
    pub record_len: usize,
}

impl PendingInfo {
    /// Returns whether the record is a value that has not expired by `now_ms`.
    pub(crate) fn is_live_at(&self, now_ms: u64) -> bool {
        self.is_live && !expiry::has_expired(self.expires_at_ms, now_ms)
    }
}
