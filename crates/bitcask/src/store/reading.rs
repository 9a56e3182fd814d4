//! Reading the newest published records of keys.

use std::sync::Arc;

use crate::engine::MOVED_COUNT_MAX;
use crate::error::{Error, Result};
use crate::format::codec::{to_u32, to_usize};
use crate::format::record::{Head, KEY_OFFSET_MAX, Kind};
use crate::found::{Found, Outline};
use crate::keydir::Intent;
use crate::keydir::entry::{Entry, EntryInfo};
use crate::lsn::Lsn;
use crate::reserved::{PREFIX, is_reserved};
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
    /// As `get` does; [`Error::Limit`] when the record is longer.
    pub fn get_up_to<'b>(
        &self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
        buf: &'b mut Vec<u8>,
    ) -> Result<Option<Found<'b>>> {
        let read = self.read_newest(slot, key, len_max, buf)?;
        Ok(read.map(|read| read.found(buf)))
    }

    /// Reads the value of `key` as [`get`](Self::get) does, if memory has it. The outer `None` means that a file must be read.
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
        let Some(read) = locked.table.cached(hash).and_then(|record| copy(record, key, buf)) else {
            let found = locked.table.find(hash, key);
            return found.is_none_or(|entry| entry.is_tombstone).then_some(None);
        };
        drop(locked);
        Some((!self.has_expired(&read)).then(|| read.found(buf)))
    }

    /// Returns the length and the expiry of a string in one record, and reads only that record's
    /// head. So it does not notice a damaged value. Returns `None` if the key has anything else, or
    /// the head cannot be read: [`get`](Self::get) then tells more.
    #[doc(hidden)]
    #[must_use]
    pub fn outline(&self, slot: SlotId, key: &[u8]) -> Option<Outline> {
        let entry = self.engine.keydir.find(slot, key).flatten()?;
        let len = (KEY_OFFSET_MAX + key.len() + PREFIX.len()).min(entry.record_len as usize);
        let mut buf = vec![0; len];
        self.engine.files.with(entry.file, |file| {
            let (head, beginning) = file.read_head(entry.offset.into(), &mut buf)?;
            let is_expected = head.kind == Kind::Put && head.key == key && head.lsn == entry.lsn;
            if !is_expected || is_reserved(beginning) {
                return None;
            }
            Some(Outline { value_len: head.value_len as usize, expires_at_ms: head.expires_at_ms })
        })?
    }

    /// Makes reads or writes of these keys faster, if this thread does them next. It changes nothing, reads no file and never waits
    /// for another thread.
    pub fn prefetch<'k>(&self, keys: impl IntoIterator<Item = (SlotId, &'k [u8])>, intent: Intent) {
        self.engine.keydir.prefetch(keys, intent);
    }

    /// Reads the newest record of `key` into `buf`, from memory if it is there, or else checks it.
    fn read_newest(
        &self,
        slot: SlotId,
        key: &[u8],
        len_max: usize,
        buf: &mut Vec<u8>,
    ) -> Result<Option<Read>> {
        let hash = self.engine.keydir.hash(key);
        for _ in 0..MOVED_COUNT_MAX {
            let (generation, mut locked) = self.engine.keydir.lock_living(slot)?;
            self.note_read(&mut locked, hash, key);
            let cached = locked.table.cached(hash);
            if let Some(read) = cached.and_then(|record| copy(record, key, buf)) {
                check_len(cached.map_or(0, <[u8]>::len), len_max)?;
                drop(locked);
                return Ok(Some(read).filter(|read| !self.has_expired(read)));
            }
            let found = locked.table.find(hash, key);
            drop(locked);
            let Some(entry) = found.filter(|entry| !entry.is_tombstone) else { return Ok(None) };
            check_len(entry.record_len as usize, len_max)?;
            let Some(read) = self.read_checked(key, &entry, buf) else { continue };
            let read = read
                .inspect_err(|cause| self.engine.note_unreadable(generation, key, &entry, cause));
            let Some(read) = read? else { return Ok(None) };
            if self.has_expired(&read) {
                return Ok(None);
            }
            self.engine.cache_record(slot, hash, key, &entry, buf);
            return Ok(Some(read));
        }
        unreachable!("a record cannot move so often within one read")
    }

    /// Returns whether the value has ended by now. The clock is looked at only where there is an end.
    fn has_expired(&self, read: &Read) -> bool {
        read.expires_at_ms
            .is_some_and(|expires_at_ms| expires_at_ms <= self.engine.config.clock.now_ms())
    }

    /// Reads the record of `key` where `entry` says it is; the outer `None`: a merge took the file away meanwhile.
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

    /// Returns what memory knows of the newest published record of `key`; `None` also when the slot is not here.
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
    /// None: the keydir knows the answer.
    pub fn contains(&self, slot: SlotId, key: &[u8]) -> Result<bool> {
        let hash = self.engine.keydir.hash(key);
        let until_ms = self.engine.keydir.lock(slot).table.lives_until_ms(hash, key);
        Ok(until_ms.is_some_and(|ms| ms == u64::MAX || ms > self.engine.config.clock.now_ms()))
    }

    /// Returns when the value of `key` expires or has expired, if it does. It reads no file.
    #[doc(hidden)]
    #[must_use]
    pub fn expires_at_ms(&self, slot: SlotId, key: &[u8]) -> Option<u64> {
        let hash = self.engine.keydir.hash(key);
        let until_ms = self.engine.keydir.lock(slot).table.lives_until_ms(hash, key);
        until_ms.filter(|until_ms| *until_ms != u64::MAX)
    }

    /// Returns the slot's unreserved keys whose values have not expired, in no order. It reads no file.
    #[must_use]
    pub fn keys(&self, slot: SlotId) -> Vec<Vec<u8>> {
        let mut keys = self.keys_in(0, slot);
        keys.retain(|key| !is_reserved(key));
        keys
    }

    /// Does the same for any database. The keys have their [prefix](crate::reserved::DATABASE).
    #[doc(hidden)]
    #[must_use]
    pub fn keys_in(&self, database: u8, slot: SlotId) -> Vec<Vec<u8>> {
        let now_ms = self.engine.config.clock.now_ms();
        let slot = self.engine.keydir.lock(slot);
        let alive = slot.table.lives(database).filter(|(_, until_ms)| *until_ms > now_ms);
        alive.map(|(key, _)| key.to_vec()).collect()
    }

    /// Returns up to `count_max` keys of the slot, of any database, whose values have expired by
    /// `now_ms` and are still stored. It reads no file.
    #[doc(hidden)]
    #[must_use]
    pub fn expired_keys(&self, slot: SlotId, now_ms: u64, count_max: usize) -> Vec<Vec<u8>> {
        self.engine.keydir.lock(slot).table.expired_keys(now_ms, count_max)
    }

    /// Counts the unreserved keys of these slots whose values have not expired. It reads no file, but
    /// looks at all keys of a slot that has expired ones.
    pub fn key_counts(&self, slots: impl IntoIterator<Item = SlotId>) -> KeyCounts {
        self.key_counts_in(0, slots)
    }

    /// Does the same for any database.
    #[doc(hidden)]
    pub fn key_counts_in(
        &self,
        database: u8,
        slots: impl IntoIterator<Item = SlotId>,
    ) -> KeyCounts {
        let (mut sum, now_ms) = (KeyCounts::default(), self.engine.config.clock.now_ms());
        for slot in slots {
            let counts = self.engine.keydir.lock(slot).table.count_live(database, now_ms);
            sum.live += counts.live;
            sum.expiring += counts.expiring;
        }
        sum
    }

    /// Counts the live keys of all slots by database, up to the highest that was used. It looks only
    /// at the slots in which something has changed or expired since the last count.
    #[doc(hidden)]
    #[must_use]
    pub fn all_key_counts(&self) -> Vec<KeyCounts> {
        self.engine.keydir.all_key_counts(self.engine.config.clock.now_ms())
    }

    /// Does the same for some slots.
    #[doc(hidden)]
    pub fn key_counts_by_database(&self, slots: impl Iterator<Item = SlotId>) -> Vec<KeyCounts> {
        self.engine.keydir.key_counts_of(slots, self.engine.config.clock.now_ms())
    }

    /// Returns how many pages and anchors of collections the store has.
    #[doc(hidden)]
    #[must_use]
    pub fn page_count(&self) -> usize {
        to_usize(self.engine.keydir.totals().page_count)
    }

    /// Returns the slots that have [anchors](crate::reserved::ANCHOR).
    #[doc(hidden)]
    #[must_use]
    pub fn anchored_slots(&self) -> Vec<SlotId> {
        self.engine.keydir.anchored_slots()
    }

    /// Returns whether the slot has any [anchor](crate::reserved::ANCHOR).
    #[doc(hidden)]
    #[must_use]
    pub fn has_anchors(&self, slot: SlotId) -> bool {
        self.engine.keydir.lock(slot).table.has_anchors()
    }

    /// Returns the ids of the slot's [anchors](crate::reserved::ANCHOR). It looks at no other entry.
    #[doc(hidden)]
    #[must_use]
    pub fn anchors(&self, slot: SlotId) -> Vec<u128> {
        self.engine.keydir.lock(slot).table.anchors()
    }

    /// Reads the newest published record of `key` as it stands: a tombstone too, and a value whose time is over.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub fn record(&self, slot: SlotId, key: &[u8]) -> Result<Option<Record>> {
        slot_records::newest(&self.engine, slot, key)
    }

    /// Returns the newest records of the slot's keys whose lsn is above `above`, tombstones among them, in no promised
    /// order and in bounded memory. What is written while the walk goes on may or may not be met.
    ///
    /// # Errors
    /// `NoSlot`.
    pub fn records(&self, slot: SlotId, above: Lsn) -> Result<Records> {
        Records::new(Arc::clone(&self.engine), slot, above)
    }

    /// Returns the newest records of the slot's keys whose lsn is above `above`, tombstones among them, **in the order of
    /// their lsns**: about `count_max`, and no more once they have `len_max` bytes. A key that is overwritten between two
    /// pages comes again, none is missed.
    ///
    /// It looks at every entry of the slot under the slot's lock, once for many pages in a row.
    ///
    /// # Errors
    /// `NoSlot`.
    pub fn page(&self, slot: SlotId, above: Lsn, count_max: usize, len_max: usize) -> Result<Page> {
        slot_records::page(&self.engine, slot, above, count_max, len_max)
    }

    /// Returns the lsn below which a key's record may have vanished without a trace. Above it, a key without
    /// an [`entry`](Self::entry) was not written.
    #[doc(hidden)]
    #[must_use]
    pub fn horizon(&self, slot: SlotId) -> Lsn {
        let slot = self.engine.keydir.lock(slot);
        slot.tombstone_floor.max(slot.table.newest_clearing())
    }

    /// Returns the highest lsn of all records published, pending or found at opening.
    #[must_use]
    pub fn highest_lsn(&self) -> Lsn {
        let highest = SlotId::all().map(|slot| self.engine.keydir.lock(slot).highest()).max();
        highest.unwrap_or_default()
    }
}

