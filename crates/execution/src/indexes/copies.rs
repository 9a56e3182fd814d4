//! Reads the documents of an index from this server's published records, without a read permit.
//!
//! A hash with pages consists of several records, which an atomic batch publishes one by one. So
//! the read is optimistic: record the head's version, wait for a gap between batches, read, wait
//! for another gap, and validate the version. A hash that changed meanwhile is read again in the
//! same way. The last try blocks publishing while it reads. That stops all writes on the server, so
//! the last try gives up on a large hash.

use std::time::{Duration, Instant};

use bitcask::{Lsn, ScanHash, SlotId, Store};
use collections::{Keys, Outcome, PresentValue, Saved, Written};
use node::{Node, wall_clock};
use record_names::PagesId;
use redis::CallContext;
use redis::indexes::{Definition, DocumentReader, has_pages};
use redis::memory_limits::request_len_max;
use search::schema::KeyType;
use search::{Document, Error, Place, Source};

use crate::context::server_context::ServerContext;

/// How long an expired key stays in its index. This is longer than any search runs, and far shorter
/// than merges keep the value.
const EXPIRED_KEPT_MS: u64 = 10_000;

/// The number of names in one step of a listing.
const LISTED_COUNT: usize = 2000;

/// One call reads documents until it reaches this size or this count.
const READ_LEN_MAX: usize = 1 << 20;
const READ_COUNT_MAX: usize = 256;

/// Maximum number of optimistic rereads of a hash that has changed. A hash that changes during all
/// of them is being written continuously.
const REREAD_COUNT_MAX: usize = 3;

/// Maximum bytes of pages to read while publishing is blocked: a few disk reads.
const LOCKED_LEN_MAX: usize = 64 << 10;

/// How long one step may look up the keys of changed pages. The next step continues the work.
const PAGES_MAX: Duration = Duration::from_millis(10);

/// A search counts as slow after this time. Until then, the search may block other searches of its
/// index.
const QUICK_MAX: Duration = Duration::from_millis(50);

/// This server's records of an index's database.
#[derive(Clone, Copy)]
pub(super) struct IndexedCopies<'a> {
    store: &'a Store,
    node: &'a Node,
    key_type: KeyType,
    cx: CallContext,
    context: &'a ServerContext,
    /// The search whose hits are being read; `None` for any other read.
    search: Option<RunningSearch>,
}

#[derive(Clone, Copy)]
struct RunningSearch {
    begun_at: Instant,
    /// The search's memory limit.
    len_max: usize,
}

/// A document, and whether it is stored in pages.
type DocumentRead = search::Result<Option<(Document, bool)>>;

/// The records of one hash.
struct HashRecords<'a> {
    store: &'a Store,
    slot: SlotId,
    head: &'a [u8],
    buf: Vec<u8>,
    len_max: usize,
    is_too_large: bool,
    /// How many more bytes of pages may be read. `None` once a page has exceeded that budget.
    left_len: Option<usize>,
}

/// Returns a function that reports whether `limit` has elapsed since this call.
pub(super) fn timer(limit: Duration) -> impl Fn() -> bool {
    let begun_at = Instant::now();
    move || begun_at.elapsed() >= limit
}

impl<'a> IndexedCopies<'a> {
    /// Returns a reader that expires fields by the current time.
    pub(super) fn now(context: &'a ServerContext, node: &'a Node, of: &Definition) -> Self {
        Self::at(wall_clock::now_ms(), context, node, of)
    }

    /// Returns a reader that expires fields as of `now_ms`.
    pub(super) fn at(
        now_ms: u64,
        context: &'a ServerContext,
        node: &'a Node,
        of: &Definition,
    ) -> Self {
        let mut cx = context.call_context;
        cx.now_ms = now_ms;
        cx.database = of.database;
        Self {
            store: &context.store,
            node,
            key_type: of.schema.key_type,
            cx,
            context,
            search: None,
        }
    }

    /// Returns a reader for the hits of a search that starts now and may use `len_max` bytes.
    /// Eviction counts its reads as uses of the keys (R94).
    pub(super) fn for_search(self, len_max: usize) -> Self {
        Self { search: Some(RunningSearch { begun_at: Instant::now(), len_max }), ..self }
    }

