//! Reads all records of a slot in bounded memory: in one walk, or page by page in the order of their lsns.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::engine::Engine;
use crate::error::{Error, Result};
use crate::format::record::Head;
use crate::keydir::entry::Entry;
use crate::keydir::{ORDERED_PART_COUNT_MAX, Walk};
use crate::lsn::Lsn;
use crate::reserved::{Space, is_reserved};
use crate::slot_id::{Generation, SlotId};
use crate::write::Request;

/// The approximate limit on the keys that a walk holds in memory.
const CHUNK_COUNT: usize = 1024;

/// A record with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The key.
    pub key: Vec<u8>,
    /// The record's position in the slot's order.
    pub lsn: Lsn,
    /// The value; `None` for a tombstone.
    pub value: Option<Vec<u8>>,
    /// When the value expires, in milliseconds since 1970-01-01 UTC. `None` if it never does.
    /// Expired records are returned too.
    pub expires_at_ms: Option<u64>,
    /// The client request that wrote the record, if it was stored.
    pub request: Option<Request>,
}

/// The records of a slot, from [`Store::records`](crate::Store::records).
///
/// The iterator ends early if the slot is dropped. An unreadable record yields an error, and the
/// iteration continues after it.
#[derive(Debug)]
pub struct Records {
    engine: Arc<Engine>,
    generation: Generation,
    above: Lsn,
    has_reserved: bool,
    /// The only database whose records are wanted, if any.
    database: Option<u8>,
    walk: Walk,
    chunk: VecDeque<Vec<u8>>,
    buf: Vec<u8>,
}

impl Records {
    pub(crate) fn new(engine: Arc<Engine>, slot: SlotId, above: Lsn) -> Result<Self> {
        let generation = engine.keydir.generation(slot).ok_or(Error::NoSlot { slot })?;
        let (chunk, buf) = (VecDeque::new(), Vec::new());
        Ok(Self {
            engine,
            generation,
            above,
            has_reserved: true,
            database: None,
            walk: Walk::of(generation),
            chunk,
            buf,
        })
    }

    /// Skips the records of reserved keys, without reading them. Call this before taking the first
    /// record.
    #[must_use]
    pub fn without_reserved(mut self) -> Self {
        self.has_reserved = false;
        self
    }

    /// Skips all records except those of one database's keys, without reading them. Call this
    /// before taking the first record.
    #[must_use]
    pub fn of_database(mut self, database: u8) -> Self {
        self.database = Some(database);
        self
    }

    /// Calls `visit` with the key of each collection page in the slot's next part, under the slot's
    /// lock. Reads no records. Returns whether more parts may follow.
    pub fn visit_pages(&mut self, mut visit: impl FnMut(&[u8])) -> bool {
        if let Some((slot, at)) = self.walk.step(&self.engine.keydir) {
            for (key, entry) in slot.table.entries(at) {
                if entry.space == Space::Page && !entry.is_tombstone {
                    visit(key);
                }
            }
        }
        self.walk.next.is_some()
    }

    /// Fills `chunk` with the next keys. It stays empty at the end of the slot.
    fn fill(&mut self) {
        let is_wanted = |key: &[u8], entry: &Entry, _| {
            entry.lsn > self.above
                && (self.has_reserved || !is_reserved(key))
                && self.database.is_none_or(|it| entry.space == Space::Database(it))
        };
        while self.chunk.is_empty()
            && let Some((mut slot, at)) = self.walk.step(&self.engine.keydir)
        {
            let keep = |key: &[u8], _: &Entry| self.chunk.push_back(key.to_vec());
            self.walk.next = slot.table.page(at, CHUNK_COUNT, is_wanted, keep);
        }
    }
}

/// Reads the newest record of `key`, first trying the location `entry`. Returns `None` if the
/// record is gone, because its slot was dropped or its tombstone was swept.
fn read(
    engine: &Engine,
    generation: Generation,
    key: &[u8],
    mut entry: Entry,
    buf: &mut Vec<u8>,
) -> Option<Result<Record>> {
    loop {
        if let Some(read) = engine.read(&entry, buf) {
            let read = read.and_then(|(head, value)| record_of(engine, key, &entry, &head, value));
            let note = |cause: &_| engine.note_unreadable(generation, key, &entry, cause);
            return Some(read.inspect_err(note));
        }
        // A merge has moved the record, so look it up again.
        let hash = engine.keydir.hash(key);
        entry = engine.keydir.lock_current(generation)?.table.find(hash, key)?;
    }
}

