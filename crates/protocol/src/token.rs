//! Splits and builds lines. In this crate, a *token* is a word of a line, not a ring position. One
//! space separates tokens.

use memchr::memchr;

use crate::escape::{Place, escape_into};

/// Returns the offset of `part`, a slice of `line`.
pub(crate) fn offset_in(line: &[u8], part: &[u8]) -> usize {
    part.as_ptr().addr().saturating_sub(line.as_ptr().addr()).min(line.len())
}

/// Returns the first token of `text`, and what follows its space if there is one.
#[inline]
pub(crate) fn split_token(text: &[u8]) -> (&[u8], Option<&[u8]>) {
    match memchr(b' ', text) {
        Some(at) => {
            let (token, rest) = text.split_at(at);
            (token, rest.get(1..))
        }
        None => (text, None),
    }
}

/// Appends a space and `bytes` as a token.
pub(crate) fn push_token(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b' ');
    escape_into(bytes, Place::Key, out);
}

/// Parses a decimal number that has only digits.
pub(crate) fn decimal(digits: &[u8]) -> Option<u64> {
    let is_plain = !digits.is_empty() && digits.iter().all(u8::is_ascii_digit);
    std::str::from_utf8(digits).ok().filter(|_| is_plain)?.parse().ok()
}
