//! The storage format of a JSON document (R51): one record, with a head followed by compact JSON
//! text.
//!
//! ```text
//! the reserved prefix 12 | `j` | 16 zeros, where a collection has the id of its pages | text
//! ```

use bitcask::reserved::{DOCUMENT, PREFIX, is_document};

use crate::PagesId;

/// The type name that `TYPE` returns for a document. It is the same as in Redis, because clients
/// look for it.
pub const TYPE_NAME: &str = "ReJSON-RL";

/// The length of a stored document's head, which precedes the text.
pub const HEAD_LEN: usize = PREFIX.len() + 1 + size_of::<PagesId>();

/// Returns a document's head, with spare capacity for about `text_len` bytes of text.
#[must_use]
pub fn head(text_len: usize) -> Vec<u8> {
    let mut head = Vec::with_capacity(HEAD_LEN + text_len);
    head.extend_from_slice(&PREFIX);
    head.push(DOCUMENT);
    head.resize(HEAD_LEN, 0);
    head
}

/// Returns the JSON text of a value, if the value is a document.
#[must_use]
#[inline]
pub fn text_in(value: &[u8]) -> Option<&[u8]> {
    if is_document(value) { value.get(HEAD_LEN..) } else { None }
}
