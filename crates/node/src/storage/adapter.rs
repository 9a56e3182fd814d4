//! Implements the state machine's storage interface ([`cluster::Storage`]) with the storage engine.
//!
//! ```text
//! append ──▶ staged ──flush──▶ one write of the log ──▶ pending ──publish──▶ visible
//!              │                                          ▲
//!              └ reading pending records flushes first, except those of collections
//! ```
//!
//! The state machine appends one record at a time. The records are *staged* (`stage.rs`), and
//! written with one system call when the lock is about to be released, or earlier if something must
//! read them. Each record gets a *position* from a counter, and so does each commit point that must
//! be stored. A written record is *pending* until the state machine *publishes* it, which makes it
//! visible to readers. A sync makes durable whatever was flushed before it began.
//!
//! **New data files.** In a cluster, records stay staged while another thread creates the file that
//! they need (R184). The storage accepts further records meanwhile.
//!
//! **Full disk.** The *reserve* is free space that is kept for deletes and merges. When only the
//! reserve is free, the state machine accepts no more puts ([`Storage::is_full`]), except *drains*:
//! requests such as pops, which reduce a backlog. Drains, copies for learners, and puts that
//! another server already has in its log may each use a share of the reserve. Merges need the rest
//! (R65).
//!
//! **Full memory** looks like a full disk to the state machine, but never makes an append fail
//! (R78).
//!
//! When the reserve is used up, or no file can be opened, staged records *wait*. The state machine
//! regards them as appended, but not as durable. The storage accepts no more records until a retry
//! has written them.
//!
//! **Failed disk.** After any other error the storage accepts nothing more, and the host reports
//! the failure to the state machine (R3: after a failed sync the store refuses writes until a
//! restart has read everything back). The same happens when a call fails that must be durable when
//! it returns. The engine keeps a last mebibyte free for such calls.

use std::cell::RefCell;
use std::sync::Arc;

use bitcask::{Error, KeptRange, MemoryPressure, Prepared, Share, Store};
use cluster::history::{Kept, RestorePointId};
use cluster::txn::Urgency;
use cluster::{
    Bytes, Current, Entry, Extent, Lsn, Page, PendingInfo, Position, Record, RecordName, Refused,
    RequestEntry, SlotId, Storage,
};
use crossbeam_channel::Sender;
use record_names::FieldExpiry;
use smallvec::SmallVec;

use crate::storage::conversions::{
    commit_write, current, engine_floors, engine_slot, record, write,
};
use crate::storage::expiring_fields::field_expiry;
use crate::storage::pending_pages::PendingPages;
use crate::storage::reads::{get, log_unreadable, page};
use crate::storage::stage::{Stage, Staged, USUAL_GROUP_COUNT};
use crate::storage::unsynced_replies::UnsyncedReplies;

/// The maximum bytes that are staged before they are written. Beyond this size, one large write is
/// no faster than two.
const STAGED_LEN_MAX: usize = 1 << 20;

/// The largest buffer for reading values that is kept for the next read.
const READ_LEN_KEPT: usize = 64 * 1024;

/// The store of one server, as its state machine sees it.
#[derive(Debug)]
pub struct NodeStorage {
    store: Store,
    slot_count: u16,
    /// The staged records. They are in a cell because reading pending records, through `&self`,
    /// first writes the staged ones.
    stage: RefCell<Stage>,
    /// The position counter: the number of appended records and of commit points that must be
    /// stored.
    appended: u64,
    /// The number of *immediate commits*: records that are committed as soon as they are written.
    committed: u64,
    /// How soon the appended records need their sync. Votes and resolutions may wait briefly, so
    /// that they share one sync (R92). The host takes this value when it releases the lock.
    urgency: Option<Urgency>,
    unsynced_replies: Option<Arc<UnsyncedReplies>>,
    pending_pages: PendingPages,
    /// A buffer for reading values.
    buf: Vec<u8>,
}

