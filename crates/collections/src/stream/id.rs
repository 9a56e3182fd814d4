//! The ids of entries: milliseconds, and a sequence number.

use core::fmt::NumBuffer;
use std::ops::RangeInclusive;

use resp::Writer;

use crate::failure::Outcome;

const INVALID: &str = "ERR Invalid stream ID specified as stream command argument";

/// The maximum length of an id's text in Redis.
const TEXT_LEN_MAX: usize = 127;

/// An entry's id. The upper 64 bits are the milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Id(u128);

impl Id {
    /// The lowest id, `0-0`.
    pub const MIN: Self = Self(0);
    /// The highest id.
    pub const MAX: Self = Self(u128::MAX);

    /// Returns the id `ms-sequence`.
    #[inline]
    pub fn new(ms: u64, sequence: u64) -> Self {
        Self(u128::from(ms) << 64 | u128::from(sequence))
    }

    /// Returns the id's milliseconds.
    #[inline]
    pub fn ms(self) -> u64 {
        (self.0 >> 64) as u64
    }

    /// Returns the next id, or `None` after the highest.
    #[inline]
    pub fn next(self) -> Option<Self> {
        self.0.checked_add(1).map(Self)
    }

    /// Parses `5-1`, or `5` as `5-0`.
    #[inline]
    pub fn parse(text: &[u8]) -> Outcome<Self> {
        Self::parse_with(text, 0)
    }

    fn parse_with(text: &[u8], missing_sequence: u64) -> Outcome<Self> {
        let number = |digits: &[u8]| str::from_utf8(digits.trim_ascii_start()).ok()?.parse().ok();
        let mut parts = text.splitn(2, |byte| *byte == b'-').map(number);
        match (parts.next().flatten(), parts.next().unwrap_or(Some(missing_sequence))) {
            (Some(ms), Some(sequence)) if text.len() <= TEXT_LEN_MAX => Ok(Self::new(ms, sequence)),
            _ => Err(INVALID.into()),
        }
    }

    /// Like `parse`, but also accepts `-` and `+`, the lowest and the highest id.
    pub fn parse_bound(text: &[u8], missing_sequence: u64) -> Outcome<Self> {
        match text {
            b"-" => Ok(Self::MIN),
            b"+" => Ok(Self::MAX),
            _ => Self::parse_with(text, missing_sequence),
        }
    }

    /// Parses the first id of a range. A leading `(` excludes the id.
    #[inline]
    pub fn parse_start(text: &[u8]) -> Outcome<Self> {
        let Some(excluded) = text.strip_prefix(b"(") else { return Self::parse_bound(text, 0) };
        Self::parse(excluded)?.next().ok_or("ERR invalid start ID for the interval".into())
    }

    /// Parses the bounds of `XRANGE`. A leading `(` excludes its bound.
    pub fn parse_range(start: &[u8], end: &[u8]) -> Outcome<RangeInclusive<Self>> {
        let start = Self::parse_start(start)?;
        let Some(excluded) = end.strip_prefix(b"(") else {
            return Ok(start..=Self::parse_bound(end, u64::MAX)?);
        };
        let end = Self::parse_with(excluded, u64::MAX)?.0.checked_sub(1);
        end.map(|end| start..=Self(end)).ok_or("ERR invalid end ID for the interval".into())
    }

    /// Returns the id's stored bytes, which sort in the order of the ids.
    #[inline]
    pub fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// Takes an id from the front of `bytes`.
    #[inline]
    pub fn take(bytes: &mut &[u8]) -> Self {
        Self::ending(bytes.split_off(..size_of::<Self>()).unwrap_or_default())
    }

    /// Returns the id with which a key ends.
    #[inline]
    pub fn ending(key: &[u8]) -> Self {
        key.last_chunk().map_or(Self::MIN, |bytes| Self(u128::from_be_bytes(*bytes)))
    }

    /// Writes the id as a reply.
    #[inline]
    pub fn write(self, out: &mut Writer<'_>) {
        let ms_digits = &mut NumBuffer::new();
        let sequence_digits = &mut NumBuffer::new();
        let parts =
            [self.ms().format_into(ms_digits), "-", self.sequence().format_into(sequence_digits)];
        out.bulk_of(parts.iter().map(|part| part.len()).sum(), |text| {
            parts.iter().for_each(|part| text.extend_from_slice(part.as_bytes()));
        });
    }

    #[inline]
    #[allow(clippy::cast_possible_truncation, reason = "it is the lower half")]
    fn sequence(self) -> u64 {
        self.0 as u64
    }
}
