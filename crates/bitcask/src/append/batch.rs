//! Batches: writes that are encoded before the append lock is taken, and appended together.

use std::ops::Range;
use std::sync::Arc;

use crate::append::durability::Position;
use crate::format::codec::{put_at, to_u32, to_usize};
use crate::format::data_file::{DataFile, Footer};
use crate::format::manifest::Version;
use crate::format::record::{HEADER_LEN, Head, KEY_OFFSET_MAX, Kind, mark_more, stamp};
use crate::format::record_info::{Content, RecordInfo};
use crate::found::Found;
use crate::keydir::entry::{Entry, EntryInfo};
use crate::lsn::Lsn;
use crate::reserved::{
    FIRST_HIGH_DATABASE, Space, cleared_database, has_expiring_fields, is_buffered_list,
    is_document, is_paged_string, is_pinned, is_reserved,
};
use crate::slot_id::{Generation, SlotId};
use crate::write::{Op, Request, Write};

/// Bytes that are kept for the next writes: those of a usual batch.
const KEPT_LEN: usize = 64 * 1024;

/// Encoded records, with room for a mark before them.
#[derive(Debug)]
pub(crate) struct Batch {
    bytes: Vec<u8>,
    records: Vec<Placed>,
    has_put: bool,
    /// Whether it may use the reserve though a put is among it (R8).
    uses_reserve: bool,
    /// The version that the folder must have before it is appended.
    pub(crate) version: Version,
}

/// One record of a batch.
#[derive(Clone, Debug)]
struct Placed {
    generation: Generation,
    lsn: Lsn,
    bytes: Range<usize>,
    key: Range<usize>,
    content: Content,
    space: Space,
    is_tombstone: bool,
    has_expiry: bool,
    has_request: bool,
}

impl Batch {
    /// Returns a batch with room for `count` records whose keys and values have `len` bytes.
    pub(crate) fn with_capacity(count: usize, len: usize) -> Self {
        let mut bytes = Vec::with_capacity(HEADER_LEN + len + KEY_OFFSET_MAX * count);
        bytes.resize(HEADER_LEN, 0);
        let records = Vec::with_capacity(count);
        Self { bytes, records, has_put: false, uses_reserve: false, version: Version::Plain }
    }

    /// Makes room for `count` more records whose keys and values have `len` bytes.
    pub(crate) fn reserve(&mut self, count: usize, len: usize) {
        self.bytes.reserve(len + KEY_OFFSET_MAX * count);
        self.records.reserve(count);
    }

    pub(crate) fn push(&mut self, write: &Write<'_>, generation: Generation) {
        if mutant!("overwrite in two records") && write.op != Op::Delete {
            let lsn = Lsn(write.lsn.0 - 1);
            self.push(&Write { lsn, op: Op::Delete, ..*write }, generation);
        }
        let (head, value) = Head::of_write(write, generation);
        self.push_record(&head, value);
    }

    #[inline]
    pub(crate) fn push_record(&mut self, head: &Head<'_>, value: &[u8]) {
        let start = self.bytes.len();
        head.encode(value, &mut self.bytes);
        let key_end = start + head.len();
        self.has_put |= head.kind == Kind::Put;
        let space = Space::of(head.key);
        self.version = self.version.max(match space {
            Space::Internal => match cleared_database(head.key) {
                Some(FIRST_HIGH_DATABASE..) => Version::HighDatabases,
                Some(1..) => Version::PagedStrings,
                _ => Version::ReservedKeys,
            },
            Space::Database(_) if is_document(value) => Version::Documents,
            Space::Database(FIRST_HIGH_DATABASE..) => Version::HighDatabases,
            Space::Database(_) if is_pinned(head.key) => Version::PinnedDatabases,
            Space::Database(0) if is_reserved(head.key) => Version::PagedStrings,
            Space::Database(0) if !is_reserved(value) => Version::Plain,
            Space::Database(_) if has_expiring_fields(value) => Version::ExpiringFields,
            Space::Database(_) if is_paged_string(value) || is_buffered_list(value) => {
                Version::PagedStrings
            }
            Space::Database(_) | Space::Page | Space::Anchor => Version::Collections,
        });
        self.records.push(Placed {
            generation: head.generation,
            lsn: head.lsn,
            bytes: start..self.bytes.len(),
            key: key_end - head.key.len()..key_end,
            content: if head.kind == Kind::Request { Content::Request } else { Content::Key },
            space,
            is_tombstone: head.kind == Kind::Delete,
            has_expiry: head.expires_at_ms.is_some(),
            has_request: head.request.is_some(),
        });
    }