/// Returns whether an error refuses only this write, and says nothing about the disk's health.
fn is_refusal(error: &Error) -> bool {
    error.is_passing() || matches!(error, Error::Limit { .. })
}

impl NodeStorage {
    /// Returns how soon the records that were appended since the last call need their sync.
    pub(crate) fn take_urgency(&mut self) -> Option<Urgency> {
        self.urgency.take()
    }

    /// Returns the storage of a server in a cluster whose ring has `slot_count` slots.
    #[must_use]
    pub fn of_member(store: Store, slot_count: u16) -> Self {
        Self::new(store, slot_count, false, None)
    }

    /// Returns the storage of a server whose ring has `slot_count` slots.
    pub(crate) fn new(
        store: Store,
        slot_count: u16,
        is_standalone: bool,
        unsynced_replies: Option<Arc<UnsyncedReplies>>,
    ) -> Self {
        let stage = RefCell::new(Stage { is_standalone, ..Stage::default() });
        Self {
            store,
            slot_count,
            stage,
            appended: 0,
            committed: 0,
            urgency: None,
            unsynced_replies,
            pending_pages: PendingPages::default(),
            buf: Vec::new(),
        }
    }

    /// Returns the position after everything written, as [`UnsyncedReplies`] counts it.
    pub(crate) fn position(&self) -> u64 {
        self.written().0 + self.committed
    }

    /// Records the position of the slot's newest write in [`UnsyncedReplies`]. Call this before the
    /// write becomes visible.
    fn note(&self, slot: SlotId) {
        if let Some(unsynced_replies) = &self.unsynced_replies {
            unsynced_replies.note_write(slot, self.appended + self.committed);
        }
    }

    /// Writes the staged records, unless they wait for free space or for a new data file.
    pub fn flush(&self) {
        self.stage.borrow_mut().flush(&self.store);
    }

    /// Delegates the syncs for a new data file to the receiver of `changer`, which calls
    /// [`Store::make_ready_for`] and then [`end_file_change`](Self::end_file_change). With `None`,
    /// a flush waits for those syncs itself.
    pub(crate) fn leave_file_changes_to(&mut self, changer: Option<Sender<Prepared>>) {
        self.stage.get_mut().file_changer = changer;
    }

    /// Handles the outcome of [`Store::make_ready_for`].
    pub(crate) fn end_file_change(&mut self, outcome: Result<(), Error>) {
        self.stage.get_mut().end_file_change(outcome);
    }

    /// Returns the position up to which all appended records are written.
    pub fn written(&self) -> Position {
        Position(self.appended - self.stage.borrow().count)
    }

    /// Takes the error with which the disk failed. The error is returned only once.
    pub fn take_failure(&self) -> Option<Error> {
        self.stage.borrow_mut().failure.take()
    }

    /// Notes that a reply may reveal the state of a slot. After a failure of the disk no reply
    /// waits for a sync. So if the slot's last write is not synced, the replies made during this
    /// hold of the lock must be withdrawn.
    pub(crate) fn note_read(&self, slot: SlotId) {
        if let Some(unsynced_replies) = &self.unsynced_replies
            && self.has_failed()
            && !unsynced_replies.is_slot_synced(slot)
            && !mutant!("a version shown whose sync has failed")
        {
            self.stage.borrow_mut().has_read_lost_write = true;
        }
    }

    /// Returns whether replies since the last call may depend on records that counted as committed,
    /// and could not be written or synced.
    pub(crate) fn take_loss(&self) -> bool {
        let mut stage = self.stage.borrow_mut();
        let has_read_lost_write = std::mem::take(&mut stage.has_read_lost_write);
        stage.commits.take_loss() || has_read_lost_write
    }

    /// Returns whether a write or sync failed. Nothing appended after that counts as durable.
    pub(crate) fn has_failed(&self) -> bool {
        self.stage.borrow().has_failed
    }

