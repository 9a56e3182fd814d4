//! Records: the entries of a data file.
//!
//! ```text
//! 0 header crc 4 | 4 value crc 4 | 8 lsn 8 | 16 generation 4 | 20 value length 4 | 24 key length 2 | 26 kind 1 | 27 flags 1
//! 28 extensions | key | value
//! ```
//!
//! There are two optional extensions, each announced by a flag. In order, they are the expiry time
//! (8 bytes, in milliseconds since 1970) and the request (17 bytes: client 8, number 8, outcome 1).
//! Everything before the value is the *head*.
//!
//! A third flag (4) says that the next record belongs to the same *atomic batch*. Recovery finds
//! all records of such a batch, or none.
//!
//! | kind | what it says |
//! |---|---|
//! | 1 put | the key has this value |
//! | 2 delete | the key has no value: a tombstone |
//! | 3 mark | the file was durable up to the offset in the lsn field |
//! | 4 lost | the key's newest record was damaged; the value says in which file and where |
//! | 5 request | a client's request that changed no key |
//! | 6 remembered | the request of a published record that a merge has removed (R24) |
//!
//! # Checksums
//!
//! * The **header crc** covers the rest of the head. It also depends on the store's id, the file's id and the record's offset, so a record in the
//!   wrong place is not valid.
//! * The **value crc** covers the value. It is computed before the append lock is taken. Merges
//!   copy it and never recompute it, so a damaged value stays detectable.
//!
//! If a value is damaged, its head still gives the key and the lsn. So a read of that key returns
//! an error and never an older value. If a head is damaged, readers search for the next valid one.
//!
//! # Marks
//!
//! A *mark* is a record that states the offset up to which the file was durable. The first record
//! after a sync is preceded by a mark. Recovery uses marks to classify bad bytes: before the
//! highest marked offset they are corruption, and after it they are a write that a crash tore. The
//! idea is from Alagappan et al., *Protocol-Aware Recovery*, FAST 2018.

use crate::format::codec::{Reader, put_at, to_u32};
use crate::lsn::Lsn;
use crate::rules::damage;
use crate::slot_id::Generation;
use crate::write::{Op, Request, Write};

/// Length of the fixed header, in bytes.
pub(crate) const HEADER_LEN: usize = 28;
const EXPIRY_FLAG: u8 = 1;
const REQUEST_FLAG: u8 = 2;
const MORE_FLAG: u8 = 4;
const FLAGS: u8 = EXPIRY_FLAG | REQUEST_FLAG | MORE_FLAG;
/// The offset of the flags in the header.
const FLAGS_OFFSET: usize = 27;
const EXPIRY_LEN: usize = 8;
/// The checksum of no bytes.
const EMPTY_CRC: u32 = 0;
/// Length of a request-only record, in bytes.
pub(crate) const REQUEST_RECORD_LEN: usize = HEADER_LEN + Request::LEN;
/// The most bytes before a record's key: the fixed header and both extensions.
pub(crate) const KEY_OFFSET_MAX: usize = HEADER_LEN + EXPIRY_LEN + Request::LEN;
/// The longest head (fixed header, extensions, key), in bytes. A reader may need this many bytes
/// before it can verify the lengths in a header.
pub(crate) const HEAD_LEN_MAX: usize = KEY_OFFSET_MAX + u16::MAX as usize;
/// The longest value that a header may claim, in bytes. It covers
/// [`Config::VALUE_LEN_CEILING`](crate::Config).
const VALUE_LEN_CEILING: u32 = 1 << 27;

/// Returns when the record at the start of `bytes` expires, in milliseconds since 1970, without reading the rest of its head.
pub(crate) fn expiry_of(bytes: &[u8]) -> Option<u64> {
    bytes.get(FLAGS_OFFSET).filter(|flags| *flags & EXPIRY_FLAG != 0)?;
    Reader::new(bytes.get(HEADER_LEN..)?).u64()
}

/// The kind of a record. See the module's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Put = 1,
    Delete = 2,
    Mark = 3,
    Lost = 4,
    Request = 5,
    Remembered = 6,
}

impl Kind {
    fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Put),
            2 => Some(Self::Delete),
            3 => Some(Self::Mark),
            4 => Some(Self::Lost),
            5 => Some(Self::Request),
            6 => Some(Self::Remembered),
            _ => None,
        }
    }

    /// Returns whether a record of this kind is a request id and nothing else.
    pub(crate) fn is_request_only(self) -> bool {
        matches!(self, Self::Request | Self::Remembered)
    }
}

