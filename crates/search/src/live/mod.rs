//! Keeps an index up to date with a server's records (R175).
//!
//! ```text
//! a published record ─▶ Notes ─▶ Backlog ─▶ the record is read ─▶ Index
//! a new index, a clearing, a dropped slot, too many notes ─▶ the slot is listed ─▶ Backlog
//! added fields ─▶ all slots are listed, but only searches of those fields wait for that
//! ```
//!
//! A *note* is the name of a changed record, and only says which record to read. So notes may come
//! twice or in any order, and an entry is only ever replaced by its record's current value. The
//! thread that holds the backlog's lock reads records and replaces entries. That is either the
//! host's thread, or a search that needs its slots to be complete (R176).
//!
//! The locks are taken in the order backlog, index, notes. A write takes only the lock of the
//! notes.
//!
//! | file | what it does |
//! |---|---|
//! | `notes` | the names of published records |
//! | `backlog` | what is left to read and to list |
//! | `shared` | shares the index between searches and changes |
//! | `deferred` | the changes that wait for a slow search |
//! | `occupancy` | how much of the index's memory is in use |
//! | `hits` | searches, and reads the content of the hits |
//!
//! **Owns** the notes, the backlog and the index, and the count of their memory.
//!
//! **May call** `index/` and `document`. It reaches the records through a [`Source`].

mod backlog;
mod deferred;
mod hits;
mod notes;
mod occupancy;
mod shared;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::document::Document;
use crate::error::{Error, Result, shown};
use crate::index::{Place, View};
use crate::part::Summary;
use crate::request::Request;
use crate::schema::Schema;
use backlog::{Backlog, HasSlot};
use deferred::Change;
use notes::Notes;
use occupancy::Occupancy;
use shared::SharedIndex;

/// The most records that one step reads, which takes about a millisecond.
const STEP_COUNT_MAX: usize = 128;

/// The most listings that a step for added fields makes to find a document. Each listing may return
/// thousands of other keys.
const EMPTY_LISTING_COUNT_MAX: usize = 16;

/// The index's access to a server's records of its database.
pub trait Source {
    /// Returns some stored names of a slot's keys, starting at a cursor, and the next cursor if
    /// there are more. The first cursor is 0. A slot that the server lacks has no keys.
    fn list(&self, slot: u16, cursor: u32) -> (Vec<Vec<u8>>, Option<u32>);

    /// Reads the documents of a prefix of `places`, at least one. A key of another type has no
    /// document. For a hash, reads only `fields`, or all fields if that is `None`.
    ///
    /// A key that expired after [`forgotten_ms`](Self::forgotten_ms) is still read. A search that
    /// began slightly earlier needs the key, and a write that renews it may be pending (R76).
    fn read(&self, places: &[Place], fields: Option<&[&[u8]]>) -> Vec<Result<Option<Document>>>;

    /// Returns the time against which the expiry of hash fields is checked.
    fn now_ms(&self) -> u64;

    /// Returns the time up to which expired keys are neither listed nor read.
    fn forgotten_ms(&self) -> u64;

    /// Gives the index any [notes](LiveIndex::note) that the host has held back. A document whose
    /// notes come at different times is indexed twice.
    fn flush_notes(&self) {}

    /// Reads like [`read`](Self::read), for the content of a search's hits. A document may fail here
    /// for lack of that search's memory, which must never take it out of the index.
    fn read_hits(
        &self,
        places: &[Place],
        fields: Option<&[&[u8]]>,
    ) -> Vec<Result<Option<Document>>> {
        self.read(places, fields)
    }

    /// Returns whether the search that uses this source has run for so long that others should not
    /// wait for it.
    fn is_slow(&self) -> bool {
        false
    }

    /// Returns whether there is enough free memory now to build a new index or new fields. If not,
    /// memory is being freed.
    fn has_room(&self) -> bool {
        true
    }

    /// Calls `work` once, as soon as it may use `len` bytes to index a document.
    fn with_memory(&self, _len: usize, work: &mut dyn FnMut()) {
        work();
    }
}

/// Whether an index has finished the requested work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// All of the work is done.
    Done,
    /// Some work is left.
    Unfinished,
}