    /// Marks the storage as failed, because a sync failed.
    pub fn fail(&self) {
        self.stage.borrow_mut().has_failed = true;
    }

    /// Returns a key's value, or `Some(None)` if it has none. Returns `None` if a file must be
    /// read.
    pub(crate) fn get_from_memory(
        &mut self,
        slot: SlotId,
        key: &[u8],
    ) -> Option<Option<(Bytes, Lsn)>> {
        let found = self.store.get_from_memory(engine_slot(slot), key, &mut self.buf)?;
        Some(found.map(|found| (Bytes::from(found.value), found.lsn)))
    }

    /// Writes the staged immediate commits, if any belong to the slot.
    fn flush_commits_of(&self, slot: bitcask::SlotId) {
        let mut stage = self.stage.borrow_mut();
        if stage.commits.has(slot) {
            stage.flush_commits(&self.store);
        }
    }

    /// Writes the staged records, and then lets `write` append to the log, for a repair.
    fn write_at_once(
        &mut self,
        write: impl FnOnce(&Store) -> Result<(), Error>,
    ) -> Result<(), Refused> {
        let stage = self.stage.get_mut();
        stage.flush_now(&self.store);
        stage.admit()?;
        if stage.is_waiting() {
            return Err(Refused::Full);
        }
        match write(&self.store) {
            Err(error) if is_refusal(&error) => Err(Refused::Full),
            done => stage.check(done).ok_or(Refused::Failed),
        }
    }

    /// Returns the value of a call that must be durable when it returns. Any error marks the
    /// storage as failed.
    fn require<T>(&self, done: Result<T, Error>) -> Option<T> {
        self.stage.borrow_mut().check(done)
    }

    #[inline]
    fn look_at_extent(
        &mut self,
        extent: Extent,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> bool {
        let id = engine_slot(slot);
        if self.unsynced_replies.as_ref().is_some_and(|unsynced| unsynced.has_lost_write(slot)) {
            return false;
        }
        self.note_read(slot);
        if let Some(staged) = self.stage.get_mut().commits.get(id, key) {
            look(staged.map(current));
            return true;
        }
        let found = get(&self.store, extent, slot, key, usize::MAX, &mut self.buf);
        match &found {
            Ok(found) => look(found.map(current)),
            Err(error) => log_unreadable(slot, error),
        }
        let is_read = found.is_ok();
        if self.buf.capacity() > READ_LEN_KEPT {
            self.buf = Vec::new();
        }
        is_read
    }
}

impl Storage for NodeStorage {
    fn slots(&self) -> Vec<SlotId> {
        let all = SlotId::all().take(usize::from(self.slot_count));
        all.filter(|slot| self.store.has_slot(engine_slot(*slot))).collect()
    }

    fn create(&mut self, slots: &[SlotId]) {
        let slots: Vec<_> = slots.iter().copied().map(engine_slot).collect();
        let is_standalone = self.stage.borrow().is_standalone;
        self.require(match is_standalone {
            true => self.store.create_slots(&slots),
            false => self.store.create_copies(&slots),
        });
    }

    fn drop_slots(&mut self, slots: &[SlotId]) {
        self.flush();
        self.stage.borrow_mut().forget(slots);
        self.pending_pages = PendingPages::default();
        let slots = slots.iter().copied().map(engine_slot);
        let here: Vec<_> = slots.filter(|slot| self.store.has_slot(*slot)).collect();
        self.require(self.store.drop_slots_later(&here));
    }

    fn is_empty(&self, slot: SlotId) -> bool {
        // Flush only this slot's immediate commits. Other slots' records stay staged, because this
        // is called for each slot's first record.
        self.flush_commits_of(engine_slot(slot));
        let is_empty = self.store.slot_stats(engine_slot(slot)).is_none_or(|stats| {
            // Check the bytes, because the count of keys omits reserved keys.
            stats.live_len == 0 && stats.pending_count + stats.request_count == 0
        });
        is_empty && !self.stage.borrow().records.iter().rev().any(|staged| staged.slot == slot)
    }

