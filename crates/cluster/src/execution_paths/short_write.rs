//! The short-write path: the primary runs an update under its state machine's lock. The update sees
//! the newest records, including pending records and those of the slot's open batch (R87).
//!
//! This file only collects the changes, and `server/requests/execute.rs` commits them. A run that
//! exceeds the limits of this path is always sent back to its router, which runs the request as a
//! batch (R46).

use std::collections::{BTreeMap, BTreeSet};

use record_names::{Deadlines, FieldExpiry, Name, PagesId, is_page, slot_token_of};
use records::budget::{Allowance, Exit, Spent};
use smallvec::SmallVec;

use crate::event::{Refusal, WriteOutcome};
use crate::feed::{Announcement, Events};
use crate::rules::expiry;
use crate::server::{
    Awaited, ChangeSize, Intent, LocalSlot, Newest, OpenBatch, Server, UNCOMMITTED,
};
use crate::storage::Storage;
use crate::storage_types::Entry;
use crate::txn::steps::{CHANGES_LEN_MAX, Edit, READ_LEN_MAX};
use crate::types::{Bytes, Lsn, Record, SlotId};
use crate::update::{Compute, Current, Extent, Look, NewState, Purpose, Records};
use crate::write::Write;

/// Values shorter than this do not count against [`READ_LEN_MAX`], because together they take at
/// most 4 MiB for all keys of an update.
const COUNTED_LEN_MIN: usize = 4096;

/// How many changes are stored without reallocation. An update with several changes usually changes
/// the pages of one collection. This many changes fit into the largest of glibc's fast blocks.
const USUAL_CHANGE_COUNT: usize = 9;

/// A list with an item for each change, which needs no allocation for a typical update.
pub(crate) type PerChange<T> = SmallVec<T, USUAL_CHANGE_COUNT>;

/// A change of one key.
#[derive(Debug)]
pub(crate) struct KeyChange {
    pub(crate) slot: SlotId,
    /// `None` stands for the operation's own key, which needs no copy.
    pub(crate) key: Option<Name>,
    pub(crate) state: NewState,
}

/// The result of one run of an update.
#[derive(Debug, Default)]
pub(crate) struct RunResult {
    /// The changes. Most updates change one key.
    pub(crate) changes: SmallVec<KeyChange, 1>,
    pub(crate) purpose: Purpose,
    pub(crate) reply: Vec<u8>,
    /// The keyspace events of the changes, by slot.
    pub(crate) events: Vec<(SlotId, Events)>,
    /// The newest pending record that the run has read.
    pub(crate) pending: Option<Lsn>,
    /// Whether the run has read a change in its slot's open batch.
    pub(crate) has_read_open_batch: bool,
    /// Whether the caller continues with the published records, as a sweep does. A reply before the
    /// commit is then not enough (R140).
    pub(crate) needs_commit: bool,
    /// The locked key that the run has met, if any. The run is then discarded.
    pub(crate) locked: Option<Awaited>,
    /// The latest time that the run may have shown to its client (R89).
    shown_us: u64,
}

/// Gives an update access to the newest records while it runs.
struct ShortWriteRun<'a> {
    server: &'a Server,
    storage: &'a mut dyn Storage,
    /// The slot and the key of the operation.
    own_slot: SlotId,
    own_key: &'a [u8],
    open_batch: Option<&'a OpenBatch>,
    ran: RunResult,
    announcements: BTreeMap<SlotId, Announcement>,
    refusal: Option<Refusal>,
    /// Whether the run's writes count as a client's writes or as *upkeep*: sweeps, expiry and
    /// eviction. A run is upkeep if it calls `peek`, `may_expire` or `may_evict`.
    write_intent: Intent,
    /// The keys whose values count against [`READ_LEN_MAX`]. `counted_len` is the total size of
    /// those values.
    counted: BTreeSet<Bytes>,
    counted_len: usize,
    allowance: &'a Allowance,
    spent: Spent,
}

impl KeyChange {
    pub(crate) fn as_write<'a>(&'a self, own_key: &'a [u8]) -> Write<'a> {
        let (value, expires_at_ms) = self.state.parts();
        let key = self.key.as_deref().unwrap_or(own_key);
        Write { key, value, expires_at_ms, condition: None, request: None }
    }
}