/// An index that stays up to date with the records. Any thread may use it.
#[derive(Debug)]
pub struct LiveIndex {
    /// The schema at the index's creation. The prefixes never change, so a write reads them here
    /// without a lock.
    first_schema: Arc<Schema>,
    database: u8,
    slot_count: u16,
    notes: Mutex<Notes>,
    backlog: Mutex<Backlog>,
    index: SharedIndex,
    occupancy: Mutex<Occupancy>,
    last_glance: Mutex<Summary>,
    /// The number of searches that wait for the backlog's lock.
    waiting_count: AtomicUsize,
    /// The memory of the index and the backlog after the last step.
    memory_len: AtomicUsize,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LiveIndex {
    /// Returns an index that has yet to list its slots. The host must [note](Self::note) all
    /// published records, starting before the first step.
    #[must_use]
    pub fn new(schema: &Arc<Schema>, database: u8, slot_count: u16) -> Self {
        let mut backlog = Backlog::default();
        backlog.unlisted.extend((0..slot_count).map(|slot| (slot, 0)));
        Self {
            first_schema: Arc::clone(schema),
            database,
            slot_count,
            notes: Mutex::default(),
            backlog: Mutex::new(backlog),
            index: SharedIndex::new(schema),
            occupancy: Mutex::default(),
            last_glance: Mutex::default(),
            waiting_count: AtomicUsize::new(0),
            memory_len: AtomicUsize::new(0),
        }
    }

    /// Switches to a schema that appends fields to the current ones. All documents are then read
    /// again, while searches continue.
    pub fn extend(&self, schema: &Arc<Schema>) {
        let backlog = &mut *self.await_backlog();
        if backlog.unextended.is_empty() {
            backlog.complete_field_count = self.index.schema().fields.len();
        }
        backlog.unextended.extend((0..self.slot_count).map(|slot| (slot, 0)));
        self.index.extend(schema);
    }

    fn covers(&self, name: &[u8]) -> bool {
        let Some((database, key)) = record_names::key_in(name) else { return false };
        database == self.database && self.first_schema.covers(key)
    }

    /// Notes a key whose record or page was published, if it concerns the index.
    pub fn note(&self, slot: u16, name: &[u8]) {
        if self.covers(name) {
            lock(&self.notes).add(slot, name);
        }
    }

    /// Notes that any key of a slot may have changed.
    pub fn note_slot(&self, slot: u16) {
        lock(&self.notes).unknown_slots.insert(slot);
    }

    /// Returns about how many bytes of memory the index holds.
    #[must_use]
    pub fn memory_len(&self) -> usize {
        self.memory_len.load(Ordering::Relaxed) + lock(&self.notes).memory_len()
    }

    /// Returns the memory in use: `memory_len` without the part that is free for more documents.
    /// The estimate needs regular calls.
    #[must_use]
    pub fn used_len(&self) -> usize {
        let Some(count) = self.index.try_document_count() else { return self.memory_len() };
        lock(&self.occupancy).step(self.memory_len.load(Ordering::Relaxed), count)
    }

    /// Returns whether a search is waiting for a step to end. The lock is not fair, so the host's
    /// thread should then pause.
    #[must_use]
    pub fn is_awaited(&self) -> bool {
        self.waiting_count.load(Ordering::Relaxed) > 0
    }

    fn await_backlog(&self) -> MutexGuard<'_, Backlog> {
        self.waiting_count.fetch_add(1, Ordering::Relaxed);
        let backlog = lock(&self.backlog);
        self.waiting_count.fetch_sub(1, Ordering::Relaxed);
        backlog
    }