    fn slot_len(&self, slot: SlotId) -> u64 {
        self.store.slot_stats(engine_slot(slot)).map_or(0, |stats| stats.live_len)
    }

    fn commit_point(&self, slot: SlotId) -> Lsn {
        let staged = self.stage.borrow().points.get(&slot).copied();
        staged.or_else(|| self.store.commit_point(engine_slot(slot))).unwrap_or_default()
    }

    fn set_commit_point(&mut self, slot: SlotId, commit: Lsn) {
        self.stage.borrow_mut().points.insert(slot, commit);
    }

    fn keep_commit_point(&mut self, slot: SlotId) {
        // This sets no urgency, because a slot's first record may be a vote, which waits to share a
        // sync (R92).
        let stage = self.stage.get_mut();
        stage.points_to_persist.push(slot);
        stage.count += 1;
        self.appended += 1;
    }

    fn tombstone_floor(&self, slot: SlotId) -> Lsn {
        let stats = self.store.slot_stats(engine_slot(slot));
        stats.map(|stats| stats.tombstone_floor).unwrap_or_default()
    }

    fn highest_published(&self, slot: SlotId) -> Lsn {
        let stats = self.store.slot_stats(engine_slot(slot));
        stats.map(|stats| stats.highest_lsn).unwrap_or_default()
    }

    fn horizon(&self, slot: SlotId) -> Lsn {
        self.store.horizon(engine_slot(slot))
    }

    fn raise_tombstone_floors(&mut self, floors: &[(SlotId, Lsn)]) {
        self.flush();
        self.require(self.store.set_tombstone_floors_later(&engine_floors(floors)));
    }

    fn keep_tombstone_floor(&mut self, slot: SlotId, floor: Lsn) {
        self.flush();
        self.require(self.store.set_tombstone_floors(&[(engine_slot(slot), floor)]));
    }

    fn raise_request_floors(&mut self, floors: &[(SlotId, Lsn)]) {
        self.flush();
        self.require(self.store.set_request_floors_later(&engine_floors(floors)));
    }

    fn append(&mut self, slot: SlotId, record: &Record) -> Result<Position, Refused> {
        self.append_group(slot, std::slice::from_ref(record))
    }

    fn append_group(&mut self, slot: SlotId, records: &[Record]) -> Result<Position, Refused> {
        let mut stage = self.stage.borrow_mut();
        // Write the staged immediate commits first. These records may build on them, and must not
        // survive if they are lost.
        stage.flush_commits(&self.store);
        stage.admit()?;
        // The state machine checks for free space before it accepts a put. Here a put is refused
        // only when its share of the reserve is used up, because a primary may already have it in
        // its log.
        let has_put = records.iter().any(|record| record.value.is_some());
        if stage.is_waiting() || has_put && self.store.left_of(Share::Promised) == 0 {
            return Err(Refused::Full);
        }
        // Stage the records as one atomic batch.
        for (index, record) in records.iter().enumerate() {
            stage.len += record.byte_len();
            self.pending_pages.keep(slot, record);
            let record = record.clone();
            stage.records.push(Staged { slot, record, is_batched: index > 0 });
            stage.count += 1;
            self.appended += 1;
        }
        if stage.len >= STAGED_LEN_MAX {
            stage.flush(&self.store);
        }
        drop(stage);
        self.urgency = self.urgency.max(Some(Urgency::of(records)));
        self.note(slot);
        Ok(Position(self.appended))
    }

