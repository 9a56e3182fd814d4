//! What a read returns.

use crate::lsn::Lsn;
use crate::write::Request;

/// A key's value, with its metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found<'b> {
    /// The record's place in its slot's order.
    pub lsn: Lsn,
    /// The value.
    pub value: &'b [u8],
    /// When the value expires, in milliseconds since 1970-01-01 UTC. `None` if it never does.
    pub expires_at_ms: Option<u64>,
    /// The client request that wrote the value, if it was stored.
    pub request: Option<Request>,
}
