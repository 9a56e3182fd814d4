//! Large strings in pages, and access to the parts of any string (R91).
//!
//! A large string is cut into *chunks* of equal length. The chunks are the entries of a tree, keyed
//! by their numbers, so the string has a head and pages like a collection.
//! `record_names/paged_string.rs` describes the format.
//!
//! A chunk of zeros has no entry, and a `SET` makes the string one record again. Commands without a
//! range get the whole string, as do the line protocol, exports and backups. Like any string, a
//! string in pages must not begin with the reserved bytes (R51), because its backup could not be
//! restored otherwise.

use std::borrow::Cow;
use std::ops::Range;

use record_names::varint::put_number;
use record_names::{SinglePage, StringLayout, is_head, is_paged_string};

use crate::collection::{Collection, Database, Kind};
use crate::failure::{Failure, Outcome};
use crate::single_page;
use crate::source::DAMAGED;
use crate::tree::StoredHead;
use crate::value::PresentValue;

/// The size of a chunk in bytes. One chunk fills a leaf. Chunks are small because each field of a
/// `BITFIELD` may lie in a different chunk, and a Bloom filter sets up to 20 fields at once.
pub const CHUNK_LEN: u16 = 1000;

/// An edited string of up to this many bytes stays one record. A dense HyperLogLog is within this
/// limit.
pub const PLAIN_LEN_MAX: u16 = 16_000;

/// A string of which a command reads only what it needs.
pub trait Parts {
    /// Returns whether the key has a value. A key without one has an empty string.
    fn exists(&self) -> bool;

    /// Returns the length of the string.
    fn len(&self) -> usize;

    /// Returns the bytes in `range`, clipped to the string's length.
    fn read(&self, range: Range<usize>) -> Cow<'_, [u8]>;
}

/// Bytes that a command writes into a string. A string that is too short is padded with zeros.
#[derive(Debug)]
pub struct Patch<'c> {
    /// Where the bytes go.
    pub offset: usize,
    /// The new bytes.
    pub bytes: Cow<'c, [u8]>,
}

/// An open string in pages.
pub struct OpenString<'d, 'k> {
    database: &'d Database<'k>,
    chunks: Collection<'d>,
    layout: StringLayout,
    exists: bool,
}

/// The kind of value that a key holds.
enum Stored<'d> {
    Nothing,
    Plain(Vec<u8>),
    /// The chunks of a paged string, or `None` if its head is damaged.
    Paged(Option<Box<Collection<'d>>>),
    Collection,
}

/// Clips `range` to a string of `len` bytes.
#[inline]
pub fn within(range: Range<usize>, len: usize) -> Range<usize> {
    let end = range.end.min(len);
    range.start.min(end)..end
}

impl Parts for Option<PresentValue<'_>> {
    fn exists(&self) -> bool {
        self.is_some()
    }

    fn len(&self) -> usize {
        self.map_or(0, |current| current.value.len())
    }

    fn read(&self, range: Range<usize>) -> Cow<'_, [u8]> {
        let value = self.map_or(&[][..], |current| current.value);
        value.get(within(range, value.len())).unwrap_or_default().into()
    }
}

impl Patch<'_> {
    /// Returns the offset just after the patch's last byte.
    #[inline]
    pub fn end(&self) -> usize {
        self.offset + self.bytes.len()
    }

    /// Copies the overlapping bytes of the patch into `part`, which holds a string's bytes from
    /// `offset` on.
    pub fn copy_into(&self, offset: usize, part: &mut [u8]) {
        let from = self.bytes.get(offset.saturating_sub(self.offset)..).unwrap_or_default();
        let to = part.get_mut(self.offset.saturating_sub(offset)..).unwrap_or_default();
        let len = from.len().min(to.len());
        to.split_at_mut(len).0.copy_from_slice(from.split_at(len).0);
    }
}

fn key_of(chunk_number: usize) -> [u8; 4] {
    u32::try_from(chunk_number).unwrap_or(u32::MAX).to_be_bytes()
}

impl<'k> Database<'k> {
    /// Returns a key's value if that is a string.
    pub fn string(&self, key: &[u8]) -> Outcome<Option<Vec<u8>>> {
        match self.find_string(key)? {
            (Stored::Nothing | Stored::Collection, _) => Ok(None),
            (Stored::Plain(value), _) => Ok(Some(value)),
            (Stored::Paged(chunks), _) => self.open_chunks(chunks)?.read_all().map(Some),
        }
    }

    /// Opens a key's string. If the string is a single record or does not exist, it moves into
    /// pages when it is saved.
    ///
    /// # Errors
    /// `WRONGTYPE`, if the key has a collection.
    pub fn open_string(&self, key: &[u8]) -> Outcome<OpenString<'_, 'k>> {
        let (stored, expires_at_ms) = self.find_string(key)?;
        let value = match stored {
            Stored::Collection => return Err(Failure::WRONG_TYPE),
            Stored::Paged(chunks) => return self.open_chunks(chunks),
            Stored::Nothing => None,
            Stored::Plain(value) => Some(value),
        };
        let mut string = OpenString {
            database: self,
            chunks: self.create(key, Kind::String),
            layout: StringLayout { len: 0, chunk_len: self.settings.chunk_len.into() },
            exists: value.is_some(),
        };
        string.chunks.expires_at_ms = expires_at_ms;
        if let Some(value) = value {
            string.chunks.hold_item(value.len());
            string.write(&Patch { offset: 0, bytes: value.into() })?;
        }
        Ok(string)
    }