    fn commit_group(
        &mut self,
        writes: &[(SlotId, Lsn, cluster::Write<'_>)],
    ) -> Result<(), Refused> {
        let stage = self.stage.get_mut();
        stage.admit()?;
        let mut engine_writes = SmallVec::<_, USUAL_GROUP_COUNT>::new();
        engine_writes
            .extend(writes.iter().map(|(slot, lsn, write)| commit_write(*slot, *lsn, write, None)));
        match stage.commits.commit_atomic_batch(&self.store, &engine_writes) {
            Err(error) if is_refusal(&error) => {
                log::warn!("a change of several keys was refused: {error}");
                return Err(Refused::Full);
            }
            done => stage.check(done).ok_or(Refused::Failed)?,
        }
        for (slot, ..) in writes {
            self.committed += 1;
            self.note(*slot);
        }
        Ok(())
    }

    fn look_at(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> bool {
        self.look_at_extent(Extent::Whole, slot, key, look)
    }

    fn look_at_outline(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> bool {
        self.look_at_extent(Extent::Outline, slot, key, look)
    }

    fn commit(
        &mut self,
        slot: SlotId,
        lsn: Lsn,
        write: &cluster::Write<'_>,
        request: Option<cluster::Request>,
    ) -> Result<(), Refused> {
        let stage = self.stage.get_mut();
        stage.admit()?;
        let write = commit_write(slot, lsn, write, request);
        let staged = stage.commits.add(&self.store, &write);
        if let Err(error @ Error::Limit { .. }) = &staged {
            log::warn!("a write was refused: {error}");
            return Err(Refused::Full);
        }
        match stage.check(staged) {
            None => Err(Refused::Failed),
            Some(is_enough) => {
                self.committed += 1;
                self.note(slot);
                if is_enough {
                    self.stage.get_mut().flush_commits(&self.store);
                }
                Ok(())
            }
        }
    }

    fn appended(&self) -> Position {
        Position(self.appended)
    }

    fn is_full(&self) -> bool {
        let is_memory_full = self.store.is_memory_full() && !mutant!("full memory refuses nothing");
        self.store.is_full() || is_memory_full || self.stage.borrow().is_waiting()
    }

    fn drain_len(&self) -> Option<u64> {
        let stage = self.stage.borrow();
        if stage.is_waiting() {
            return None;
        }
        if self.store.has_memory_pressure(MemoryPressure::NoDrains)
            && !mutant!("drains add keys without a limit")
        {
            return Some(0);
        }
        let staged_len = stage.len + stage.commits.byte_len();
        Some(self.store.left_of(Share::Drains).saturating_sub(staged_len as u64))
    }

    fn takes_copies(&self) -> bool {
        if mutant!("no memory kept for copies") && self.store.is_memory_full() {
            return false;
        }
        self.store.left_of(Share::Copies) > 0
            && !self.store.has_memory_pressure(MemoryPressure::NoCopies)
    }

    fn publish(&mut self, slot: SlotId, lsn: Lsn, key: &[u8]) {
        let id = engine_slot(slot);
        let value = self.pending_pages.take(slot, lsn, key).and_then(|record| record.value);
        let publish = || self.store.publish_pending_value(id, lsn, key, value.as_deref());
        if !publish() {
            let mut stage = self.stage.borrow_mut();
            stage.flush_now(&self.store);
            match stage.is_waiting() {
                true => stage.published.push((slot, lsn, key.into())),
                false => drop(publish()),
            }
        }
    }

    fn pending(&self, slot: SlotId) -> Vec<PendingInfo> {
        self.flush();
        let info = |info: bitcask::PendingInfo| PendingInfo {
            lsn: info.lsn,
            key: info.key.into(),
            is_live: !info.is_tombstone && !info.is_request_only,
            expires_at_ms: info.expires_at_ms,
            request: info.request,
            record_len: usize::try_from(info.record_len).unwrap_or(usize::MAX),
        };
        let mut all: Vec<_> = self.store.pending(engine_slot(slot)).into_iter().map(info).collect();
        let stage = self.stage.borrow();
        let staged = stage.records.iter().filter(|staged| staged.slot == slot);
        all.extend(staged.map(|Staged { record, .. }| PendingInfo {
            lsn: record.lsn,
            key: record.key.clone(),
            is_live: record.value.is_some(),
            expires_at_ms: record.expires_at_ms,
            request: record.request,
            record_len: record.byte_len(),
        }));
        all.sort_by_key(|info| info.lsn);
        all
    }

    fn read_pending(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        if let Some(record) = self.pending_pages.get(slot, lsn, key) {
            return Some(record.clone());
        }
        self.flush();
        let is_it = |Staged { slot: of, record, .. }: &&Staged| {
            *of == slot && record.lsn == lsn && *record.key == *key
        };
        if let Some(staged) = self.stage.borrow().records.iter().rfind(is_it) {
            return Some(staged.record.clone());
        }
        match self.store.read_pending(engine_slot(slot), lsn, key) {
            Ok(found) => found.map(record),
            Err(error) => {
                log_unreadable(slot, &error);
                None
            }
        }
    }

    fn read_pending_outline(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        let outline = self.store.pending_outline(engine_slot(slot), lsn, key);
        outline.map(record).or_else(|| self.read_pending(slot, lsn, key))
    }

    fn record_len(&self, slot: SlotId, key: &[u8]) -> usize {
        self.store.entry(engine_slot(slot), key).map_or(0, |entry| entry.record_len as usize)
    }

    fn newest(&self, slot: SlotId, key: &[u8]) -> Option<Entry> {
        self.note_read(slot);
        let id = engine_slot(slot);
        let staged = self.stage.borrow().commits.newest(id, key);
        if staged.is_some_and(|entry| entry.has_expiry) {
            self.flush_commits_of(id);
        }
        let staged = staged.filter(|entry| !entry.has_expiry);
        let entry = staged.or_else(|| self.store.entry(id, key))?;
        let has_expired = entry.has_expiry && !self.store.contains(id, key).unwrap_or(true);
        Some(Entry { lsn: entry.lsn, is_live: !entry.is_tombstone && !has_expired })
    }

    fn expires_at_ms(&self, slot: SlotId, key: &[u8]) -> Option<u64> {
        self.flush_commits_of(engine_slot(slot));
        self.store.expires_at_ms(engine_slot(slot), key)
    }

    fn now_ms(&self) -> u64 {
        self.store.config().clock.now_ms()
    }

    fn field_expiry(&self, slot: SlotId, key: &[u8]) -> Option<FieldExpiry> {
        self.flush_commits_of(engine_slot(slot));
        field_expiry(&self.store, slot, key)
    }

    fn ends_with_last_field(&self, slot: SlotId, key: &[u8]) -> bool {
        self.field_expiry(slot, key).is_some_and(FieldExpiry::ends_with_last_field)
    }

    fn read(&self, slot: SlotId, key: &[u8]) -> Option<Record> {
        self.note_read(slot);
        self.flush_commits_of(engine_slot(slot));
        match self.store.record(engine_slot(slot), key) {
            Ok(found) => found.map(record),
            Err(error) => {
                log_unreadable(slot, &error);
                None
            }
        }
    }

    fn page(&self, slot: SlotId, above: Lsn, len_max: usize) -> Page {
        self.flush_commits_of(engine_slot(slot));
        page(&self.store, slot, above, len_max)
    }

    fn begin_moment(&mut self, id: RestorePointId, slots: &[Kept], len_max: usize) {
        self.flush();
        let range = |&Kept { slot, above, upto, has_votes }: &Kept| KeptRange {
            slot: engine_slot(slot),
            above,
            upto,
            has_votes,
        };
        self.store.begin_moment(id.0, &slots.iter().map(range).collect::<Vec<_>>(), len_max);
    }

    fn end_moment(&mut self) {
        self.store.end_moment();
    }

    fn stop_following(&mut self) {
        bitcask::SlotId::all().for_each(|slot| self.store.follow_changes(slot, None));
    }

    fn tombstones_len(&self) -> u64 {
        self.store.tombstones_len()
    }

    fn damaged_slots(&self) -> Vec<SlotId> {
        self.store
            .damaged_slots()
            .into_iter()
            .filter_map(|slot| SlotId::new(slot.index()))
            .collect()
    }

    fn damaged_count(&self, slot: SlotId) -> usize {
        self.store.damaged_count(engine_slot(slot))
    }

    fn next_damaged(&self, slot: SlotId, after: Option<&RecordName>) -> Option<RecordName> {
        let after = after.map(|name| (name.lsn, name.key.to_vec()));
        let (lsn, key) = self.store.next_damaged(engine_slot(slot), after.as_ref())?;
        Some(RecordName { lsn, key: key.into() })
    }

    fn repair(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.write_at_once(|store| store.repair(&write(slot, record)))
    }

    fn note_lost(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.write_at_once(|store| store.note_lost(&write(slot, record)))
    }

    fn has_damaged_end(&self) -> bool {
        self.store.has_damaged_end()
    }

    fn has_unnamed_damage(&self) -> bool {
        // A standalone server has no other copy to compare with, so it serves the records that it
        // has.
        !self.stage.borrow().is_standalone && self.store.damage_counts().has_unnamed
    }

    fn note_compared(&mut self) {
        self.store.note_compared();
    }

    fn prepare_list(&self, slot: SlotId, above: Lsn) -> bool {
        self.store.prepare_list(engine_slot(slot), above)
    }

    fn list(&self, slot: SlotId, above: Lsn, count_max: usize) -> Vec<Record> {
        self.flush();
        let empty = Bytes::from([]);
        let listed = self.store.list(engine_slot(slot), above, count_max).into_iter();
        let record = |listed: bitcask::Listed| Record {
            value: listed.lives_until_ms.map(|_| Bytes::clone(&empty)),
            expires_at_ms: listed.lives_until_ms.filter(|ms| *ms != u64::MAX),
            ..Record::tombstone(listed.lsn, listed.key.into())
        };
        listed.map(record).collect()
    }

    fn request(&self, slot: SlotId, client: u64) -> Option<RequestEntry> {
        self.note_read(slot);
        self.flush_commits_of(engine_slot(slot));
        let (request, lsn) = self.store.request(engine_slot(slot), client)?;
        Some(RequestEntry { request, lsn })
    }

    fn requests(&self, slot: SlotId, above: Lsn) -> Vec<RequestEntry> {
        self.flush_commits_of(engine_slot(slot));
        let all = self.store.requests(engine_slot(slot)).into_iter();
        let entries = all.map(|(request, lsn)| RequestEntry { request, lsn });
        let mut found: Vec<_> = entries.filter(|entry| entry.lsn > above).collect();
        found.sort_unstable_by_key(|entry| entry.lsn);
        found
    }

    fn key_count(&self, slot: SlotId, database: u8) -> usize {
        self.store.key_counts_in(database, [engine_slot(slot)]).live
    }

    fn request_count(&self, slot: SlotId) -> usize {
        self.store.request_count(engine_slot(slot))
    }
}

#[cfg(test)]
mod tests {
    use cluster::txn::FIRST_VOTE;

    use super::*;
    use crate::storage::stage::AWAITING_FILE_LEN_MAX;

    #[test]
    fn the_first_commit_point_of_a_slot_does_not_hurry_the_sync_of_a_vote_r92() {
        let folder = tempfile::tempdir().unwrap();
        let (store, _) = Store::open(folder.path(), bitcask::Config::default()).unwrap();
        let mut storage = NodeStorage::new(store, 4096, false, None);
        let vote =
            Record { value: Some([1].into()), ..Record::tombstone(Lsn(2), FIRST_VOTE.into()) };
        storage.set_commit_point(SlotId::FIRST, Lsn(1));
        storage.keep_commit_point(SlotId::FIRST);
        storage.append(SlotId::FIRST, &vote).unwrap();
        assert_eq!(storage.take_urgency(), Some(Urgency::Vote));
    }

    #[test]
    fn records_stay_staged_for_a_new_file_until_one_is_published_or_they_are_too_many_r184() {
        let folder = tempfile::tempdir().unwrap();
        let config = bitcask::Config { has_background: false, ..bitcask::Config::default() };
        let (store, _) = Store::open(folder.path(), config).unwrap();
        let mut storage = NodeStorage::of_member(store.clone(), 1);
        let slot = SlotId::FIRST;
        storage.create(&[slot]);
        let (sender, requests) = crossbeam_channel::bounded(1);
        storage.leave_file_changes_to(Some(sender));
        let put = |lsn: u8, len: usize| Record {
            value: Some(vec![b'v'; len].into()),
            ..Record::tombstone(Lsn(lsn.into()), [lsn].into())
        };
        let append = |storage: &mut NodeStorage, record: Record| {
            storage.append(slot, &record).unwrap();
            storage.flush();
            storage.written().0
        };
        let seal = || drop(store.begin_backup().seal().unwrap());

        // The first file is begun by the other thread.
        assert_eq!(append(&mut storage, put(1, 1)), 0);
        assert_eq!(append(&mut storage, put(2, 1)), 0);
        assert!(!storage.is_full());
        assert_eq!(storage.read_pending(slot, Lsn(2), &[2]), Some(put(2, 1)));
        storage.end_file_change(store.make_ready_for(&requests.try_recv().unwrap()));
        assert_eq!(append(&mut storage, put(3, 1)), 3);

        // A record that is published must be visible at once.
        seal();
        assert_eq!(append(&mut storage, put(4, 1)), 3);
        storage.publish(slot, Lsn(4), &[4]);
        assert_eq!(storage.read(slot, &[4]), Some(put(4, 1)));
        storage.end_file_change(store.make_ready_for(&requests.try_recv().unwrap()));

        seal();
        let len = AWAITING_FILE_LEN_MAX - put(5, 0).byte_len();
        assert_eq!(append(&mut storage, put(5, len)), 4);
        assert_eq!(append(&mut storage, put(6, 0)), 6);
    }

    #[test]
    fn the_first_records_of_many_slots_share_one_write_and_sync_their_commit_points_r100() {
        let folder = tempfile::tempdir().unwrap();
        let config = || bitcask::Config { has_background: false, ..bitcask::Config::default() };
        let (store, _) = Store::open(folder.path(), config()).unwrap();
        let mut storage = NodeStorage::of_member(store.clone(), 4096);
        let slots = Vec::from_iter(SlotId::all().take(50));
        storage.create(&slots);
        for slot in slots.iter().copied() {
            storage.set_commit_point(slot, Lsn(1));
            assert!(storage.is_empty(slot));
            storage.keep_commit_point(slot);
            storage.append(slot, &Record::tombstone(Lsn(2), [1].into())).unwrap();
            assert!(!storage.is_empty(slot));
        }
        assert_eq!(storage.written(), Position(0));

        storage.flush();
        assert_eq!(storage.written(), storage.appended());
        store.sync().unwrap();

        // A copy of the open folder contains what a crash would leave.
        let image = tempfile::tempdir().unwrap();
        for entry in std::fs::read_dir(folder.path()).unwrap().map(Result::unwrap) {
            std::fs::copy(entry.path(), image.path().join(entry.file_name())).unwrap();
        }
        let (restarted, _) = Store::open(image.path(), config()).unwrap();
        for slot in slots.into_iter().map(engine_slot) {
            assert_eq!(restarted.commit_point(slot), Some(Lsn(1)));
            assert_eq!(restarted.pending(slot).len(), 1);
        }
    }
}
