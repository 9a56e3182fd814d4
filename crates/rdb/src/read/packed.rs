//! Reads the strings into which Redis packs small collections, one word (a string or an integer) at
//! a time.
//!
//! ```text
//!   intset     width (4) │ count (4) │ integer …
//!   ziplist    length (4) │ last offset (4) │ count (2) │ (length before, tag, bytes) … │ ff
//!   listpack   length (4) │ count (2) │ (tag, bytes, own length) … │ ff
//! ```
//!
//! A tag either holds a small integer, or describes what follows. The count 65,535 means that the
//! count is unknown.

use crate::error::{Error, Result, ensure};

const END: u8 = 0xff;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Packing {
    Intset,
    Ziplist,
    Listpack,
}

/// A packed string that is being read.
pub(super) struct Packed {
    packing: Packing,
    bytes: Vec<u8>,
    index: usize,
    /// The size of each integer of an intset, in bytes.
    width: usize,
    /// How many words are left, if the header has a count.
    left_count: Option<usize>,
}

enum Word<'b> {
    Integer(i64),
    Bytes(&'b [u8]),
}

impl Packed {
    pub(super) fn open(packing: Packing, bytes: Vec<u8>) -> Result<Self> {
        Self::parse_header(packing, bytes).ok_or(Error::Damaged { expected: "a packed node" })
    }

    fn parse_header(packing: Packing, mut bytes: Vec<u8>) -> Option<Self> {
        let len = bytes.len();
        let rest = &mut &bytes[..];
        if packing == Packing::Intset {
            let width = take_length(rest, 4).filter(|width| matches!(width, 2 | 4 | 8))?;
            let left_count = Some(take_length(rest, 4)?);
            return Some(Self { packing, index: len - rest.len(), bytes, width, left_count });
        }
        let declared_len = take_length(rest, 4)?;
        if packing == Packing::Ziplist {
            take_length(rest, 4)?;
        }
        let count = take_length(rest, 2)?;
        if declared_len != len || rest.last() != Some(&END) {
            return None;
        }
        let index = len - rest.len();
        let left_count = (count != usize::from(u16::MAX)).then_some(count);
        bytes.pop();
        Some(Self { packing, bytes, index, width: 0, left_count })
    }

    /// Returns whether another word follows.
    pub(super) fn has_more(&self) -> Result<bool> {
        let has_more = self.index < self.bytes.len();
        let agrees = self.left_count.is_none_or(|count| has_more == (count > 0));
        ensure(agrees, "as many elements as their node announces")?;
        Ok(has_more)
    }

    fn word(&mut self) -> Result<Word<'_>> {
        ensure(self.has_more()?, "another element of a node")?;
        self.left_count = self.left_count.map(|count| count - 1);
        let rest = &mut self.bytes.split_at(self.index).1;
        let word = match self.packing {
            Packing::Intset => take_integer(rest, self.width),
            Packing::Ziplist => take_from_ziplist(rest),
            Packing::Listpack => take_from_listpack(rest),
        };
        self.index = self.bytes.len() - rest.len();
        word.ok_or(Error::Damaged { expected: "an element of a node" })
    }

    pub(super) fn bytes(&mut self) -> Result<Vec<u8>> {
        Ok(match self.word()? {
            Word::Integer(number) => number.to_string().into(),
            Word::Bytes(bytes) => bytes.to_vec(),
        })
    }

    pub(super) fn integer(&mut self) -> Result<i64> {
        let number = match self.word()? {
            Word::Integer(number) => Some(number),
            Word::Bytes(bytes) => str::from_utf8(bytes).ok().and_then(|text| text.parse().ok()),
        };
        number.ok_or(Error::Damaged { expected: "an integer" })
    }

    pub(super) fn skip(&mut self, count: usize) -> Result<()> {
        (0..count).try_for_each(|_| self.word().map(drop))
    }
}

fn take_from_ziplist<'b>(rest: &mut &'b [u8]) -> Option<Word<'b>> {
    match *rest.split_off_first()? {
        END => return None,
        0xfe => _ = take_length(rest, 4)?,
        _ => {}
    }
    let tag = *rest.split_off_first()?;
    let len = match tag {
        0..0x40 => tag.into(),
        0x40..0x80 => usize::from(tag & 0x3f) << 8 | take_length(rest, 1)?,
        0x80 => u32::from_be_bytes(rest.split_off(..4)?.try_into().ok()?) as usize,
        0xfe => return take_integer(rest, 1),
        0xc0 => return take_integer(rest, 2),
        0xf0 => return take_integer(rest, 3),
        0xd0 => return take_integer(rest, 4),
        0xe0 => return take_integer(rest, 8),
        0xf1..=0xfd => return Some(Word::Integer((tag - 0xf1).into())),
        _ => return None,
    };
    rest.split_off(..len).map(Word::Bytes)
}

fn take_from_listpack<'b>(rest: &mut &'b [u8]) -> Option<Word<'b>> {
    let len_before = rest.len();
    let tag = *rest.split_off_first()?;
    let word = match tag {
        0..0x80 => Word::Integer(tag.into()),
        0x80..0xc0 => Word::Bytes(rest.split_off(..usize::from(tag & 0x3f))?),
        0xc0..0xe0 => {
            // The shifts sign-extend the 13-bit number.
            let bits = i16::from_be_bytes([tag, *rest.split_off_first()?]);
            Word::Integer((bits << 3 >> 3).into())
        }
        0xe0..0xf0 => {
            let len = usize::from(tag & 0x0f) << 8 | take_length(rest, 1)?;
            Word::Bytes(rest.split_off(..len)?)
        }
        0xf0 => {
            let len = take_length(rest, 4)?;
            Word::Bytes(rest.split_off(..len)?)
        }
        0xf1 => take_integer(rest, 2)?,
        0xf2 => take_integer(rest, 3)?,
        0xf3 => take_integer(rest, 4)?,
        0xf4 => take_integer(rest, 8)?,
        _ => return None,
    };
    // The word's own length follows, 7 bits per byte, most significant first. Some lengths have a
    // leading zero.
    let len = len_before - rest.len();
    let mut declared_len = 0;
    while declared_len < len {
        declared_len = declared_len << 7 | usize::from(rest.split_off_first()? & 0x7f);
    }
    (declared_len == len).then_some(word)
}

/// Takes an unsigned little-endian number of `len` bytes.
fn take_length(rest: &mut &[u8], len: usize) -> Option<usize> {
    Some(rest.split_off(..len)?.iter().rfold(0, |number, byte| number << 8 | usize::from(*byte)))
}

/// Takes a signed little-endian number of `len` bytes.
fn take_integer<'b>(rest: &mut &[u8], len: usize) -> Option<Word<'b>> {
    let (highest, others) = rest.split_off(..len)?.split_last()?;
    let highest = i64::from(highest.cast_signed());
    Some(Word::Integer(others.iter().rfold(highest, |number, byte| number << 8 | i64::from(*byte))))
}
