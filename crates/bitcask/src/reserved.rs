//! Keys that servers keep for themselves, such as the votes of transactions.
//!
//! Users' keys are any bytes, so no short prefix is free. A reserved key begins with 96 random bits,
//! which a stored key has only by intent. Its record is appended, replicated, merged and backed up
//! like any other. It is not listed or counted, and no client may use it. Only the ceilings of the
//! format limit its length and that of its value. The first one raises the folder's version to
//! `RCMANI4`, which earlier programs refuse.

/// The first bytes of every reserved key. The first one is in no UTF-8 text.
pub const PREFIX: [u8; 12] = *b"\xff\x9c\xd3\x47\xb1\x6e\xe8\x2a\x95\xc4\x7b\xf6";

/// Returns whether a key is reserved.
#[must_use]
#[inline]
pub fn is_reserved(key: &[u8]) -> bool {
    key.first_chunk() == Some(&PREFIX)
}