/// Copies a record that was kept into `buf`, if it is that of `key`.
fn copy(record: &[u8], key: &[u8], buf: &mut Vec<u8>) -> Option<Read> {
    let head = Head::decode(record).filter(|head| head.key == key)?;
    if buf.len() < record.len() {
        buf.resize(record.len(), 0);
    }
    buf.get_mut(..record.len())?.copy_from_slice(record);
    Some(Read::new(&head))
}

fn check_len(len: usize, len_max: usize) -> Result<()> {
    let (len, max) = (len as u64, len_max as u64);
    if len > max { Err(Error::Limit { what: "record", len, max }) } else { Ok(()) }
}

/// What [`Store::read_newest`] read.
struct Read {
    lsn: Lsn,
    record_len: u32,
    head_len: usize,
    expires_at_ms: Option<u64>,
    request: Option<Request>,
}

impl Read {
    fn new(head: &Head<'_>) -> Self {
        Self {
            lsn: head.lsn,
            record_len: to_u32(head.record_len()),
            head_len: head.len(),
            expires_at_ms: head.expires_at_ms,
            request: head.request,
        }
    }

    /// Returns what was read into `buf`.
    fn found<'b>(&self, buf: &'b [u8]) -> Found<'b> {
        let bytes = buf.get(..to_usize(u64::from(self.record_len))).unwrap_or_default();
        let value = bytes.get(self.head_len..).unwrap_or_default();
        let Self { lsn, expires_at_ms, request, .. } = *self;
        Found { lsn, value, expires_at_ms, request }
    }
}
