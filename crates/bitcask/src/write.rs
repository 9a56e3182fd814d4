//! A write, as a caller hands it to the store.

use crate::format::codec::{Reader, put_at};
use crate::lsn::Lsn;
use crate::slot_id::SlotId;

/// Identifies the client request behind a write. It is stored with the record, so that a retried
/// request is recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// The client's id.
    pub client: u64,
    /// The client's number for this request.
    pub number: u64,
    /// The outcome that the client was told, in an encoding of the caller's choice.
    pub outcome: u8,
}

impl Request {
    /// The length of an encoded request, in bytes.
    pub(crate) const LEN: usize = 17;

    /// Encodes the request as it is stored in files: client 8, number 8, outcome 1.
    pub(crate) fn encode(&self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        put_at(&mut bytes, 0, &self.client.to_le_bytes());
        put_at(&mut bytes, 8, &self.number.to_le_bytes());
        put_at(&mut bytes, 16, &[self.outcome]);
        bytes
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self { client: reader.u64()?, number: reader.u64()?, outcome: reader.u8()? })
    }
}

/// What a write does to its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op<'a> {
    /// Stores this value.
    Put(&'a [u8]),
    /// Leaves a tombstone.
    Delete,
    /// Changes no key and only remembers the request, so that a retry is recognised (R24). The
    /// write has an empty key and no expiry.
    Request,
}

/// One write, as handed to [`Store::append`](crate::Store::append).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write<'a> {
    /// The slot, which must exist.
    pub slot: SlotId,
    /// The write's position in the slot's order.
    pub lsn: Lsn,
    /// The key, of at least one byte. Empty for a request-only write.
    pub key: &'a [u8],
    /// What the write does to the key.
    pub op: Op<'a>,
    /// When the value expires, in milliseconds since 1970-01-01 UTC; `None`: never.
    pub expires_at_ms: Option<u64>,
    /// The client request behind the write, if it is to be stored.
    pub request: Option<Request>,
}

impl<'a> Write<'a> {
    /// Returns a put without expiry or request id.
    #[must_use]
    pub fn put(slot: SlotId, lsn: Lsn, key: &'a [u8], value: &'a [u8]) -> Self {
        Self { slot, lsn, key, op: Op::Put(value), expires_at_ms: None, request: None }
    }

    /// Returns a delete without request id.
    #[must_use]
    pub fn delete(slot: SlotId, lsn: Lsn, key: &'a [u8]) -> Self {
        Self { slot, lsn, key, op: Op::Delete, expires_at_ms: None, request: None }
    }
}

impl Write<'static> {
    /// Returns a write that leaves a request id and changes no key.
    #[must_use]
    pub fn request(slot: SlotId, lsn: Lsn, request: Request) -> Self {
        let request = Some(request);
        Self { slot, lsn, key: &[], op: Op::Request, expires_at_ms: None, request }
    }
}
