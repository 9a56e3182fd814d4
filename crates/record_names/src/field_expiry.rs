//! The trailer in the head of a hash that has expiring fields (R73). Other heads end with their
//! roots. `collections/tree/head.rs` describes the bytes before the trailer.
//!
//! ```text
//! earliest deadline 8 | latest deadline, if all fields have one 8 | the key's own deadline 8
//! ```
//!
//! The times are big-endian Unix milliseconds, and 0 means none. The head's record expires at the
//! earlier of the last two, so the hash vanishes with its last field.

use bitcask::reserved::{EXPIRING_HASH, PREFIX};

use crate::PagesId;
use crate::varint::{take_bytes, take_number};

/// The summary of expiring fields in the head of a hash. Times are Unix milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FieldExpiry {
    /// The earliest deadline of a stored field. It may have passed.
    pub first_ms: u64,
    /// The latest deadline, unless some field has none.
    pub last_ms: Option<u64>,
    /// The deadline of the key itself, which `TTL` shows.
    pub key_ms: Option<u64>,
}

/// When a stored value and its fields expire or have expired. Times are Unix milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deadlines {
    /// The deadline of the value's record.
    pub value_ms: Option<u64>,
    /// The earliest deadline of a stored field, if the value is a hash.
    pub first_field_ms: Option<u64>,
}

impl Deadlines {
    /// Returns the deadlines of a record that expires at `value_ms`, and has these expiring fields.
    #[must_use]
    pub fn new(value_ms: Option<u64>, fields: Option<FieldExpiry>) -> Self {
        Self { value_ms, first_field_ms: fields.map(|fields| fields.first_ms) }
    }
}

impl FieldExpiry {
    /// Returns the trailer if `value` is the head of a hash with expiring fields. Does not
    /// allocate.
    #[must_use]
    pub fn in_head(value: &[u8]) -> Option<Self> {
        let hash = value.strip_prefix(&PREFIX)?.strip_prefix(&[EXPIRING_HASH])?;
        let rest = &mut hash.get(size_of::<PagesId>()..)?;
        let _last_page = take_number(rest)?;
        let _page_count = take_number(rest)?;
        let _meta = take_bytes(rest)?;
        let _roots = [take_bytes(rest)?, take_bytes(rest)?];
        Self::parse(rest)
    }

    /// Parses a trailer. Returns `None` unless `bytes` are exactly one trailer.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let ([first, last, key], []) = bytes.as_chunks() else { return None };
        let time = |bytes: &[u8; 8]| match u64::from_be_bytes(*bytes) {
            0 => None,
            at_ms => Some(at_ms),
        };
        Some(Self { first_ms: time(first)?, last_ms: time(last), key_ms: time(key) })
    }

    /// Encodes the trailer.
    #[must_use]
    pub fn to_bytes(self) -> Vec<u8> {
        let times = [Some(self.first_ms), self.last_ms, self.key_ms];
        times.map(|at_ms| at_ms.unwrap_or(0).to_be_bytes()).concat()
    }

    /// Returns when the head's record expires.
    #[must_use]
    pub fn record_ms(self) -> Option<u64> {
        self.last_ms.into_iter().chain(self.key_ms).min()
    }

    /// Returns whether the last field expires before the key itself would.
    #[must_use]
    pub fn ends_with_last_field(self) -> bool {
        self.record_ms() != self.key_ms
    }
}