/// The identity of a data file, mixed into every header crc in it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seed(u32);

impl Seed {
    pub(crate) fn new(store_id: u128, file: u32) -> Self {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&store_id.to_le_bytes());
        hasher.update(&file.to_le_bytes());
        Self(hasher.finalize())
    }

    pub(crate) fn crc(self, offset: u64, bytes: &[u8]) -> u32 {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.0);
        let offset = damage::covered_offset(offset).to_le_bytes();
        // Join the offset and the head, and hash them in one call. A separate call for the offset
        // would take as long as hashing a typical head.
        let mut joined = [0; 128];
        let (first, rest) = bytes.split_at(bytes.len().min(joined.len() - offset.len()));
        put_at(&mut joined, 0, &offset);
        put_at(&mut joined, offset.len(), first);
        hasher.update(joined.get(..offset.len() + first.len()).unwrap_or_default());
        if !rest.is_empty() {
            hasher.update(rest);
        }
        hasher.finalize()
    }
}

/// A record's head: everything but the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head<'a> {
    pub(crate) kind: Kind,
    pub(crate) generation: Generation,
    pub(crate) lsn: Lsn,
    pub(crate) key: &'a [u8],
    pub(crate) expires_at_ms: Option<u64>,
    pub(crate) request: Option<Request>,
    /// Whether the next record belongs to the same atomic batch.
    pub(crate) has_more: bool,
    pub(crate) value_len: u32,
    pub(crate) value_crc: u32,
}

impl<'a> Head<'a> {
    /// Parses and verifies the head at the start of `bytes`, which were read from the file offset
    /// `offset`. Returns `None` if the head is damaged or incomplete.
    pub(crate) fn parse(bytes: &'a [u8], seed: Seed, offset: u64) -> Option<Self> {
        let (crc, covered) = bytes.split_first_chunk::<4>()?;
        let head = Self::decode(bytes)?;
        let covered = covered.get(..head.len() - crc.len())?;
        (u32::from_le_bytes(*crc) == seed.crc(offset, covered)).then_some(head)
    }

    /// Decodes the head at the start of `bytes` without verifying its checksum. For records that
    /// were verified before.
    #[inline(always)]
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<Self> {
        let (fixed, rest) = bytes.split_first_chunk::<HEADER_LEN>()?;
        let mut reader = Reader::new(fixed);
        reader.u32()?;
        let value_crc = reader.u32()?;
        let lsn = Lsn(reader.u64()?);
        let generation = Generation(reader.u32()?);
        let value_len = reader.u32().filter(|len| *len <= VALUE_LEN_CEILING)?;
        let key_len = usize::from(reader.u16()?);
        let kind = Kind::from_byte(reader.u8()?)?;
        let flags = reader.u8().filter(|flags| flags & !FLAGS == 0)?;
        let mut reader = Reader::new(rest);
        let expires_at_ms = if flags & EXPIRY_FLAG == 0 { None } else { Some(reader.u64()?) };
        let has_request = flags & REQUEST_FLAG != 0;
        let request = if has_request { Some(Request::read(&mut reader)?) } else { None };
        let key = reader.bytes(key_len)?;
        let is_request_only = flags == REQUEST_FLAG && key_len == 0 && value_len == 0;
        (is_request_only || !kind.is_request_only()).then_some(Self {
            kind,
            generation,
            lsn,
            key,
            expires_at_ms,
            request,
            has_more: flags & MORE_FLAG != 0,
            value_len,
            value_crc,
        })
    }

    fn flags(&self) -> u8 {
        let expiry = if self.expires_at_ms.is_some() { EXPIRY_FLAG } else { 0 };
        let request = if self.request.is_some() { REQUEST_FLAG } else { 0 };
        expiry | request | if self.has_more { MORE_FLAG } else { 0 }
    }

    /// Returns the length of the head, in bytes.
    pub(crate) fn len(&self) -> usize {
        head_len(self.flags(), self.key.len())
    }

    /// Returns the length of the whole record, in bytes.
    pub(crate) fn record_len(&self) -> usize {
        self.len() + self.value_len as usize
    }

    /// Returns whether `value` matches the head's value checksum.
    pub(crate) fn is_value_whole(&self, value: &[u8]) -> bool {
        crc32fast::hash(value) == self.value_crc
    }