    /// Calls `read`, during which the store still shows recently expired keys.
    fn with_store<T>(&self, read: impl FnOnce() -> T) -> T {
        wall_clock::as_of(self.forgotten_ms(), || {
            bitcask::counting_uses(self.search.is_some(), read)
        })
    }

    fn version(&self, place: &Place) -> Option<u64> {
        let Lsn(version) = self.store.entry(SlotId::new(place.slot)?, &place.name)?.lsn;
        Some(version)
    }

    /// Rereads a hash that changed during a read.
    fn read_again(
        &self,
        place: &Place,
        fields: Option<&[&[u8]]>,
        buf: &mut Vec<u8>,
    ) -> DocumentRead {
        for _ in 0..REREAD_COUNT_MAX {
            let version = self.version(place);
            self.node.between_batches(|| ());
            let read = self.read_one(place, fields, usize::MAX, buf);
            self.node.between_batches(|| ());
            if !may_be_torn(&read) || self.version(place) == version {
                return read;
            }
        }
        self.node.between_batches(|| self.read_one(place, fields, LOCKED_LEN_MAX, buf))
    }

    /// Reads a document. Fails with [`Error::Busy`] if that needs more than `pages_len_max` bytes
    /// of pages.
    fn read_one(
        &self,
        place: &Place,
        fields: Option<&[&[u8]]>,
        pages_len_max: usize,
        buf: &mut Vec<u8>,
    ) -> DocumentRead {
        let Some(slot) = SlotId::new(place.slot) else { return Ok(None) };
        // Skip a key left over from its database's former placement, which no request can read
        // (R106).
        if self.node.placements().is_left_over(&place.name) {
            return Ok(None);
        }
        if let Some(search) = self.search
            && let Some(entry) = self.store.entry(slot, &place.name)
            && entry.record_len as usize > search.len_max
        {
            return Err(Error::TooLarge);
        }
        let found = match self.with_store(|| self.store.get(slot, &place.name, buf)) {
            Ok(Some(found)) => found,
            Ok(None) | Err(bitcask::Error::NoSlot { .. }) => return Ok(None),
            Err(error) => return Err(Error::Unreadable(error.to_string())),
        };

        // The record is a JSON document, or the head from which a hash's pages are read.
        let store = self.store;
        let mut records = HashRecords {
            store,
            slot,
            head: found.value,
            buf: Vec::new(),
            len_max: self.search.map_or_else(request_len_max, |search| search.len_max),
            is_too_large: false,
            left_len: Some(pages_len_max),
        };
        let reader = DocumentReader { cx: &self.cx, key_type: self.key_type, fields };
        match reader.read(record_names::key_of(&place.name), found.value, &mut records) {
            Ok(None) => Ok(None),
            Ok(Some(document)) => {
                let version = found.lsn.0;
                let expires_at_ms = found.expires_at_ms;
                Ok(Some((Document { version, expires_at_ms, ..document }, has_pages(found.value))))
            }
            Err(_) if records.left_len.is_none() => Err(Error::Busy),
            Err(_) if records.is_too_large => Err(Error::TooLarge),
            Err(failure) => Err(Error::Unreadable(failure.0.trim_start_matches("ERR ").into())),
        }
    }
}

fn may_be_torn(read: &DocumentRead) -> bool {
    matches!(read, Ok(Some((_, true))) | Err(_))
}