    /// Does a small piece of the pending work, for any slots. Does nothing while a slow search
    /// runs, or while a new index waits for memory.
    pub fn step(&self, source: &dyn Source) -> Progress {
        if self.index.has_slow_search() {
            return Progress::Done;
        }
        let backlog = &mut *lock(&self.backlog);
        if self.index.has_deferred() {
            self.replace(backlog, &[], source);
        }
        if !backlog.was_built && !source.has_room() {
            return Progress::Done;
        }
        if self.read_some(backlog, &|_| true, source) {
            return Progress::Unfinished;
        }
        // Listing and notes take turns, so that neither starves the other.
        let has_listed = self.list_some(backlog, &|_| true, source)
            || (!backlog.unextended.is_empty()
                && source.has_room()
                && self.list_unextended(backlog, &|_| true, source));
        self.take_notes(backlog, source);
        for place in self.index.read().expired_by(source.forgotten_ms()).take(STEP_COUNT_MAX) {
            backlog.add(place);
        }
        let has_read = self.read_some(backlog, &|_| true, source);
        let is_done = !has_listed && !has_read && backlog.unlisted.is_empty();
        if is_done { Progress::Done } else { Progress::Unfinished }
    }

    /// Processes all noted changes in a view's slots, or stops early when `is_late` returns `true`.
    ///
    /// # Errors
    /// A document of the view cannot be read.
    pub fn catch_up(
        &self,
        view: &View<'_>,
        source: &dyn Source,
        is_late: &dyn Fn() -> bool,
    ) -> Result<Progress> {
        let has_slot = view.has_slot;
        let backlog = &mut *self.await_backlog();
        self.take_notes(backlog, source);
        let unreadable = backlog.unreadable.extract_if(.., |place, _| has_slot(place.slot));
        for (place, _) in unreadable.collect::<Vec<_>>() {
            backlog.add(place);
        }
        loop {
            let is_new = !backlog.was_built;
            if is_new && !source.has_room() && backlog.unfinished_count(has_slot) > 0 {
                return Ok(Progress::Unfinished);
            }
            let has_read = self.read_some(backlog, has_slot, source);
            if !has_read && !self.list_some(backlog, has_slot, source) {
                break;
            }
            if is_late() {
                return Ok(Progress::Unfinished);
            }
        }
        for (place, cause) in &backlog.unreadable {
            let key = record_names::key_of(&place.name);
            if has_slot(place.slot) && view.has_key.is_none_or(|has_key| has_key(key)) {
                return Err(match cause {
                    Error::Busy => Error::Busy,
                    Error::Unreadable(why) => Error::Unreadable(format!("{}: {why}", shown(key))),
                    cause => Error::Unreadable(format!("{}: {cause}", shown(key))),
                });
            }
        }
        Ok(Progress::Done)
    }

    /// If a request names an added field, lists the view's documents that lack it, until `is_late`
    /// returns `true`. The next [`catch_up`](Self::catch_up) then completes those fields.
    pub fn complete_fields(
        &self,
        request: &Request,
        view: &View<'_>,
        source: &dyn Source,
        is_late: &dyn Fn() -> bool,
    ) -> Progress {
        if request.named_field_count() <= self.first_schema.fields.len() {
            return Progress::Done;
        }
        let backlog = &mut *self.await_backlog();
        while request.named_field_count() > backlog.complete_field_count
            && backlog.unextended.keys().any(|slot| (view.has_slot)(*slot))
        {
            if is_late() || !source.has_room() {
                return Progress::Unfinished;
            }
            if !self.read_some(backlog, view.has_slot, source) {
                self.list_unextended(backlog, view.has_slot, source);
            }
        }
        Progress::Done
    }

    /// Counts a view's documents, and those that are left out. Never blocks: while a change holds
    /// or awaits the index's lock, returns the counts of the previous call.
    #[must_use]
    pub fn glance(&self, view: &View<'_>) -> Summary {
        if let Some(summary) = self.index.try_summary(view) {
            *lock(&self.last_glance) = summary;
        }
        Summary { memory_len: self.memory_len() as u64, ..lock(&self.last_glance).clone() }
    }

    /// Describes a view's part of the index, as far as it is built.
    #[must_use]
    pub fn summary(&self, view: &View<'_>) -> Summary {
        let unfinished_count = self.await_backlog().unfinished_count(view.has_slot) as u64;
        let memory_len = self.memory_len() as u64;
        Summary { unfinished_count, memory_len, ..self.index.summary(view) }
    }

