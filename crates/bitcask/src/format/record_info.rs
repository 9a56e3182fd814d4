//! What the keydir needs to know about a record: its location, its key and its request.
//!
//! This information comes from an append, from a hint file, or from the record itself.

use crate::format::codec::{to_u32, to_usize};
use crate::format::file_id::FileId;
use crate::format::record::{Head, Kind};
use crate::keydir::entry::Entry;
use crate::reserved::Space;
use crate::slot_id::Generation;
use crate::write::Request;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// A key, with a value or as a tombstone.
    Key,
    /// Only a request id.
    Request,
    /// Only the request id of a published record that a merge removed.
    Remembered,
}

/// The location of a record that carries a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Carrier {
    pub(crate) file: FileId,
    pub(crate) offset: u32,
    /// Whether the record contains only the request.
    pub(crate) is_request_only: bool,
}

/// A record of a data file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordInfo<'a> {
    pub(crate) generation: Generation,
    pub(crate) content: Content,
    pub(crate) entry: Entry,
    pub(crate) expires_at_ms: Option<u64>,
    pub(crate) request: Option<Request>,
    pub(crate) key: &'a [u8],
    /// The whole record, if it was just appended.
    pub(crate) bytes: Option<&'a [u8]>,
}

impl<'a> RecordInfo<'a> {
    /// Returns the information of a record at `offset`. Returns `None` for a mark, which only says
    /// how far the file was durable.
    pub(crate) fn of_head(head: &Head<'a>, file: FileId, offset: u64) -> Option<Self> {
        let (content, is_tombstone) = match head.kind {
            Kind::Put | Kind::Lost => (Content::Key, false),
            Kind::Delete => (Content::Key, true),
            Kind::Request => (Content::Request, false),
            Kind::Remembered => (Content::Remembered, false),
            Kind::Mark => return None,
        };
        let entry = Entry {
            lsn: head.lsn,
            file,
            offset: to_u32(to_usize(offset)),
            record_len: to_u32(head.record_len()),
            is_tombstone,
            has_expiry: head.expires_at_ms.is_some(),
            space: Space::of(head.key),
        };
        let Head { generation, key, expires_at_ms, request, .. } = *head;
        Some(Self { generation, content, entry, expires_at_ms, request, key, bytes: None })
    }

    /// Returns the record's location, as the carrier of its request.
    pub(crate) fn carrier(&self) -> Carrier {
        let Entry { file, offset, .. } = self.entry;
        Carrier { file, offset, is_request_only: self.content != Content::Key }
    }
}
