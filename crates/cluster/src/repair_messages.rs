//! The messages by which the holders of a slot repair and compare their copies (R80, R81). All need
//! format level 6.

use crate::types::{Bytes, Lsn, Record};

/// What names a record in its slot. All copies with one name have the same content (R19).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordName {
    /// The record's lsn.
    pub lsn: Lsn,
    /// The record's key.
    pub key: Bytes,
}

/// A message about damage in one slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RepairMessage {
    /// To any server that may have a record which the sender cannot read: send it.
    Fetch(RecordName),
    /// The answer to `Fetch`.
    Fetched {
        /// The record that was asked for.
        name: RecordName,
        /// That record, or none if the sender has no readable copy.
        records: Vec<Record>,
    },
    /// Between a primary and a replica: describe a part of your published records.
    List(ListRequest),
    /// The answer to `List`, on the connection that its sender has opened.
    Listing(Listing),
    /// The answer to `List` from a server that cannot describe its records now.
    Unlisted,
}

/// The contents of [`RepairMessage::List`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListRequest {
    /// The part begins above this lsn.
    pub above: Lsn,
    /// The asker's tombstone floor.
    pub floor: Lsn,
    /// Whether the records' names are wanted, because the digests have differed.
    pub wants_names: bool,
    /// Whether the asker's copy is unverified.
    pub is_unverified: bool,
}

/// A part of a copy at one commit point: its published records above `above` and up to `upto`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The commit point. Only a copy at the same one can be compared.
    pub commit: Lsn,
    /// The part begins above this lsn.
    pub above: Lsn,
    /// The part ends with this lsn.
    pub upto: Lsn,
    /// Records without a live value count only from this lsn on, because older ones may be gone (R5).
    pub floor: Lsn,
    /// The time that decides which values are live, in milliseconds since 1970-01-01 UTC.
    pub now_ms: u64,
    /// The digest of the names of the records that count.
    pub digest: u64,
    /// Whether `records` has these records.
    pub has_names: bool,
    /// Whether the sender's copy is unverified.
    pub is_unverified: bool,
    /// Records whose values are left empty. For an unverified asker, the first part also has the
    /// clients' last requests and the slot's clearing.
    pub records: Vec<Record>,
}

impl RepairMessage {
    /// Returns the records that it carries.
    pub(crate) fn records(&self) -> &[Record] {
        match self {
            Self::Fetched { records, .. } | Self::Listing(Listing { records, .. }) => records,
            Self::Fetch(_) | Self::List(_) | Self::Unlisted => &[],
        }
    }

    /// Returns the place for those records, if it can carry any.
    pub(crate) fn records_mut(&mut self) -> Option<&mut Vec<Record>> {
        match self {
            Self::Fetched { records, .. } | Self::Listing(Listing { records, .. }) => Some(records),
            Self::Fetch(_) | Self::List(_) | Self::Unlisted => None,
        }
    }

    /// Returns the highest lsn that it names.
    pub(crate) fn newest(&self) -> Lsn {
        let named = match self {
            Self::Fetch(name) | Self::Fetched { name, .. } => name.lsn,
            Self::List(request) => request.above.max(request.floor),
            Self::Listing(it) => it.commit.max(it.above).max(it.upto).max(it.floor),
            Self::Unlisted => Lsn(0),
        };
        self.records().iter().map(|record| record.lsn).fold(named, Lsn::max)
    }
}
