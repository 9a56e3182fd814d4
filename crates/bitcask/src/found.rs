//! What a read returns.

use crate::lsn::Lsn;
use crate::write::Request;

/// What was found under a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Found<'b> {
    /// The record's place in its slot's order.
    pub lsn: Lsn,
    /// The value.
    pub value: &'b [u8],
    /// When the value ends, in milliseconds since 1970-01-01 UTC; `None`: never.
    pub expires_at_ms: Option<u64>,
    /// Who wrote it, if that was kept.
    pub request: Option<Request>,
}