/// Returns what the request table remembers of an update.
pub(crate) fn outcome_of(changes: &[KeyChange]) -> WriteOutcome {
    let is_delete = matches!(changes, [KeyChange { state: NewState::Absent, .. }]);
    if is_delete { WriteOutcome::Deleted } else { WriteOutcome::Replaced }
}

impl RunResult {
    pub(crate) fn has_put(&self) -> bool {
        self.changes.iter().any(|change| change.state != NewState::Absent)
    }

    pub(crate) fn sizes<'a>(
        &'a self,
        own_key: &'a [u8],
    ) -> impl Iterator<Item = ChangeSize<'a>> + Clone {
        self.changes.iter().map(|change| {
            let Write { key, value, .. } = change.as_write(own_key);
            ChangeSize { slot: change.slot, key, value_len: value.map(<[u8]>::len) }
        })
    }

    /// Returns the size of the changes in bytes, as [`CHANGES_LEN_MAX`] counts them.
    pub(crate) fn changes_len(&self, own_key: &[u8]) -> usize {
        let writes = self.changes.iter().map(|change| change.as_write(own_key));
        writes
            .map(|write| Edit::HEAD_LEN + write.key.len() + write.value.map_or(0, <[u8]>::len))
            .sum()
    }
}

impl<'a> ShortWriteRun<'a> {
    /// Fails the run. The first refusal counts, even if the update continues.
    fn refuse<T>(&mut self, refusal: Refusal) -> Result<T, Refusal> {
        Err(*self.refusal.get_or_insert(refusal))
    }

    /// Checks that this run may use the key's slot, and that the key is not locked.
    #[inline]
    fn check(&mut self, slot: SlotId, key: &[u8], intent: Intent) -> Result<(), Refusal> {
        if slot != self.own_slot && !self.server.is_standalone() {
            return self.refuse(Refusal::Left(Exit::OtherSlot));
        }
        if self.server.is_locked(slot, key, intent) && !mutant!("a sweep passes locks") {
            self.ran.locked.get_or_insert_with(|| Awaited::new(slot, key.into(), intent));
            return self.refuse(Refusal::Locked);
        }
        Ok(())
    }

    /// Marks the run as upkeep, and returns whether a lock forbids it to change the key.
    fn is_locked_for_upkeep(&mut self, slot: SlotId, key: &[u8]) -> bool {
        self.write_intent = Intent::Upkeep;
        self.server.is_locked(slot, key, Intent::Upkeep)
    }

    /// Checks that a client may use a key (R106). Sweeps only peek and delete, so they never come
    /// here. They can therefore also remove the keys of a closed database or of an earlier
    /// placement.
    #[inline]
    fn check_placement(&mut self, key: &[u8]) -> Result<(), Refusal> {
        self.server.check_placement(key).or_else(|refusal| self.refuse(refusal))
    }

