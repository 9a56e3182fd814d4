//! The simulator's model of the storage, wrapped so that a test can inject faults.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{
    Entry, Lsn, Page, PendingInfo, Position, Record, RecordName, Refused, RequestEntry, SlotId,
    Storage,
};
use fastrand::Rng;

use crate::hosts::disk::SimStorage;

/// A storage that can make records unreadable, and that logs the calls which cost a sync.
#[derive(Debug)]
pub struct Fake {
    /// The storage itself.
    pub inner: SimStorage,
    /// Records that exist but cannot be read.
    pub unreadable: BTreeSet<Lsn>,
    /// The length that is reported for each slot.
    pub lens: BTreeMap<SlotId, u64>,
    /// The number of appends that are still accepted.
    pub room: usize,
    /// Whether the disk is full except for its reserve.
    pub is_low: bool,
    /// The bytes that the full disk has left for *drains*, such as pops.
    pub drain_len: Option<u64>,
    /// The calls that are durable when they return: each call's name and number of slots.
    pub calls: Vec<(&'static str, usize)>,
    /// The request floors that were raised: the lsns below which slots may forget their remembered
    /// requests.
    pub request_floors: Vec<(SlotId, Lsn)>,
}

impl Default for Fake {
    fn default() -> Self {
        Self {
            inner: SimStorage::new(4, Rng::with_seed(1)),
            unreadable: BTreeSet::new(),
            room: usize::MAX,
            is_low: false,
            drain_len: None,
            lens: BTreeMap::new(),
            calls: Vec::new(),
            request_floors: Vec::new(),
        }
    }
}

impl Fake {
    fn readable(&self, record: Option<Record>) -> Option<Record> {
        record.filter(|record| !self.unreadable.contains(&record.lsn))
    }
}

impl Storage for Fake {
    fn slots(&self) -> Vec<SlotId> {
        self.inner.slots()
    }

    fn create(&mut self, slots: &[SlotId]) {
        self.calls.push(("create", slots.len()));
        self.inner.create(slots);
    }

    fn drop_slots(&mut self, slots: &[SlotId]) {
        self.calls.push(("drop", slots.len()));
        self.inner.drop_slots(slots);
    }

    fn is_empty(&self, slot: SlotId) -> bool {
        self.inner.is_empty(slot)
    }

    fn slot_len(&self, slot: SlotId) -> u64 {
        self.lens.get(&slot).copied().unwrap_or_default()
    }

    fn commit_point(&self, slot: SlotId) -> Lsn {
        self.inner.commit_point(slot)
    }

    fn set_commit_point(&mut self, slot: SlotId, commit: Lsn) {
        self.inner.set_commit_point(slot, commit);
    }

    fn keep_commit_point(&mut self, slot: SlotId) {
        self.inner.keep_commit_point(slot);
    }

    fn tombstone_floor(&self, slot: SlotId) -> Lsn {
        self.inner.tombstone_floor(slot)
    }

    fn raise_tombstone_floors(&mut self, floors: &[(SlotId, Lsn)]) {
        self.calls.push(("floors", floors.len()));
        self.inner.raise_tombstone_floors(floors);
    }

    fn keep_tombstone_floor(&mut self, slot: SlotId, floor: Lsn) {
        self.inner.keep_tombstone_floor(slot, floor);
    }

    fn raise_request_floors(&mut self, floors: &[(SlotId, Lsn)]) {
        self.request_floors.extend(floors);
        self.inner.raise_request_floors(floors);
    }

    fn append(&mut self, slot: SlotId, record: &Record) -> Result<Position, Refused> {
        if self.room == 0 {
            return Err(Refused::Full);
        }
        self.room -= 1;
        self.inner.append(slot, record)
    }

    fn append_group(&mut self, slot: SlotId, records: &[Record]) -> Result<Position, Refused> {
        if self.room == 0 {
            return Err(Refused::Full);
        }
        self.room -= 1;
        self.inner.append_group(slot, records)
    }

    fn appended(&self) -> Position {
        self.inner.appended()
    }

    fn drain_len(&self) -> Option<u64> {
        self.drain_len
    }
    fn is_full(&self) -> bool {
        self.is_low || self.inner.is_full()
    }

    fn publish(&mut self, slot: SlotId, lsn: Lsn, key: &[u8]) {
        self.inner.publish(slot, lsn, key);
    }

    fn pending(&self, slot: SlotId) -> Vec<PendingInfo> {
        self.inner.pending(slot)
    }

    fn read_pending(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        self.readable(self.inner.read_pending(slot, lsn, key))
    }

    fn now_ms(&self) -> u64 {
        self.inner.now_ms()
    }

    fn newest(&self, slot: SlotId, key: &[u8]) -> Option<Entry> {
        self.inner.newest(slot, key)
    }

    fn read(&self, slot: SlotId, key: &[u8]) -> Option<Record> {
        self.readable(self.inner.read(slot, key))
    }

    fn page(&self, slot: SlotId, above: Lsn, len_max: usize) -> Page {
        let mut page = self.inner.page(slot, above, len_max);
        let count = page.records.len();
        page.records.retain(|record| !self.unreadable.contains(&record.lsn));
        page.has_unreadable = page.records.len() < count;
        page
    }

    fn damaged_slots(&self) -> Vec<SlotId> {
        self.inner.damaged_slots()
    }

    fn damaged_count(&self, slot: SlotId) -> usize {
        self.inner.damaged_count(slot)
    }

    fn next_damaged(&self, slot: SlotId, after: Option<&RecordName>) -> Option<RecordName> {
        self.inner.next_damaged(slot, after)
    }

    fn repair(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.inner.repair(slot, record)
    }

    fn note_lost(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.inner.note_lost(slot, record)
    }

    fn has_damaged_end(&self) -> bool {
        self.inner.has_damaged_end()
    }

    fn has_unnamed_damage(&self) -> bool {
        self.inner.has_unnamed_damage()
    }

    fn note_compared(&mut self) {
        self.inner.note_compared();
    }

    fn list(&self, slot: SlotId, above: Lsn, count_max: usize) -> Vec<Record> {
        self.inner.list(slot, above, count_max)
    }

    fn request(&self, slot: SlotId, client: u64) -> Option<RequestEntry> {
        self.inner.request(slot, client)
    }

    fn requests(&self, slot: SlotId, above: Lsn) -> Vec<RequestEntry> {
        self.inner.requests(slot, above)
    }
}