impl Source for IndexedCopies<'_> {
    fn list(&self, slot: u16, cursor: u32) -> (Vec<Vec<u8>>, Option<u32>) {
        let Some(slot) = SlotId::new(slot) else { return (Vec::new(), None) };
        let list = || self.store.keys_from(self.cx.database, slot, ScanHash(cursor), LISTED_COUNT);
        let (names, next) = self.with_store(list);
        (names, next.map(|ScanHash(next)| next))
    }

    fn read(
        &self,
        places: &[Place],
        fields: Option<&[&[u8]]>,
    ) -> Vec<search::Result<Option<Document>>> {
        Self { search: None, ..*self }.read_hits(places, fields)
    }

    fn read_hits(
        &self,
        places: &[Place],
        fields: Option<&[&[u8]]>,
    ) -> Vec<search::Result<Option<Document>>> {
        let places = places.get(..READ_COUNT_MAX).unwrap_or(places);
        // Note the versions, and wait for the batches that wrote them to finish.
        let mut versions = Vec::new();
        if self.key_type == KeyType::Hash {
            versions.extend(places.iter().map(|place| self.version(place)));
            self.node.between_batches(|| ());
        }

        let buf = &mut Vec::new();
        let mut reads = Vec::new();
        let mut len = 0;
        for place in places {
            let read = self.read_one(place, fields, usize::MAX, buf);
            len += if let Ok(Some((document, _))) = &read { document.memory_len() } else { 0 };
            reads.push(read);
            if len >= READ_LEN_MAX || self.search.is_some_and(|search| len > search.len_max) {
                break;
            }
        }

        // Validate: once a batch that began meanwhile has finished, its hash shows a new version.
        if reads.iter().any(may_be_torn) {
            self.node.between_batches(|| ());
            for ((read, place), version) in reads.iter_mut().zip(places).zip(versions) {
                if may_be_torn(read) && self.version(place) != version {
                    *read = self.read_again(place, fields, buf);
                }
            }
        }
        reads.into_iter().map(|read| Ok(read?.map(|(document, _)| document))).collect()
    }

    fn now_ms(&self) -> u64 {
        self.cx.now_ms
    }

    fn forgotten_ms(&self) -> u64 {
        self.cx.now_ms.saturating_sub(EXPIRED_KEPT_MS)
    }

    fn flush_notes(&self) {
        if self.key_type == KeyType::Hash {
            self.context.indexes.note_pages(self.store, &timer(PAGES_MAX));
        }
    }

    fn is_slow(&self) -> bool {
        self.search.is_some_and(|search| search.begun_at.elapsed() >= QUICK_MAX)
    }

    fn has_room(&self) -> bool {
        let indexes = &self.context.indexes;
        let keys_len_max = self.context.memory.read().lasting_keys_len_max;
        indexes.memory.has_room(indexes.memory_len(), self.store.keys_len(), keys_len_max)
    }

    fn with_memory(&self, len: usize, work: &mut dyn FnMut()) {
        self.context.indexes.memory.with_memory(len, work);
    }
}

impl Keys for HashRecords<'_> {
    /// Reports the head without an expiry, because a search checks expiry against its own time.
    fn read(&mut self, _: &[u8], look: &mut dyn FnMut(Option<PresentValue<'_>>)) -> Outcome<()> {
        look(Some(PresentValue { value: self.head, expires_at_ms: None }));
        Ok(())
    }

    fn read_page(&mut self, name: &[u8], look: &mut dyn FnMut(&[u8])) -> Outcome<()> {
        // One page may hold a long value, so check its length before reading it.
        let len = self.store.entry(self.slot, name).map_or(0, |entry| entry.record_len as usize);
        self.left_len = self.left_len.and_then(|left_len| left_len.checked_sub(len));
        if self.left_len.is_none() {
            return Err("TRYAGAIN".into());
        }
        self.reserve_for_command(len)?;
        let found = self.store.get(self.slot, name, &mut self.buf).map_err(|it| it.to_string())?;
        found.into_iter().for_each(|page| look(page.value));
        Ok(())
    }

    fn reserve_for_command(&mut self, len: usize) -> Outcome<()> {
        self.is_too_large |= len > self.len_max;
        if self.is_too_large { Err("OOM".into()) } else { Ok(()) }
    }

    fn read_ahead(&mut self, _: PagesId, _: &[u64]) {}

    fn has_value(&mut self, _: &[u8], _: u64) -> Outcome<bool> {
        Ok(true)
    }

    fn expect_string(&mut self, _: usize) -> Outcome<()> {
        unreachable!("an index reads no strings")
    }

    fn put(&mut self, _: &[u8], _: Written) -> Outcome<()> {
        unreachable!("an index only reads")
    }

    fn new_pages_id(&mut self, _: &[u8]) -> PagesId {
        unreachable!("an index only reads")
    }

    fn note_saved(&mut self, _: Saved) {
        unreachable!("an index only reads")
    }
}