    /// Returns the key's state if the open batch has changed it: its value, or `Some(None)` if the
    /// batch deletes it.
    #[inline]
    fn uncommitted(
        &mut self,
        slot: SlotId,
        key: &[u8],
    ) -> Result<Option<Option<Current<'a>>>, Refusal> {
        let change = self.open_batch.and_then(|batch| batch.change_of(key));
        let Some(change) = change.filter(|_| !mutant!("a write that misses its open batch")) else {
            return Ok(None);
        };
        self.check(slot, key, Intent::Read)?;
        self.ran.has_read_open_batch = true;
        Ok(Some(change.current()))
    }

    /// Returns the key's newest record if that is pending, or why the key cannot be used.
    #[inline]
    fn pending(&mut self, slot: SlotId, key: &[u8]) -> Result<Option<Newest>, Refusal> {
        self.check(slot, key, Intent::Read)?;
        let local =
            self.server.local_slot(slot).filter(|local| slot == self.own_slot || local.is_alone());
        let Some(local) = local else { return self.refuse(Refusal::Stopped) };
        if local.pending.is_empty() || mutant!("pending pages overlooked") && is_page(key) {
            return Ok(None);
        }
        let pending = local.newest(key, self.storage).filter(|newest| newest.is_pending);
        self.ran.pending = self.ran.pending.max(pending.map(|newest| newest.lsn));
        Ok(pending)
    }

    /// Makes the reply wait for the pending pages of a collection, if `name` is the collection's
    /// anchor record. The sweep that deletes unused pages lists only committed ones (R54), and an
    /// aborted attempt may just have staged more (R63).
    fn await_pending_pages(&mut self, slot: SlotId, name: &[u8]) {
        let Some(id) = PagesId::in_name(name) else { return };
        let Some(local) = self.server.local_slot(slot) else { return };
        if *name != *id.anchor() || mutant!("a sweep that lists before staged pages are committed")
        {
            return;
        }
        let mut pending = local.pending.iter().map(|item| &item.info);
        let last = pending.rfind(|info| PagesId::in_name(&info.key) == Some(id));
        self.ran.pending = self.ran.pending.max(last.map(|info| info.lsn));
    }

    /// Returns a pending record, if it is a value.
    fn value_of(
        &mut self,
        key: &[u8],
        newest: Newest,
        extent: Extent,
    ) -> Result<Option<Record>, Refusal> {
        if !newest.is_live {
            return Ok(None);
        }
        match crate::update::read_pending_extent(
            self.storage,
            extent,
            self.own_slot,
            newest.lsn,
            key,
        ) {
            Some(record) => Ok(Some(record)),
            // The record exists, but cannot be read (R4).
            None => self.refuse(Refusal::Broken),
        }
    }

    /// Finds the keyspace events of the run's changes.
    fn find_events(&mut self) {
        let mut names = BTreeMap::<SlotId, Vec<&[u8]>>::new();
        for change in &self.ran.changes {
            names.entry(change.slot).or_default().push(change.as_write(self.own_key).key);
        }
        for (slot, names) in names {
            let announcement = self.announcements.get(&slot);
            let events =
                self.server.events_of_changes(slot, names.into_iter(), announcement, self.storage);
            self.ran.events.push((slot, events));
        }
    }

    /// Counts a record that was read. After too many reads, the update must run in a batch (R53).
    fn count_read(&mut self, name: &[u8], len: usize) -> Result<(), Refusal> {
        if is_page(name) {
            self.spent.add_page(len);
        } else {
            self.spent.add_record(len);
            self.count_value(name, len)?;
        }
        if self.spent.exceeds(self.allowance)
            && !mutant!("many pages read in the state machine")
            && self.exit(Exit::Size)
        {
            return Err(Refusal::Left(Exit::Size));
        }
        Ok(())
    }

    /// Ends a run that uses more bytes than a primary accepts. The request then runs as a batch,
    /// which reads in pieces and stages new collections.
    fn end_too_large(&mut self) -> Refusal {
        *self.refusal.get_or_insert(Refusal::Left(Exit::Size))
    }

    /// Checks that one step can commit the changes.
    fn check_changes(&mut self, compute: &dyn Compute) {
        let open_len = self.open_batch.map_or(0, OpenBatch::byte_len);
        if self.ran.changes.len() <= 1 && open_len == 0 {
            return;
        }
        if self.server.is_standalone() {
            let lens = self.ran.sizes(self.own_key).map(ChangeSize::record_len);
            if compute.budget().is_large_commit(0, lens) {
                self.exit(Exit::Size);
            }
        } else if open_len + self.ran.changes_len(self.own_key) > CHANGES_LEN_MAX {
            // An atomic batch must fit into one message to the replicas.
            self.end_too_large();
        }
    }

    /// Counts a value against [`READ_LEN_MAX`], once for each key.
    fn count_value(&mut self, key: &[u8], len: usize) -> Result<(), Refusal> {
        let is_counted = len >= COUNTED_LEN_MIN && !self.server.is_standalone();
        if is_counted && self.counted.insert(key.into()) {
            self.counted_len += len;
        }
        if self.counted_len > READ_LEN_MAX { Err(self.end_too_large()) } else { Ok(()) }
    }

    /// Calls `look` with the given extent of a record's value.
    #[inline]
    fn read_to(
        &mut self,
        extent: Extent,
        slot: SlotId,
        key: &[u8],
        look: Look<'_>,
    ) -> Result<(), Refusal> {
        if let Some(left @ Refusal::Left(_)) = self.refusal {
            return Err(left);
        }
        self.check_placement(key)?;
        let mut len = 0;
        // Wait for the lock if a locked hash has an expired field. The lock's holder may have run
        // before the field expired, and may be about to renew it (R76).
        let locked_at_ms =
            self.server.is_locked(slot, key, Intent::Write).then(|| self.storage.now_ms());
        let mut must_await_lock = false;
        let mut look = |current: Option<Current<'_>>| {
            if let (Some(current), Some(now_ms)) = (current, locked_at_ms) {
                must_await_lock = expiry::has_expired_field(current.value, now_ms);
            }
            len = current.map_or(0, |current| current.value.len());
            look(current);
        };
        if let Some(current) = self.uncommitted(slot, key)? {
            look(current);
        } else if let Some(newest) = self.pending(slot, key)? {
            let record = self.value_of(key, newest, extent)?;
            look(record.as_ref().and_then(Record::current));
        } else {
            let is_readable =
                crate::update::look_at_extent(self.storage, extent, slot, key, &mut look);
            if !is_readable {
                return self.refuse(Refusal::Broken);
            }
        }
        if must_await_lock && !mutant!("a field's expiry told under a lock") {
            self.check(slot, key, Intent::Write)?;
        }
        self.count_read(key, len)
    }
}

