//! Reading the newest published records of keys.

use std::ops::Range;
use std::sync::Arc;

use crate::engine::MOVED_COUNT_MAX;
use crate::error::{Error, Result};
use crate::format::codec::to_usize;
use crate::format::record::{Head, KEY_OFFSET_MAX, Kind};
use crate::found::Found;
use crate::keydir::Holding;
use crate::keydir::entry::{Entry, EntryInfo};
use crate::keydir::{CACHED_LEN_MAX, Intent, SlotGuard};
use crate::lsn::Lsn;
use crate::reserved::{PREFIX, is_reserved, outline_of};
use crate::rules::{damage, tombstones};
use crate::slot_id::SlotId;
use crate::slot_records::{self, Page, Record, Records};
use crate::stats::KeyCounts;
use crate::store::Store;
use crate::write::Request;

impl Store {
    /// Reads the value of `key` into `buf`. Returns `None` if the key has no value, or an expired one. A value that cannot be read is an error.
    ///
    /// # Errors
    /// `NoSlot`; `Corrupt` when this key's newest record is damaged; `Io`.
    pub fn get<'b>(
        &self,
        slot: SlotId,
        key: &[u8],
        buf: &'b mut Vec<u8>,
    ) -> Result<Option<Found<'b>>> {
        self.get_up_to(slot, key, usize::MAX, buf)
    }

    /// Reads the value of `key` as [`get`](Self::get) does, unless its record is longer than `len_max` bytes.
    ///
    /// # Errors
    /// As `get`. [`Error::Limit`] when the record is longer than `len_max`.
    pub fn get_up_to<'b>(
        &self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
        buf: &'b mut Vec<u8>,
    ) -> Result<Option<Found<'b>>> {
        let hash = self.engine.keydir.hash(key);
        let (_, mut locked) = self.engine.keydir.lock_living(slot)?;
        self.note_read(&mut locked, hash, key);
        let Some((head, value)) = locked.table.cached_value(hash, key) else {
            return self.read_file(locked, hash, key, len_max, buf);
        };
        check_len(head.record_len(), len_max)?;
        let found = copy(&head, value, buf);
        drop(locked);
        Ok(if self.has_expired(found.expires_at_ms) { None } else { Some(found) })
    }

    /// Reads the value of `key` as [`get`](Self::get) does, but only from memory. The outer `None`
    /// means that a file must be read.
    pub fn get_from_memory<'b>(
        &self,
        slot: SlotId,
        key: &[u8],
        buf: &'b mut Vec<u8>,
    ) -> Option<Option<Found<'b>>> {
        let hash = self.engine.keydir.hash(key);
        let mut locked = self.engine.keydir.lock(slot);
        locked.generation?;
        self.note_read(&mut locked, hash, key);
        let Some((head, value)) = locked.table.cached_value(hash, key) else {
            let found = locked.table.find(hash, key);
            return found.is_none_or(|entry| entry.is_tombstone).then_some(None);
        };
        let found = copy(&head, value, buf);
        drop(locked);
        Some(if self.has_expired(found.expires_at_ms) { None } else { Some(found) })
    }

    /// Reads only the head of a long string's record, and returns it with the string's outline,
    /// which holds its length. Returns `None` for any other record. Also returns `None` for an
    /// unreadable record, so that a full read reports the error.
    fn read_outline(&self, key: &[u8], entry: &Entry) -> Option<(Read, Vec<u8>)> {
        if entry.record_len as usize <= CACHED_LEN_MAX || entry.is_tombstone {
            return None;
        }
        let len = (KEY_OFFSET_MAX + key.len() + PREFIX.len()).min(entry.record_len as usize);
        let mut buf = vec![0; len];
        self.engine.files.with(entry.file, |file| {
            let (head, beginning) = file.read_head(entry.offset.into(), &mut buf)?;
            let is_expected = head.kind == Kind::Put && head.key == key && head.lsn == entry.lsn;
            if !is_expected || is_reserved(beginning) {
                return None;
            }
            Some((Read::new(&head), outline_of(head.value_len)))
        })?
    }

    /// Prefetches keys into the CPU cache, which speeds up their reads or writes if this thread
    /// does them next. Changes nothing, reads no file and never waits for another thread.
    pub fn prefetch<'k>(&self, keys: impl IntoIterator<Item = (SlotId, &'k [u8])>, intent: Intent) {
        self.engine.keydir.prefetch(keys, intent);
    }

    /// Reads the newest record of `key` from its file into `buf`, checks it, and keeps it in the cache.
    #[inline(never)]
    fn read_file<'b>(
        &self,
        locked: SlotGuard<'_>,
        hash: u64,
        key: &[u8],
        len_max: usize,
        buf: &'b mut Vec<u8>,
    ) -> Result<Option<Found<'b>>> {
        let slot = locked.id();
        let mut first_lock = Some(locked);
        for _ in 0..MOVED_COUNT_MAX {
            let locked = first_lock.take().unwrap_or_else(|| self.engine.keydir.lock(slot));
            let Some(generation) = locked.generation else { return Err(Error::NoSlot { slot }) };
            let Some((entry, expires_at_ms)) = locked.table.find_value(hash, key) else {
                return Ok(None);
            };
            drop(locked);
            if self.has_expired(expires_at_ms) {
                return Ok(None);
            }
            check_len(entry.record_len as usize, len_max)?;
            let Some(read) = self.read_checked(key, &entry, buf) else { continue };
            let read = read
                .inspect_err(|cause| self.engine.note_unreadable(generation, key, &entry, cause));
            let Some(read) = read?.filter(|read| !self.has_expired(read.expires_at_ms)) else {
                return Ok(None);
            };
            self.engine.cache_record(slot, hash, key, &entry, buf);
            return Ok(Some(read.found(buf.get(read.value.clone()).unwrap_or_default())));
        }
        unreachable!("a record cannot move so often within one read")
    }

    /// Returns whether a value has expired by now. The clock is read only if the value has an
    /// expiry time.
    #[inline]
    fn has_expired(&self, expires_at_ms: Option<u64>) -> bool {
        expires_at_ms.is_some_and(|at_ms| at_ms <= self.engine.config.clock.now_ms())
    }

    /// Reads and verifies the record of `key` at `entry`. The outer `None` means that a merge has
    /// removed the file meanwhile.
    fn read_checked(
        &self,
        key: &[u8],
        entry: &Entry,
        buf: &mut Vec<u8>,
    ) -> Option<Result<Option<Read>>> {
        let (head, value) = match self.engine.read(entry, buf)? {
            Ok(read) => read,
            Err(error) => return Some(damage::answer(error)),
        };
        if tombstones::is_marked_by(value) {
            return Some(Ok(None));
        }
        if head.key != key || head.lsn != entry.lsn {
            let path = self.engine.disk.path().join(entry.file.data_name());
            let (offset, what) = (u64::from(entry.offset), "another record than expected");
            return Some(Err(Error::Corrupt { path, offset, what }));
        }
        Some(Ok(Some(Read::new(&head))))
    }

    /// Returns the keydir's information about the newest published record of `key`. Returns `None`
    /// if there is no such record, or the store does not have the slot.
    #[must_use]
    pub fn entry(&self, slot: SlotId, key: &[u8]) -> Option<EntryInfo> {
        self.engine.keydir.find(slot, key).flatten().map(|entry| EntryInfo {
            lsn: entry.lsn,
            is_tombstone: entry.is_tombstone,
            has_expiry: entry.has_expiry,
            record_len: entry.record_len,
        })
    }

    /// Returns whether `key` has a value that has not expired. It reads no file.
    ///
    /// # Errors
    /// Never fails, because the keydir has the answer.
    pub fn contains(&self, slot: SlotId, key: &[u8]) -> Result<bool> {
        let hash = self.engine.keydir.hash(key);
        let until_ms = self.engine.keydir.lock(slot).table.lives_until_ms(hash, key);
        Ok(until_ms.is_some_and(|ms| ms == u64::MAX || ms > self.engine.config.clock.now_ms()))
    }

    /// Returns the slot's unreserved keys whose values have not expired, in no particular order.
    /// Reads no file.
    #[must_use]
    pub fn keys(&self, slot: SlotId) -> Vec<Vec<u8>> {
        let mut keys = self.keys_in(0, slot);
        keys.retain(|key| !is_reserved(key));
        keys
    }

    /// Counts the unreserved keys of `slots` whose values have not expired. Reads no file, but
    /// visits all keys of a slot that has expired ones.
    pub fn key_counts(&self, slots: impl IntoIterator<Item = SlotId>) -> KeyCounts {
        self.key_counts_in(0, slots)
    }

    /// Reads the newest published record of `key`, even if it is a tombstone or has expired.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub fn record(&self, slot: SlotId, key: &[u8]) -> Result<Option<Record>> {
        slot_records::newest(&self.engine, slot, key)
    }

    /// Iterates over the slot's newest records with an lsn above `above`, including tombstones, in
    /// no particular order and in bounded memory. Records that are written during the iteration may
    /// or may not appear.
    ///
    /// # Errors
    /// `NoSlot`.
    pub fn records(&self, slot: SlotId, above: Lsn) -> Result<Records> {
        Records::new(Arc::clone(&self.engine), slot, above)
    }

    /// Returns a page of the slot's newest records with an lsn above `above`, including tombstones,
    /// **in lsn order**. A page has about `count_max` records, and ends once they total `len_max`
    /// bytes. A key that is overwritten between two pages appears again, and no key is missed.
    ///
    /// The call visits every entry of the slot, but only once for many consecutive pages.
    ///
    /// # Errors
    /// `NoSlot`.
    pub fn page(&self, slot: SlotId, above: Lsn, count_max: usize, len_max: usize) -> Result<Page> {
        slot_records::page(&self.engine, slot, above, count_max, len_max)
    }

    /// Returns the highest lsn of all records that are published, pending, or were found by
    /// recovery.
    #[must_use]
    pub fn highest_lsn(&self) -> Lsn {
        let highest = SlotId::all().map(|slot| self.engine.keydir.lock(slot).highest()).max();
        highest.unwrap_or_default()
    }
}

