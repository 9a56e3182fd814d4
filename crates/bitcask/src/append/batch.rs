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

/// The buffer capacity that is kept for reuse by the next writes: enough for a typical batch.
const KEPT_LEN: usize = 64 * 1024;

/// Encoded records, preceded by space for a mark: a record that says how far the file is durable.
#[derive(Debug)]
pub(crate) struct Batch {
    bytes: Vec<u8>,
    records: Vec<Placed>,
    has_put: bool,
    /// Whether the batch may use a full disk's reserve even though it contains a put (R8).
    uses_reserve: bool,
    /// The format version that the folder must have before this batch is appended.
    pub(crate) version: Version,
}

/// Describes one record of a batch, and where its bytes are in the buffer.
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
    /// Returns a batch with capacity for `count` records whose keys and values total `len` bytes.
    pub(crate) fn with_capacity(count: usize, len: usize) -> Self {
        let mut bytes = Vec::with_capacity(HEADER_LEN + len + KEY_OFFSET_MAX * count);
        bytes.resize(HEADER_LEN, 0);
        let records = Vec::with_capacity(count);
        Self { bytes, records, has_put: false, uses_reserve: false, version: Version::Plain }
    }

    /// Reserves capacity for `count` more records whose keys and values total `len` bytes.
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
        let is_match = |record: &&Placed| {
            record.content == Content::Key
                && record.generation.slot() == slot
                && self.bytes.get(record.key.clone()) == Some(key)
        };
        self.records.iter().rev().find(is_match)
    }

    /// Returns a record's expiry and request id. Most records have neither, and are not decoded
    /// again.
    fn extensions(&self, record: &Placed) -> (Option<u64>, Option<Request>) {
        if !record.has_expiry && !record.has_request {
            return (None, None);
        }
        let head = self.bytes.get(record.bytes.clone()).and_then(Head::decode);
        head.map_or((None, None), |head| (head.expires_at_ms, head.request))
    }

    /// Removes all records, and keeps up to `len` bytes of capacity.
    fn clear(&mut self, len: usize) {
        self.bytes.truncate(HEADER_LEN);
        self.bytes.shrink_to(len);
        self.records.clear();
        self.records.shrink_to(len / HEADER_LEN);
        (self.has_put, self.uses_reserve, self.version) = (false, false, Version::Plain);
    }

    /// Appends the records of `other` to this batch.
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

    /// Returns whether the batch is refused when only the disk's reserve is free.
    pub(crate) fn is_refused_when_full(&self) -> bool {
        self.has_put && !self.uses_reserve
    }

    /// Binds the batch to its offset at the end of `file`, counts its records in `footer`, and
    /// returns the bytes to write. If `mark` is given, the bytes start with a mark, which says up
    /// to which offset the file is durable.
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

/// Writes that [`Store::prepare`](crate::Store::prepare) has encoded, and that are not appended
/// yet.
#[derive(Debug)]
#[must_use = "prepared writes are nowhere until they are appended"]
pub struct Prepared {
    pub(crate) batch: Batch,
}

impl Prepared {
    /// Returns an empty set of writes. [`Store::prepare_more`](crate::Store::prepare_more) adds to
    /// it.
    pub fn none() -> Self {
        Self { batch: Batch::with_capacity(0, 0) }
    }

    /// Returns whether there are no writes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.batch.records.is_empty()
    }

    /// Returns how many writes there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.batch.records.len()
    }

    /// Describes the last prepared write of `key`: its lsn, and what it does.
    #[must_use]
    pub fn newest(&self, slot: SlotId, key: &[u8]) -> Option<EntryInfo> {
        self.batch.newest(slot, key).map(|record| EntryInfo {
            lsn: record.lsn,
            is_tombstone: record.is_tombstone,
            has_expiry: record.has_expiry,
            record_len: to_u32(record.bytes.len()),
        })
    }

    /// Returns the value that `key` has after the prepared writes: `Some(None)` if they delete the
    /// key, and `None` if they do not touch it.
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

    /// Makes the writes at `indexes` an atomic batch: recovery finds all of them or none. Versions
    /// of this crate from before atomic batches cannot open a store that contains one.
    pub fn group(&mut self, indexes: Range<usize>) {
        let Batch { records, bytes, version, .. } = &mut self.batch;
        let followed = indexes.start..indexes.end.saturating_sub(1);
        for record in records.get(followed).unwrap_or_default() {
            mark_more(bytes.get_mut(record.bytes.clone()).unwrap_or_default());
            *version = Version::Groups.max(*version);
        }
    }

    /// Allows these writes to use the reserve of a full disk.
    pub fn use_reserve(&mut self) {
        self.batch.uses_reserve = true;
    }

    /// Appends the writes of `other`, so that a single write to the file covers both sets.
    pub fn merge(&mut self, other: &Self) {
        self.batch.merge(&other.batch);
    }

    /// Returns a close upper bound on the number of bytes to be written.
    #[must_use]
    pub fn len_max(&self) -> usize {
        self.batch.len_max()
    }

    /// Returns whether the writes include a put. If not, they may use the reserve of a full disk
    /// (R8).
    #[must_use]
    pub fn has_put(&self) -> bool {
        self.batch.has_put
    }
}

/// Records that are in the log and not yet visible (R2).
///
/// They are [published](crate::Store::publish) together, or [kept as
/// pending](crate::Store::keep_pending) and published one by one. Dropping this value leaves the
/// records on disk. They may then take effect at the next recovery, and until then no merge touches
/// their file.
#[derive(Debug)]
#[must_use = "appended records become visible only when they are published or kept as pending"]
pub struct Appended {
    pub(crate) file: Arc<DataFile>,
    pub(crate) position: Position,
    /// The file offset of the first record.
    offset: u64,
    batch: Batch,
}

impl Appended {
    /// Describes the records of `batch`, which was written to `file` and ends at offset `end`.
    pub(crate) fn new(file: Arc<DataFile>, position: Position, end: u64, batch: Batch) -> Self {
        let offset = end - (batch.bytes.len() - HEADER_LEN) as u64;
        Self { file, position, offset, batch }
    }

    /// Returns the log position that must be durable for these records to be durable.
    #[must_use]
    pub fn position(&self) -> Position {
        self.position
    }

    /// Returns an empty `Prepared` that reuses this batch's buffers.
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