impl Records for ShortWriteRun<'_> {
    fn slot_of(&self, key: &[u8]) -> SlotId {
        if key == self.own_key {
            self.own_slot
        } else {
            self.server.map().ring().slot_of(slot_token_of(key))
        }
    }

    fn read(&mut self, slot: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.read_to(Extent::Whole, slot, key, look)
    }

    fn read_outline(&mut self, slot: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.read_to(Extent::Outline, slot, key, look)
    }

    fn newest(&mut self, slot: SlotId, key: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal> {
        self.check_placement(key)?;
        if let Some(current) = self.uncommitted(slot, key)?
            && !mutant!("a watch that misses its open batch")
        {
            let is_live = current.is_some_and(|it| !expiry::has_expired(it.expires_at_ms, now_ms));
            return Ok(Some(Entry { lsn: UNCOMMITTED, is_live }));
        }
        if let Some(newest) = self.pending(slot, key)? {
            let is_live = self.value_of(key, newest, Extent::Outline)?.is_some_and(|record| {
                record.expires_at_ms.is_none_or(|expires_at_ms| expires_at_ms > now_ms)
            });
            return Ok(Some(Entry { lsn: newest.lsn, is_live }));
        }
        if self.server.has_failed_disk() {
            // After a disk failure, read the record, because only a read shows whether the failure
            // has lost it.
            self.read(slot, key, &mut |_| ())?;
        }
        let newest = self.storage.newest(slot, key);
        let lsn = Entry::version(newest, || self.storage.horizon(slot));
        Ok(Some(Entry { lsn, is_live: newest.is_some_and(|entry| entry.is_live) }))
    }

    fn write(&mut self, slot: SlotId, key: &[u8], state: NewState) {
        if matches!(state, NewState::Value { .. }) && self.check_placement(key).is_err() {
            return;
        }
        if state != NewState::Same && self.check(slot, key, self.write_intent).is_ok() {
            let is_own = slot == self.own_slot && key == self.own_key;
            let key = if is_own { None } else { Some(Name::from(key)) };
            if self.ran.changes.len() == 1 {
                self.ran.changes.grow(USUAL_CHANGE_COUNT);
            }
            self.ran.changes.push(KeyChange { slot, key, state });
        }
    }

    fn mark_as_drain(&mut self) {
        self.ran.purpose = Purpose::Drain;
    }

    fn peek(&mut self, slot: SlotId, key: &[u8]) -> Result<Option<Record>, Refusal> {
        if self.is_locked_for_upkeep(slot, key) && !mutant!("a sweep passes locks") {
            return Err(Refusal::Locked);
        }
        self.ran.needs_commit = true;
        self.await_pending_pages(slot, key);
        match self.pending(slot, key)? {
            Some(newest) => self.value_of(key, newest, Extent::Whole),
            None if self.storage.newest(slot, key).is_none() => Ok(None),
            None => match self.storage.read(slot, key) {
                Some(record) => Ok(Some(record).filter(|record| record.value.is_some())),
                None => self.refuse(Refusal::Broken),
            },
        }
    }

    fn announce(&mut self, slot: SlotId, announcement: Announcement) {
        self.announcements.insert(slot, announcement);
    }

    fn may_expire(&mut self, slot: SlotId, key: &[u8], now_ms: u64) -> bool {
        !self.is_locked_for_upkeep(slot, key)
            && (self.server.has_expired(slot, key, now_ms, self.storage)
                || mutant!("a value expired without a second look"))
    }

    fn may_evict(&mut self, slot: SlotId, key: &[u8], version: Lsn, until_ms: u64) -> bool {
        let is_dirty = self.server.local_slot(slot).is_none_or(|it| it.pending.is_dirty(key));
        let is_chosen = self.storage.newest(slot, key).is_some_and(|entry| entry.lsn == version);
        !self.is_locked_for_upkeep(slot, key)
            && (is_chosen && !is_dirty || mutant!("a key evicted without a second look"))
            && (self.storage.now_ms() < until_ms || mutant!("an eviction after its lease"))
    }

    fn deadlines(&mut self, slot: SlotId, key: &[u8]) -> Result<Deadlines, Refusal> {
        if let Some(current) = self.uncommitted(slot, key)? {
            let of =
                |it: Current<'_>| Deadlines::new(it.expires_at_ms, FieldExpiry::in_head(it.value));
            return Ok(current.map(of).unwrap_or_default());
        }
        let Some(newest) = self.pending(slot, key)? else {
            let fields = self.storage.field_expiry(slot, key);
            return Ok(Deadlines::new(self.storage.expires_at_ms(slot, key), fields));
        };
        let Some(record) = self.value_of(key, newest, Extent::Outline)? else {
            return Ok(Deadlines::default());
        };
        let fields = record.value.as_deref().and_then(FieldExpiry::in_head);
        Ok(Deadlines::new(record.expires_at_ms, fields))
    }

    fn commit_point(&self, slot: SlotId) -> Lsn {
        self.server.local_slot(slot).map(LocalSlot::commit_point).unwrap_or_default()
    }

    fn allowance(&self) -> &Allowance {
        self.allowance
    }

    fn exit(&mut self, why: Exit) -> bool {
        self.refusal.get_or_insert(Refusal::Left(why));
        true
    }

    fn awaited(&self, key: &[u8]) -> Vec<Bytes> {
        let waits = self.server.known_waits();
        // This check saves most writes from hashing their keys.
        if waits.is_empty() { Vec::new() } else { waits.conditions(self.slot_of(key), key) }
    }

    fn shown_us(&self) -> u64 {
        self.server.shown_us(self.storage)
    }

    fn note_shown_time(&mut self, shown_us: u64) {
        self.ran.shown_us = shown_us;
    }
}

