//! Keys that servers keep for themselves, such as the votes of transactions.
//!
//! Users' keys are any bytes, so no short prefix is free. A reserved key begins with 96 random bits,
//! which a stored key has only by intent. Its record is appended, replicated, merged and backed up
//! like any other. It is not listed or counted, and no client may use it. Only the ceilings of the
//! format limit its length and that of its value. The first one raises the folder's version to
//! `RCMANI4`, which earlier programs refuse.

/// The first bytes of every reserved key. The first one is in no UTF-8 text.
pub const PREFIX: [u8; 12] = *b"\xff\x9c\xd3\x47\xb1\x6e\xe8\x2a\x95\xc4\x7b\xf6";

/// The key of a slot's *clearing*: [`PREFIX`] and `x`. Its tombstone acts as one for every unreserved
/// key of the slot, so publishing it ends all their records with lower lsns (R50). It is never swept.
pub const CLEARING: &[u8] = b"\xff\x9c\xd3\x47\xb1\x6e\xe8\x2a\x95\xc4\x7b\xf6x";

/// Returns whether a key is reserved.
#[must_use]
#[inline]
pub fn is_reserved(key: &[u8]) -> bool {
    key.first_chunk() == Some(&PREFIX)
}