    /// Returns a key's value and its expiry time. A string in a single page is returned as `Plain`.
    /// So an edit divides the string into new pages, and never changes that single page.
    fn find_string(&self, key: &[u8]) -> Outcome<(Stored<'_>, Option<u64>)> {
        let mut found = (Stored::Nothing, None);
        let mut page = None;
        let name = self.settings.name(key);
        self.look(&name, |PresentValue { value, expires_at_ms }| {
            let stored = if is_paged_string(value) {
                page = SinglePage::in_head(value);
                let head = StoredHead::parse(value);
                Stored::Paged(
                    head.and_then(|head| self.collection(&name, &head, expires_at_ms))
                        .map(Box::new),
                )
            } else if is_head(value) {
                Stored::Collection
            } else {
                Stored::Plain(value.to_vec())
            };
            found = (stored, expires_at_ms);
        })?;
        if let Some(page) = page {
            let keys = &mut **self.access.keyspace.borrow_mut();
            if let Some(value) = single_page::look_at(keys, page, <[u8]>::to_vec)? {
                found.0 = Stored::Plain(value);
            }
        }
        Ok(found)
    }

    fn open_chunks<'d>(
        &'d self,
        chunks: Option<Box<Collection<'d>>>,
    ) -> Outcome<OpenString<'d, 'k>> {
        let chunks = *chunks.ok_or(DAMAGED)?;
        let layout = StringLayout::parse(chunks.meta()).ok_or(DAMAGED)?;
        Ok(OpenString { database: self, chunks, layout, exists: true })
    }

    /// Counts bytes of a string that the command is about to read or write.
    fn expect_string(&self, len: usize) -> Outcome<()> {
        let expected = self.access.keyspace.borrow_mut().expect_string(len);
        self.access.note(expected);
        self.check()
    }
}

impl OpenString<'_, '_> {
    /// Returns when the string expires.
    #[inline]
    pub fn expires_at_ms(&self) -> Option<u64> {
        self.chunks.expires_at_ms
    }

    /// Returns the whole string.
    #[inline]
    pub fn read_all(&self) -> Outcome<Vec<u8>> {
        let value = self.read(0..self.layout.len).into_owned();
        self.database.check().map(|()| value)
    }

    /// Writes bytes into the string.
    pub fn write(&mut self, patch: &Patch<'_>) -> Outcome<()> {
        self.database.expect_string(patch.bytes.len())?;
        self.layout.len = self.layout.len.max(patch.end());
        if patch.bytes.is_empty() {
            return Ok(());
        }
        let chunk_len = self.layout.chunk_len;
        for number in patch.offset / chunk_len..patch.end().div_ceil(chunk_len) {
            let key = key_of(number);
            let start = number * chunk_len;
            let is_covered = patch.offset <= start && start + chunk_len <= patch.end();
            let old = if is_covered { None } else { self.chunks.main.find(&key).1 };
            let mut chunk = old.unwrap_or_default();
            chunk.resize(chunk_len, 0);
            patch.copy_into(start, &mut chunk);
            match chunk.iter().rposition(|byte| *byte != 0) {
                Some(last) => self.chunks.main.put(&key, chunk.split_at(last + 1).0),
                None => self.chunks.main.remove(&key),
            };
            self.database.check()?;
        }
        Ok(())
    }

    /// Stores the changed pages and the head. The head is written even if no byte has changed, as a
    /// string in one record would be.
    pub fn save(mut self) -> Outcome<()> {
        let mut meta = Vec::new();
        put_number(self.layout.len as u64, &mut meta);
        put_number(self.layout.chunk_len as u64, &mut meta);
        self.chunks.set_meta(&meta);
        self.database.save(self.chunks)
    }
}

impl Parts for OpenString<'_, '_> {
    fn exists(&self) -> bool {
        self.exists
    }

    fn len(&self) -> usize {
        self.layout.len
    }

    /// Returns no bytes after a failure. The database then holds the command's error.
    fn read(&self, range: Range<usize>) -> Cow<'_, [u8]> {
        let Self { database, layout, .. } = *self;
        let range = within(range, layout.len);
        let len = range.len();
        if len == 0 || database.expect_string(len).and_then(|()| database.collect(len)).is_err() {
            return Cow::default();
        }
        let tree = &self.chunks.main;
        let mut part = vec![0; len];
        let first = range.start / layout.chunk_len;
        let last = (range.end - 1) / layout.chunk_len;
        let (first_rank, first_chunk) = tree.find(&key_of(first));
        if first < last {
            let (last_rank, last_chunk) = tree.find(&key_of(last));
            let end_rank = last_rank + usize::from(last_chunk.is_some());
            tree.pass(first_rank..end_rank, |key, chunk| {
                layout.copy_chunk(key, chunk, range.start, &mut part);
            });
        } else if let Some(chunk) = first_chunk {
            layout.copy_chunk(&key_of(first), &chunk, range.start, &mut part);
        }
        part.into()
    }
}
