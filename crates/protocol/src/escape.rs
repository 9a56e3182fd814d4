//! Escapes, which let a line of text carry any bytes.
//!
//! | escape | byte | required in |
//! |---|---|---|
//! | `\\` | backslash | keys, values |
//! | `\n` | LF | keys, values |
//! | `\r` | CR | keys, values |
//! | `\0` | NUL | keys, values |
//! | `\s` | space | keys (only valid there) |
//! | `\xHH` | any | never |
//!
//! Most keys and values need no escapes. So both directions first search for special bytes, in blocks that the
//! compiler vectorises. If there are none, reading borrows the text and writing copies it once.
//!
//! This module is public because servers write keys and values to each other in the same way.

use std::borrow::Cow;

use memchr::memchr;

/// Block length of the search for special bytes.
const BLOCK_LEN: usize = 32;

/// Block length of that search in shorter pieces, such as keys.
const WORD_LEN: usize = 8;

/// A text of up to this length is unescaped without measuring the result first.
const UNMEASURED_LEN_MAX: usize = 4096;

/// The text's position in a line. In keys, a space must be escaped too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// A token, which ends at a space.
    Key,
    /// The rest of the line.
    Value,
}

/// Why a text is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The backslash at this offset does not begin an escape.
    BadEscape(usize),
    /// The unescaped text has this many bytes, which exceeds the limit.
    TooLong(usize),
}

/// Returns the bytes that `text` stands for. Copies only if it has escapes and fits into `len_max`.
///
/// # Errors
///
/// [`Refusal`] says why the text is refused.
#[inline]
pub fn unescape(text: &[u8], place: Place, len_max: usize) -> Result<Cow<'_, [u8]>, Refusal> {
    match memchr(b'\\', text) {
        Some(_) => unescape_copy(text, place, len_max).map(Cow::Owned),
        None if text.len() > len_max => Err(Refusal::TooLong(text.len())),
        None => Ok(Cow::Borrowed(text)),
    }
}

fn unescape_copy(text: &[u8], place: Place, len_max: usize) -> Result<Vec<u8>, Refusal> {
    // Do not measure a short text first: its own length is a close enough capacity.
    let is_short = text.len() <= UNMEASURED_LEN_MAX.min(len_max);
    let len = if is_short { text.len() } else { unescaped_len(text, place)? };
    if len > len_max {
        return Err(Refusal::TooLong(len));
    }
    let mut bytes = Vec::with_capacity(len);
    let mut rest = text;
    while let Some(at) = next_escape(rest) {
        let (plain, escape) = rest.split_at(at);
        let refusal = Refusal::BadEscape(text.len() - escape.len());
        let (byte, escape_len) = read_escape(escape, place).ok_or(refusal)?;
        if !plain.is_empty() {
            bytes.extend_from_slice(plain);
        }
        bytes.push(byte);
        rest = escape.get(escape_len..).unwrap_or_default();
    }
    bytes.extend_from_slice(rest);
    Ok(bytes)
}

/// Returns the offset of the first backslash. Checks the first byte directly, because binary values
/// have long runs of escapes, and starting a search for each is slow.
#[inline]
fn next_escape(text: &[u8]) -> Option<usize> {
    if text.first() == Some(&b'\\') { Some(0) } else { memchr(b'\\', text) }
}

/// Returns how many bytes `text` stands for.
fn unescaped_len(text: &[u8], place: Place) -> Result<usize, Refusal> {
    let mut len = text.len();
    let mut offset = 0;
    while let Some(rest) = text.get(offset..)
        && let Some(at) = next_escape(rest)
    {
        let escape = rest.get(at..).unwrap_or_default();
        let (_, escape_len) = read_escape(escape, place).ok_or(Refusal::BadEscape(offset + at))?;
        len -= escape_len - 1;
        offset += at + escape_len;
    }
    Ok(len)
}

/// Returns the byte that the escape at the front of `text` stands for, and the escape's length.
#[inline]
fn read_escape(text: &[u8], place: Place) -> Option<(u8, usize)> {
    match *text {
        [b'\\', b'\\', ..] => Some((b'\\', 2)),
        [b'\\', b'n', ..] => Some((b'\n', 2)),
        [b'\\', b'r', ..] => Some((b'\r', 2)),
        [b'\\', b'0', ..] => Some((0, 2)),
        [b'\\', b's', ..] if place == Place::Key => Some((b' ', 2)),
        [b'\\', b'x', high, low, ..] => Some((hex_digit(high)? << 4 | hex_digit(low)?, 4)),
        _ => None,
    }
}

const fn hex_digit(digit: u8) -> Option<u8> {
    match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        b'A'..=b'F' => Some(digit - b'A' + 10),
        _ => None,
    }
}

/// Appends `bytes` as text, with as few escapes as possible.
#[inline]
pub fn escape_into(bytes: &[u8], place: Place, out: &mut Vec<u8>) {
    if must_escape(bytes, place) {
        escape_copy(bytes, place, out);
    } else {
        out.extend_from_slice(bytes);
    }
}

#[cold]
fn escape_copy(bytes: &[u8], place: Place, out: &mut Vec<u8>) {
    for block in bytes.chunks(BLOCK_LEN) {
        if !must_escape(block, place) {
            out.extend_from_slice(block);
            continue;
        }
        for &byte in block {
            match letter_of(byte, place) {
                Some(letter) => out.extend_from_slice(&[b'\\', letter]),
                None => out.push(byte),
            }
        }
    }
}

/// Returns whether `bytes` needs escapes.
#[inline]
fn must_escape(bytes: &[u8], place: Place) -> bool {
    if bytes.len() >= BLOCK_LEN {
        has_special_block::<BLOCK_LEN>(bytes, place)
    } else if bytes.len() >= WORD_LEN {
        has_special_block::<WORD_LEN>(bytes, place)
    } else {
        has_special(bytes, place)
    }
}

/// Returns whether `bytes`, which has at least `LEN` bytes, needs escapes. Checks block by block, and then the last
/// `LEN` bytes, some of them twice.
#[inline]
fn has_special_block<const LEN: usize>(bytes: &[u8], place: Place) -> bool {
    let (blocks, _) = bytes.as_chunks::<LEN>();
    blocks.iter().any(|block| has_special(block, place))
        || bytes.last_chunk::<LEN>().is_some_and(|block| has_special(block, place))
}

/// Returns whether `block` needs escapes. This function has no branches, so that it is vectorised.
#[inline]
fn has_special(block: &[u8], place: Place) -> bool {
    let space = if place == Place::Key { b' ' } else { b'\\' };
    block.iter().fold(false, |is_found, &byte| {
        let is_line_end = (byte == b'\n') | (byte == b'\r');
        is_found | is_line_end | (byte == b'\\') | (byte == 0) | (byte == space)
    })
}

const fn letter_of(byte: u8, place: Place) -> Option<u8> {
    match byte {
        b'\\' => Some(b'\\'),
        b'\n' => Some(b'n'),
        b'\r' => Some(b'r'),
        0 => Some(b'0'),
        b' ' if matches!(place, Place::Key) => Some(b's'),
        _ => None,
    }
}