impl Store {
    /// Like [`get_up_to`](Self::get_up_to), but returns the
    /// [outline](crate::reserved::outlined_len) of a string that is too long for the cache. It
    /// reads only the head of such a record, so it does not detect a damaged value.
    ///
    /// # Errors
    /// As `get_up_to`.
    pub fn get_outline<'b>(
        &self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
        buf: &'b mut Vec<u8>,
    ) -> Result<Option<Found<'b>>> {
        let entry = self.engine.keydir.find(slot, key).flatten();
        let Some((read, outline)) = entry.and_then(|entry| self.read_outline(key, &entry)) else {
            return self.get_up_to(slot, key, len_max, buf);
        };
        self.note_read(&mut self.engine.keydir.lock(slot), self.engine.keydir.hash(key), key);
        *buf = outline;
        Ok(if self.has_expired(read.expires_at_ms) { None } else { Some(read.found(buf)) })
    }

    /// Returns a pending record with its outline in place of its value, if the value is a long
    /// string.
    #[must_use]
    pub fn pending_outline(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        let entry = self.engine.keydir.lock(slot).pending.find(lsn, key)?.entry;
        let (Read { expires_at_ms, request, .. }, outline) = self.read_outline(key, &entry)?;
        Some(Record { key: key.to_vec(), lsn, value: Some(outline), expires_at_ms, request })
    }

    /// Loads the record of `key` into the cache, and returns what `measure` returns for its value.
    /// `measure` must be quick. Returns 0 if the key has no value, and the record's length if it is
    /// too long for the cache or unreadable. Does not count as a use of the key.
    pub fn fetch(&self, slot: SlotId, key: &[u8], measure: impl FnOnce(&[u8]) -> usize) -> usize {
        let hash = self.engine.keydir.hash(key);
        let locked = self.engine.keydir.lock(slot);
        if let Some((_, value)) = locked.table.cached_value(hash, key) {
            return measure(value);
        }
        let buf = &mut Vec::new();
        match crate::counting_uses(false, || self.read_file(locked, hash, key, CACHED_LEN_MAX, buf))
        {
            Ok(found) => found.map_or(0, |found| measure(found.value)),
            Err(Error::Limit { len, .. }) => to_usize(len),
            // The damage is reported later, when the value is needed.
            Err(_) => self.entry(slot, key).map_or(0, |entry| entry.record_len as usize),
        }
    }

    /// Returns the expiry time of the value of `key`, if it has one, even if that time has passed.
    /// Reads no file.
    #[must_use]
    pub fn expires_at_ms(&self, slot: SlotId, key: &[u8]) -> Option<u64> {
        let hash = self.engine.keydir.hash(key);
        let until_ms = self.engine.keydir.lock(slot).table.lives_until_ms(hash, key);
        until_ms.filter(|until_ms| *until_ms != u64::MAX)
    }

    /// Counts the live keys of all slots by database, up to the highest database that was used.
    /// Visits only the slots in which something has changed or expired since the last count.
    #[must_use]
    pub fn all_key_counts(&self) -> Vec<KeyCounts> {
        self.engine.keydir.all_key_counts(self.engine.config.clock.now_ms())
    }

    /// Returns how many keys of each slot have expired since the last call, as far as
    /// [`all_key_counts`](Self::all_key_counts) has seen. Each key counts once, even if it has been
    /// removed.
    #[must_use]
    pub fn take_expired_counts(&self) -> std::collections::BTreeMap<SlotId, u64> {
        self.engine.keydir.take_expired_counts()
    }

    /// Counts the live keys of `slots` by database.
    pub fn key_counts_by_database(&self, slots: impl Iterator<Item = SlotId>) -> Vec<KeyCounts> {
        self.engine.keydir.key_counts_of(slots, self.engine.config.clock.now_ms())
    }

    /// Returns how many pages and anchors of collections the store has.
    #[must_use]
    pub fn page_count(&self) -> usize {
        to_usize(self.engine.keydir.totals().page_count)
    }

    /// Returns the slots that may have keys of a database. Visits only the slots that have changed.
    #[must_use]
    pub fn slots_with_keys(&self, database: u8) -> Vec<SlotId> {
        self.engine.keydir.slots_with(Holding::Values(database))
    }

    /// Returns the slots that may have [expired keys](Self::expired_keys).
    #[must_use]
    pub fn slots_expired_by(&self, now_ms: u64) -> Vec<SlotId> {
        self.engine.keydir.slots_expired_by(now_ms)
    }

    /// Returns the slots that remember a request of any client.
    #[must_use]
    pub fn slots_with_requests(&self) -> Vec<SlotId> {
        self.engine.keydir.slots_with(Holding::Requests)
    }

    /// Returns the slots that have [anchors](crate::reserved::ANCHOR).
    #[must_use]
    pub fn anchored_slots(&self) -> Vec<SlotId> {
        self.engine.keydir.slots_with(Holding::Anchors)
    }

    /// Returns whether the slot has any [anchor](crate::reserved::ANCHOR).
    #[must_use]
    pub fn has_anchors(&self, slot: SlotId) -> bool {
        self.engine.keydir.lock(slot).table.has_anchors()
    }

    /// Returns the ids of the slot's [anchors](crate::reserved::ANCHOR), without visiting other
    /// entries.
    #[must_use]
    pub fn anchors(&self, slot: SlotId) -> Vec<u128> {
        self.engine.keydir.lock(slot).table.anchors()
    }

    /// Returns the lsn below which a key's record may have vanished without a trace, through a
    /// swept tombstone or a clearing. A key without an [`entry`](Self::entry) was not written above
    /// this lsn.
    #[must_use]
    pub fn horizon(&self, slot: SlotId) -> Lsn {
        let slot = self.engine.keydir.lock(slot);
        slot.tombstone_floor.max(slot.table.newest_clearing())
    }
}

