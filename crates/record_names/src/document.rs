//! The stored form of a JSON document (R51): one record, with compact text behind a head.
//!
//! ```text
//! the reserved prefix 12 | `j` | 16 zeros, where a collection has the id of its pages | text
//! ```

use bitcask::reserved::{DOCUMENT, PREFIX, is_document};

use crate::PagesId;

/// What `TYPE` calls a document. It is the name in Redis, which clients look for.
pub const TYPE_NAME: &str = "ReJSON-RL";

/// The bytes of a stored document before its text.
pub const HEAD_LEN: usize = PREFIX.len() + 1 + size_of::<PagesId>();

/// Returns a head, with capacity for about so much text behind it.
#[must_use]
pub fn head(text_len: usize) -> Vec<u8> {
    let mut head = Vec::with_capacity(HEAD_LEN + text_len);
    head.extend_from_slice(&PREFIX);
    head.push(DOCUMENT);
    head.resize(HEAD_LEN, 0);
    head
}

/// Returns the JSON text of a value, if that is a document.
#[must_use]
#[inline]
pub fn text_in(value: &[u8]) -> Option<&[u8]> {
    if is_document(value) { value.get(HEAD_LEN..) } else { None }
}