    /// Encodes the fixed header. Its crc stays zero until [`stamp`] fills it in, once the record's
    /// offset is known.
    #[inline]
    pub(crate) fn fixed_header(&self) -> [u8; HEADER_LEN] {
        let mut fixed = [0; HEADER_LEN];
        put_at(&mut fixed, 4, &self.value_crc.to_le_bytes());
        put_at(&mut fixed, 8, &self.lsn.0.to_le_bytes());
        put_at(&mut fixed, 16, &self.generation.0.to_le_bytes());
        put_at(&mut fixed, 20, &self.value_len.to_le_bytes());
        let key_len = u16::try_from(self.key.len()).unwrap_or(u16::MAX);
        put_at(&mut fixed, 24, &key_len.to_le_bytes());
        put_at(&mut fixed, 26, &[self.kind as u8, self.flags()]);
        fixed
    }

    /// Appends the record to `out`, without its header crc.
    #[inline(always)]
    pub(crate) fn encode(&self, value: &[u8], out: &mut Vec<u8>) {
        out.reserve(self.record_len());
        out.extend_from_slice(&self.fixed_header());
        if let Some(expires_at_ms) = self.expires_at_ms {
            out.extend_from_slice(&expires_at_ms.to_le_bytes());
        }
        if let Some(request) = self.request {
            out.extend_from_slice(&request.encode());
        }
        out.extend_from_slice(self.key);
        out.extend_from_slice(value);
    }

    /// Returns the head of `write` in its slot's `generation`, and the value.
    ///
    /// # Panics
    /// If a request-only write has no request, or has a key or an expiry time.
    pub(crate) fn of_write(write: &Write<'a>, generation: Generation) -> (Self, &'a [u8]) {
        let (kind, value) = match write.op {
            Op::Put(value) => (Kind::Put, value),
            Op::Delete => (Kind::Delete, &[][..]),
            Op::Request => (Kind::Request, &[][..]),
        };
        let is_request_only =
            write.request.is_some() && write.key.is_empty() && write.expires_at_ms.is_none();
        assert!(
            is_request_only || !kind.is_request_only(),
            "a request id alone is all that it has"
        );
        let head = Self {
            kind,
            generation,
            lsn: write.lsn,
            key: write.key,
            expires_at_ms: write.expires_at_ms,
            request: write.request,
            has_more: false,
            value_len: to_u32(value.len()),
            value_crc: crc32fast::hash(value),
        };
        (head, value)
    }

    /// Returns the mark that says the file was durable up to the offset `upto`.
    pub(crate) fn mark(upto: u64) -> Self {
        Self::bare(Kind::Mark, Generation(0), Lsn(upto))
    }

    /// Returns the head of a *remembered* record, which preserves a client's newest request after
    /// the record that carried it was dropped.
    pub(crate) fn remembered(request: Request, generation: Generation, lsn: Lsn) -> Self {
        Self { request: Some(request), ..Self::bare(Kind::Remembered, generation, lsn) }
    }

    /// Returns the head of the tombstone that replaces this expired record. It has the same key and
    /// lsn.
    pub(crate) fn tombstone(&self) -> Self {
        Self {
            kind: Kind::Delete,
            expires_at_ms: None,
            value_len: 0,
            value_crc: EMPTY_CRC,
            ..*self
        }
    }

    /// Returns a head without key, value and extensions.
    fn bare(kind: Kind, generation: Generation, lsn: Lsn) -> Self {
        Self {
            kind,
            generation,
            lsn,
            key: &[],
            expires_at_ms: None,
            request: None,
            has_more: false,
            value_len: 0,
            value_crc: EMPTY_CRC,
        }
    }
}

/// Sets the flag in an encoded record which says that the next record belongs to the same atomic
/// batch. Must be called before the header crc is filled in.
pub(crate) fn mark_more(bytes: &mut [u8]) {
    if let Some(flags) = bytes.get_mut(FLAGS_OFFSET) {
        *flags |= MORE_FLAG;
    }
}

/// Returns the length of a head with these flags and a key of this length, in bytes.
pub(crate) fn head_len(flags: u8, key_len: usize) -> usize {
    let expiry_len = if flags & EXPIRY_FLAG == 0 { 0 } else { EXPIRY_LEN };
    let request_len = if flags & REQUEST_FLAG == 0 { 0 } else { Request::LEN };
    HEADER_LEN + expiry_len + request_len + key_len
}

