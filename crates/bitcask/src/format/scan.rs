//! Reads a data file from front to back, and continues after damage.
//!
//! A record with a valid head is returned even if its value is damaged, because the head gives its
//! key and its length. After a damaged head, the scan tries every offset until it finds another
//! valid head, however far away that is.

use crate::error::Result;
use crate::format::codec::to_usize;
use crate::format::data_file::{DataFile, FILE_HEADER_LEN};
use crate::format::record::{HEAD_LEN_MAX, HEADER_LEN, Head, Seed, is_plausible};
use crate::rules::damage;

/// Bytes read at once.
const CHUNK_LEN: usize = 256 * 1024;

/// What a scan finds at an offset of a data file.
#[derive(Debug)]
pub(crate) enum Item<'a> {
    /// A record with a valid head.
    Record(Head<'a>),
    /// A run of this many bytes that are not a valid record.
    Damage(u64),
}

/// The location of a record's value, and the checksum that it was written with.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ValuePlace {
    offset: u64,
    len: usize,
    crc: u32,
}

impl ValuePlace {
    /// Returns the location of the value whose record begins at `at`.
    pub(crate) fn of(head: &Head<'_>, at: u64) -> Self {
        Self { offset: at + head.len() as u64, len: head.value_len as usize, crc: head.value_crc }
    }
}

/// A reading position in a data file.
#[derive(Debug)]
pub(crate) struct Scan<'f> {
    file: &'f DataFile,
    end: u64,
    /// The offset of the next item.
    offset: u64,
    window: Window,
}

/// The part of the file that is buffered in memory.
#[derive(Debug)]
struct Window {
    buf: Vec<u8>,
    start: u64,
    len: usize,
}

impl Window {
    /// Returns the bytes from `offset` on: at least `want_len` of them, unless `end` comes first.
    fn bytes(&mut self, file: &DataFile, offset: u64, want_len: usize, end: u64) -> Result<&[u8]> {
        let left_len = to_usize(end.saturating_sub(offset));
        let want_len = want_len.min(left_len);
        let is_here =
            offset >= self.start && offset + want_len as u64 <= self.start + self.len as u64;
        if !is_here {
            let load_len = want_len.max(CHUNK_LEN.min(left_len));
            if self.buf.len() < load_len {
                self.buf.resize(load_len, 0);
            }
            let place = self.buf.get_mut(..load_len).unwrap_or_default();
            let read_len = file.read(place, offset).inspect_err(|_| file.note_suspect())?;
            (self.start, self.len) = (offset, read_len);
        }
        let from = to_usize(offset - self.start);
        Ok(self.buf.get(from..self.len).unwrap_or_default())
    }
}

impl<'f> Scan<'f> {
    /// Returns a scan from the first record of `file` to the offset `end`.
    pub(crate) fn new(file: &'f DataFile, end: u64) -> Self {
        let window = Window { buf: Vec::new(), start: 0, len: 0 };
        Self { file, end, offset: FILE_HEADER_LEN, window }
    }

    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the next item with its offset, or `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<(u64, Item<'_>)>> {
        let at = self.offset;
        if at >= self.end {
            return Ok(None);
        }
        let seed = self.file.seed;
        let is_record = self.head_at(at, seed)?.is_some();
        if !is_record {
            self.offset = self.search(damage::search_start(at + 1, self.end), seed)?;
            return Ok(Some((at, Item::Damage(self.offset - at))));
        }
        let end = self.end;
        let (offset, file) = (&mut self.offset, self.file);
        let bytes = self.window.bytes(file, at, HEADER_LEN, end)?;
        let Some(head) = Head::decode(bytes) else { unreachable!("it was just read") };
        // Return the record even if its value is cut off by the end, because its head still gives
        // the key.
        *offset = (at + head.record_len() as u64).min(end);
        Ok(Some((at, Item::Record(head))))
    }

    /// Returns the upcoming heads that are already in memory. Their checksums are not verified, so
    /// the caller must not rely on them.
    pub(crate) fn peek(&self) -> impl Iterator<Item = Head<'_>> {
        let Window { buf, start, len } = &self.window;
        let mut at = to_usize(self.offset.saturating_sub(*start));
        std::iter::from_fn(move || {
            Head::decode(buf.get(at..*len)?).inspect(|head| at += head.record_len())
        })
    }

    /// Returns `Some` if there is a valid head at `at`. Tries with few bytes first, which saves a
    /// read for each large value.
    fn head_at(&mut self, at: u64, seed: Seed) -> Result<Option<()>> {
        for want_len in [HEADER_LEN, HEAD_LEN_MAX] {
            let bytes = self.window.bytes(self.file, at, want_len, self.end)?;
            if Head::parse(bytes, seed, at).is_some() {
                return Ok(Some(()));
            }
        }
        Ok(None)
    }

    /// Returns the offset of the next valid head at or after `from`, or else the scan's end.
    fn search(&mut self, from: u64, seed: Seed) -> Result<u64> {
        let mut at = from;
        while at < self.end {
            let bytes = self.window.bytes(self.file, at, HEADER_LEN, self.end)?;
            if is_plausible(bytes) && self.head_at(at, seed)?.is_some() {
                return Ok(at);
            }
            at += 1;
        }
        Ok(self.end)
    }

    /// Passes a value to `visit` in pieces, and then returns whether it matches its checksum.
    ///
    /// Merges and the scrub run alongside clients, which may be using all the spare memory (R78).
    /// So they never load a large value all at once.
    pub(crate) fn read_value(
        &mut self,
        value: ValuePlace,
        mut visit: impl FnMut(&[u8]) -> Result<()>,
    ) -> Result<bool> {
        let mut hasher = crc32fast::Hasher::new();
        for done_len in (0..value.len).step_by(CHUNK_LEN) {
            let piece_len = (value.len - done_len).min(CHUNK_LEN);
            let piece = self.bytes_at(value.offset + done_len as u64, piece_len)?;
            if piece.len() < piece_len {
                return Ok(false);
            }
            hasher.update(piece);
            visit(piece)?;
        }
        Ok(hasher.finalize() == value.crc)
    }

    /// Returns whether a value matches its checksum.
    pub(crate) fn check_value(&mut self, value: ValuePlace) -> Result<bool> {
        self.read_value(value, |_| Ok(()))
    }

    /// Returns the `len` bytes at `at`, or fewer if the file ends first.
    pub(crate) fn bytes_at(&mut self, at: u64, len: usize) -> Result<&[u8]> {
        let bytes = self.window.bytes(self.file, at, len, self.end)?;
        Ok(bytes.get(..len).unwrap_or(bytes))
    }
}