/// Converts what was read at `entry` to a `Record`. Fails if its key or lsn is not the expected
/// one.
pub(crate) fn record_of(
    engine: &Engine,
    key: &[u8],
    entry: &Entry,
    head: &Head<'_>,
    value: &[u8],
) -> Result<Record> {
    if head.key != key || head.lsn != entry.lsn {
        let path = engine.disk.path().join(entry.file.data_name());
        let (offset, what) = (u64::from(entry.offset), "another record than expected");
        return Err(Error::Corrupt { path, offset, what });
    }
    Ok(Record {
        key: head.key.to_vec(),
        lsn: head.lsn,
        value: (!entry.is_tombstone).then(|| value.to_vec()),
        expires_at_ms: head.expires_at_ms,
        request: head.request,
    })
}

/// Reads the newest published record of `key`, even if it is a tombstone or has expired.
pub(crate) fn newest(engine: &Engine, slot: SlotId, key: &[u8]) -> Result<Option<Record>> {
    let hash = engine.keydir.hash(key);
    let (generation, locked) = engine.keydir.lock_living(slot)?;
    let Some(entry) = locked.table.find(hash, key) else { return Ok(None) };
    drop(locked);
    read(engine, generation, key, entry, &mut Vec::new()).transpose()
}

/// How long a reader pauses between steps while it sorts a large slot. A write takes the slot's
/// lock several times, and with a shorter pause it would wait for a sorting step each time.
pub(crate) const ORDERING_PAUSE: Duration = Duration::from_millis(3);

/// A page of a slot's records, in the order of their lsns.
#[derive(Debug, Default)]
pub struct Page {
    /// The records.
    pub records: Vec<Record>,
    /// The errors of records on this page that could not be read.
    pub unreadable: Vec<Error>,
    /// The lsn above which the next page begins. `None` at the end.
    pub next: Option<Lsn>,
}

/// Reads the page of records above the lsn `above`: about `count_max` records, stopping after
/// `len_max` bytes. Records with the same lsn are on one page, so that the next page can begin
/// above that lsn.
pub(crate) fn page(
    engine: &Engine,
    slot: SlotId,
    above: Lsn,
    count_max: usize,
    len_max: usize,
) -> Result<Page> {
    let (generation, mut locked) = loop {
        let (generation, mut locked) = engine.keydir.lock_living(slot)?;
        if locked.unmarked_table().prepare_order(above, ORDERED_PART_COUNT_MAX) {
            break (generation, locked);
        }
        drop(locked);
        std::thread::sleep(ORDERING_PAUSE);
    };
    let chosen = locked.unmarked_table().lowest_above_within(
        above,
        (count_max, len_max),
        ORDERED_PART_COUNT_MAX,
    );
    drop(locked);
    let (mut page, mut buf) = (Page::default(), Vec::new());
    for (key, entry) in chosen {
        match read(engine, generation, &key, entry, &mut buf) {
            Some(Ok(record)) => page.records.push(record),
            Some(Err(error)) => page.unreadable.push(error),
            None => {}
        }
        page.next = Some(entry.lsn);
    }
    // If a record was overwritten and merged away meanwhile, the newer record was read instead. If
    // that record's lsn is above the page's end, drop it, since a later page returns it. Otherwise
    // no other page returns it, so sort it into place.
    page.records.retain(|record| Some(record.lsn) <= page.next);
    page.records.sort_by_key(|record| record.lsn);
    Ok(page)
}

impl Iterator for Records {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if self.chunk.is_empty() {
                self.fill();
            }
            // Look the key up again: it may have been written or cleared since it was listed.
            let key = self.chunk.pop_front()?;
            let keydir = &self.engine.keydir;
            let found = keydir.lock_current(self.generation)?.table.find(keydir.hash(&key), &key);
            let Some(entry) = found else { continue };
            let read = read(&self.engine, self.generation, &key, entry, &mut self.buf);
            if let Some(read) = read {
                return Some(read);
            }
        }
    }
}