/// Copies the value of a cached record into `buf`.
#[inline(always)]
fn copy<'b>(head: &Head<'_>, value: &[u8], buf: &'b mut Vec<u8>) -> Found<'b> {
    // Do not shorten the buffer, so that the next read of a file need not fill it with zeros.
    if let Some(place) = buf.get_mut(..value.len()) {
        place.copy_from_slice(value);
    } else {
        value.clone_into(buf);
    }
    Read::new(head).found(buf.split_at(value.len()).0)
}

#[inline]
fn check_len(len: usize, len_max: usize) -> Result<()> {
    let (len, max) = (len as u64, len_max as u64);
    if len > max { Err(Error::Limit { what: "record", len, max }) } else { Ok(()) }
}

/// The fields of a record's head, without borrowing its bytes.
struct Read {
    lsn: Lsn,
    /// The range of the value within the record.
    value: Range<usize>,
    expires_at_ms: Option<u64>,
    request: Option<Request>,
}

impl Read {
    #[inline]
    fn new(head: &Head<'_>) -> Self {
        let Head { lsn, expires_at_ms, request, .. } = *head;
        Self { lsn, value: head.len()..head.record_len(), expires_at_ms, request }
    }

    #[inline]
    fn found<'b>(&self, value: &'b [u8]) -> Found<'b> {
        let Self { lsn, expires_at_ms, request, .. } = *self;
        Found { lsn, value, expires_at_ms, request }
    }
}