    /// Returns the last record of a key.
    fn newest(&self, slot: SlotId, key: &[u8]) -> Option<&Placed> {
        let is_it = |record: &&Placed| {
            record.content == Content::Key
                && record.generation.slot() == slot
                && self.bytes.get(record.key.clone()) == Some(key)
        };
        self.records.iter().rev().find(is_it)
    }

    /// Returns the expiry and the request of a record. Most have neither, and are not looked at again.
    fn extensions(&self, record: &Placed) -> (Option<u64>, Option<Request>) {
        if !record.has_expiry && !record.has_request {
            return (None, None);
        }
        let head = self.bytes.get(record.bytes.clone()).and_then(Head::decode);
        head.map_or((None, None), |head| (head.expires_at_ms, head.request))
    }

    /// Takes everything out, and keeps the memory of up to `len` bytes.
    fn clear(&mut self, len: usize) {
        self.bytes.truncate(HEADER_LEN);
        self.bytes.shrink_to(len);
        self.records.clear();
        self.records.shrink_to(len / HEADER_LEN);
        (self.has_put, self.uses_reserve, self.version) = (false, false, Version::Plain);
    }

    /// Adds the records of `other` behind those of this batch.
    fn merge(&mut self, other: &Self) {
        let (records, shift) =
            (other.bytes.get(HEADER_LEN..).unwrap_or_default(), self.bytes.len());
        let moved =
            |range: &Range<usize>| range.start - HEADER_LEN + shift..range.end - HEADER_LEN + shift;
        self.bytes.extend_from_slice(records);
        self.records.extend(other.records.iter().map(|record| Placed {
            bytes: moved(&record.bytes),
            key: moved(&record.key),
            ..record.clone()
        }));
        self.has_put |= other.has_put;
        self.version = self.version.max(other.version);
        self.uses_reserve &= other.uses_reserve;
    }

    /// Returns the most bytes this batch can take in a file.
    pub(crate) fn len_max(&self) -> usize {
        self.bytes.len()
    }

    /// Returns whether a disk that is full but for its reserve refuses it.
    pub(crate) fn is_refused_when_full(&self) -> bool {
        self.has_put && !self.uses_reserve
    }

    /// Fixes the batch's place at the end of `footer`'s file, behind a mark if `mark` says how far that file is
    /// durable; counts the records in `footer` and returns the bytes to write.
    pub(crate) fn place(
        &mut self,
        file: &DataFile,
        mark: Option<u64>,
        footer: &mut Footer,
    ) -> &[u8] {
        let start = footer.data_end;
        let skipped_len = match mark {
            Some(upto) => {
                let mut bytes = Head::mark(upto).fixed_header();
                stamp(&mut bytes, HEADER_LEN, file.seed, start);
                put_at(&mut self.bytes, 0, &bytes);
                footer.data_end += HEADER_LEN as u64;
                0
            }
            None => HEADER_LEN,
        };
        for record in &self.records {
            let bytes = self.bytes.get_mut(record.bytes.clone()).unwrap_or_default();
            stamp(bytes, record.key.end - record.bytes.start, file.seed, footer.data_end);
            footer.count(record.lsn, record.bytes.len());
        }
        self.bytes.get(skipped_len..).unwrap_or_default()
    }
}

/// Encoded writes that are in no file yet, from [`Store::prepare`](crate::Store::prepare).
#[derive(Debug)]
#[must_use = "prepared writes are nowhere until they are appended"]
pub struct Prepared {
    pub(crate) batch: Batch,
}

impl Prepared {
    /// Returns no writes yet: [`Store::prepare_more`](crate::Store::prepare_more) adds some.
    pub fn none() -> Self {
        Self { batch: Batch::with_capacity(0, 0) }
    }