/// Returns whether `bytes` could be the start of a record. Searches use this as a cheap filter
/// before the checksum.
pub(crate) fn is_plausible(bytes: &[u8]) -> bool {
    let kind_and_flags = bytes.get(HEADER_LEN - 2..HEADER_LEN);
    matches!(kind_and_flags, Some(&[kind @ 1..=6, flags]) if kind > 0 && flags & !FLAGS == 0)
}

/// Fills in the header crc of the record at the start of `bytes`, for the file offset `offset`. The
/// record's head has `head_len` bytes.
pub(crate) fn stamp(bytes: &mut [u8], head_len: usize, seed: Seed, offset: u64) {
    let crc = bytes.get(4..head_len).map_or(0, |covered| seed.crc(offset, covered));
    put_at(bytes, 0, &crc.to_le_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn full() -> Head<'static> {
        Head {
            kind: Kind::Put,
            generation: Generation(0x0070_0003),
            lsn: Lsn::new(2, 5),
            key: b"key",
            expires_at_ms: Some(99),
            request: Some(Request { client: 7, number: 8, outcome: 1 }),
            has_more: true,
            value_len: 5,
            value_crc: crc32fast::hash(b"value"),
        }
    }

    fn encoded(head: &Head<'_>, value: &[u8], seed: Seed, offset: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        head.encode(value, &mut bytes);
        stamp(&mut bytes, head.len(), seed, offset);
        bytes
    }

    #[test]
    fn a_record_comes_back_as_it_was_written() {
        let seed = Seed::new(1, 2);
        let head = full();
        let bytes = encoded(&head, b"value", seed, 32);
        assert_eq!(bytes.len(), head.record_len());
        assert_eq!(Head::parse(&bytes, seed, 32), Some(head));
        assert!(head.is_value_whole(&bytes[head.len()..]));
        assert!(is_plausible(&bytes));
    }

    #[test]
    fn the_bytes_of_a_record_are_fixed() {
        let write = Write::put(crate::SlotId::new(1).unwrap(), Lsn::new(1, 1), b"k", b"v");
        let (head, value) = Head::of_write(&write, Generation(0x0010_0001));
        let bytes = encoded(&head, value, Seed::new(1, 1), 32);
        let text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(&text[16..], "0100000000010000010010000100000001000100".to_owned() + "6b76");
    }

    #[test]
    fn a_request_only_record_has_fixed_bytes_and_neither_key_nor_value() {
        let request = Request { client: 7, number: 8, outcome: 1 };
        let head = Head::remembered(request, Generation(0x0010_0001), Lsn::new(1, 1));
        let bytes = encoded(&head, b"", Seed::new(1, 1), 32);
        let text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let rest = "0700000000000000080000000000000001";
        assert_eq!(&text[16..], "0100000000010000010010000000000000000602".to_owned() + rest);
        assert_eq!(bytes.len(), REQUEST_RECORD_LEN);
        assert!(is_plausible(&bytes));
        let seed = Seed::new(1, 1);
        for kind in [Kind::Request, Kind::Remembered] {
            let good = Head { kind, ..head };
            assert_eq!(Head::parse(&encoded(&good, b"", seed, 32), seed, 32), Some(good));
            for bad in [
                Head { key: b"k", ..good },
                Head { value_len: 1, ..good },
                Head { expires_at_ms: Some(1), ..good },
                Head { request: None, ..good },
            ] {
                assert_eq!(Head::parse(&encoded(&bad, b"v", seed, 32), seed, 32), None);
            }
        }
    }

    #[test]
    fn a_record_in_another_file_or_at_another_offset_is_rejected() {
        let seed = Seed::new(1, 2);
        let bytes = encoded(&full(), b"value", seed, 32);
        for (seed, offset) in [(seed, 33), (Seed::new(1, 3), 32), (Seed::new(2, 2), 32)] {
            assert_eq!(Head::parse(&bytes, seed, offset), None);
        }
    }

    #[test]
    fn any_flipped_bit_of_the_head_and_any_cut_is_noticed() {
        let seed = Seed::new(1, 2);
        let head = full();
        let whole = encoded(&head, b"value", seed, 32);
        for at in 0..head.len() * 8 {
            let mut bytes = whole.clone();
            bytes[at / 8] ^= 1 << (at % 8);
            assert_eq!(Head::parse(&bytes, seed, 32), None, "bit {at}");
        }
        for len in 0..head.len() {
            assert_eq!(Head::parse(&whole[..len], seed, 32), None, "cut at {len}");
        }
    }
}