    /// Moves the notes into the backlog, and adds the hashes in which a field has expired.
    fn take_notes(&self, backlog: &mut Backlog, source: &dyn Source) {
        source.flush_notes();
        let mut notes = std::mem::take(&mut *lock(&self.notes));
        // If the clock has gone back, list all slots again: expired keys and fields are live again,
        // and no record announces that.
        if source.now_ms() < backlog.forgotten_ms {
            notes.unknown_slots.extend(0..self.slot_count);
            backlog.forgotten_ms = 0;
        }
        backlog.forgotten_ms = backlog.forgotten_ms.max(source.forgotten_ms());
        // Add the indexed documents of the unknown slots too, because a listing lacks the keys that
        // are gone.
        let outdated = self.index.outdated(&notes.unknown_slots, source.now_ms());
        notes.places().chain(outdated).for_each(|place| backlog.add(place));
        if !notes.unknown_slots.is_empty() {
            backlog.unreadable.retain(|place, _| !notes.unknown_slots.contains(&place.slot));
            backlog.unlisted.extend(notes.unknown_slots.iter().map(|slot| (*slot, 0)));
        }
    }

    /// Lists some keys of a wanted slot. Returns `false` if all wanted slots are listed.
    fn list_some(&self, backlog: &mut Backlog, has_slot: HasSlot<'_>, source: &dyn Source) -> bool {
        let places = self.list_from(&mut backlog.unlisted, has_slot, source);
        places.map(|places| backlog.extend(places)).is_some()
    }

    /// Lists some keys of the wanted slots whose documents lack added fields. Returns `false` if
    /// all of them are listed.
    fn list_unextended(
        &self,
        backlog: &mut Backlog,
        has_slot: HasSlot<'_>,
        source: &dyn Source,
    ) -> bool {
        // Continue past empty listings, because `FT.ALTER` waits for this and most slots of a small
        // index are empty.
        let mut has_listed = false;
        for _ in 0..EMPTY_LISTING_COUNT_MAX {
            let Some(places) = self.list_from(&mut backlog.unextended, has_slot, source) else {
                break;
            };
            has_listed = true;
            if !places.is_empty() {
                backlog.extend(places);
                break;
            }
        }
        has_listed
    }

    /// Advances the cursor of a wanted slot, if there is one, and returns the listed documents.
    fn list_from(
        &self,
        cursors: &mut BTreeMap<u16, u32>,
        has_slot: HasSlot<'_>,
        source: &dyn Source,
    ) -> Option<Vec<Place>> {
        let (slot, cursor) = cursors.extract_if(.., |it, _| has_slot(*it)).next()?;
        let (names, next) = source.list(slot, cursor);
        cursors.extend(next.map(|next| (slot, next)));
        let names = names.into_iter().filter(|name| self.covers(name));
        Some(names.map(|name| Place { slot, name }).collect())
    }

    /// Reads some records of the wanted slots. Returns `false` if none was left.
    fn read_some(&self, backlog: &mut Backlog, has_slot: HasSlot<'_>, source: &dyn Source) -> bool {
        let mut places = backlog.take(has_slot, STEP_COUNT_MAX);
        if places.is_empty() {
            backlog.was_built |= backlog.is_empty();
            return false;
        }
        let read = source.read(&places, Some(&self.index.schema().identifiers()));
        places.split_off(read.len()).into_iter().for_each(|place| backlog.add(place));
        let mut documents = Vec::new();
        for (place, read) in places.iter().zip(&read) {
            match read {
                Ok(_) => backlog.unreadable.remove(place),
                Err(error) => backlog.unreadable.insert(place.clone(), error.clone()),
            };
            // If the hash changes too fast to be read, keep its old entry, which a search that has
            // already caught up must still find.
            if matches!(read, Err(Error::Busy)) {
                continue;
            }
            documents.push((place, read.as_ref().ok().and_then(Option::as_ref)));
        }
        self.replace(backlog, &documents, source);
        true
    }

    /// Replaces or removes entries. The documents must have been read under the backlog's lock.
    fn replace(&self, backlog: &Backlog, changes: &[Change<'_>], source: &dyn Source) {
        if let Some(index_len) = self.index.change(changes, source) {
            self.memory_len.store(index_len + backlog.memory_len(), Ordering::Relaxed);
        }
    }
}