impl Server {
    /// Runs an update whose operation names `key`, and returns its changes and its reply.
    pub(crate) fn run_update(
        &mut self,
        slot: SlotId,
        key: &[u8],
        compute: &dyn Compute,
        storage: &mut dyn Storage,
    ) -> Result<RunResult, Refusal> {
        let allowance = &compute.budget().short_write;
        let mut run = ShortWriteRun {
            server: self,
            storage,
            own_slot: slot,
            own_key: key,
            open_batch: self.open_batch(slot),
            ran: RunResult::default(),
            announcements: BTreeMap::new(),
            refusal: None,
            write_intent: Intent::Write,
            counted: BTreeSet::new(),
            counted_len: 0,
            allowance,
            spent: Spent::default(),
        };

        // Run the update, and check that one step can commit its changes.
        run.ran.reply = compute.run(slot, key, &mut run);
        run.check_changes(compute);
        if self.has_notifications() && run.refusal.is_none() {
            run.find_events();
        }

        // A run that has met a lock has not failed: its result names the key to wait for.
        let ShortWriteRun { ran, refusal, .. } = run;
        self.note_shown_time(ran.shown_us, storage);
        match refusal {
            None | Some(Refusal::Locked) => Ok(ran),
            Some(Refusal::Left(why)) => Err(self.count_exit(why)),
            Some(refusal) => Err(refusal),
        }
    }
}