    /// Returns whether there is no write in it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.batch.records.is_empty()
    }

    /// Returns how many writes there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.batch.records.len()
    }

    /// Returns the last of these writes of a key: its lsn, and what it does.
    #[must_use]
    pub fn newest(&self, slot: SlotId, key: &[u8]) -> Option<EntryInfo> {
        self.batch.newest(slot, key).map(|record| EntryInfo {
            lsn: record.lsn,
            is_tombstone: record.is_tombstone,
            has_expiry: record.has_expiry,
            record_len: to_u32(record.bytes.len()),
        })
    }

    /// Returns the value that the last of these writes of a key leaves; the outer `None`: no write is of this key.
    #[must_use]
    pub fn get(&self, slot: SlotId, key: &[u8]) -> Option<Option<Found<'_>>> {
        let record = self.batch.newest(slot, key)?;
        let bytes = self.batch.bytes.get(record.bytes.clone()).unwrap_or_default();
        let head = Head::decode(bytes).filter(|_| !record.is_tombstone);
        Some(head.map(|head| Found {
            lsn: head.lsn,
            value: bytes.get(head.len()..).unwrap_or_default(),
            expires_at_ms: head.expires_at_ms,
            request: head.request,
        }))
    }

    /// Makes the writes at these indexes one group: an opening finds all of them or none. A store with groups cannot be opened by
    /// versions of this crate that do not know them.
    pub fn group(&mut self, indexes: Range<usize>) {
        let Batch { records, bytes, version, .. } = &mut self.batch;
        let followed = indexes.start..indexes.end.saturating_sub(1);
        for record in records.get(followed).unwrap_or_default() {
            mark_more(bytes.get_mut(record.bytes.clone()).unwrap_or_default());
            *version = Version::Groups.max(*version);
        }
    }

    /// Lets it use the reserve of a full disk.
    pub fn use_reserve(&mut self) {
        self.batch.uses_reserve = true;
    }

    /// Adds the writes of `other` behind these, so that one write to the file takes both.
    pub fn merge(&mut self, other: &Self) {
        self.batch.merge(&other.batch);
    }

    /// Returns the bytes to be written, or a little more.
    #[must_use]
    pub fn len_max(&self) -> usize {
        self.batch.len_max()
    }

    /// Returns whether a put is among the writes: without one, the reserve of a full disk may be used (R8).
    #[must_use]
    pub fn has_put(&self) -> bool {
        self.batch.has_put
    }
}

/// Records that are in the log and not yet visible (R2).
///
/// They are [published](crate::Store::publish) together, or [kept as pending](crate::Store::keep_pending) and
/// published one by one. Dropping it leaves the records on disk: they may come into force at the next opening, and no
/// merge touches their file before.
#[derive(Debug)]
#[must_use = "appended records become visible only when they are published or kept as pending"]
pub struct Appended {
    pub(crate) file: Arc<DataFile>,
    pub(crate) position: Position,
    /// Where the first record stands.
    offset: u64,
    batch: Batch,
}

impl Appended {
    /// Returns the records of `batch`, which was written so that it ends at `end`.
    pub(crate) fn new(file: Arc<DataFile>, position: Position, end: u64, batch: Batch) -> Self {
        let offset = end - (batch.bytes.len() - HEADER_LEN) as u64;
        Self { file, position, offset, batch }
    }

    /// Returns the position from which on these records are durable.
    #[must_use]
    pub fn position(&self) -> Position {
        self.position
    }

    /// Returns no writes, with the memory of these.
    pub(crate) fn into_empty(mut self) -> Prepared {
        self.batch.clear(KEPT_LEN);
        Prepared { batch: self.batch }
    }

    pub(crate) fn count(&self) -> usize {
        self.batch.records.len()
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = RecordInfo<'_>> {
        self.batch.records.iter().map(|record| {
            let offset = self.offset + (record.bytes.start - HEADER_LEN) as u64;
            let key = self.batch.bytes.get(record.key.clone()).unwrap_or_default();
            let entry = Entry {
                lsn: record.lsn,
                file: self.file.id,
                offset: to_u32(to_usize(offset)),
                record_len: to_u32(record.bytes.len()),
                is_tombstone: record.is_tombstone,
                has_expiry: record.has_expiry,
                space: record.space,
            };
            let (expires_at_ms, request) = self.batch.extensions(record);
            let Placed { generation, content, .. } = *record;
            let bytes = self.batch.bytes.get(record.bytes.clone());
            RecordInfo { generation, content, entry, expires_at_ms, request, key, bytes }
        })
    }
}
