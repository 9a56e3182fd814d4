//! A server's production storage, which is `node`'s adapter and the engine, on a simulated disk.
//!
//! ```text
//! machine ──Storage──▶ EngineStorage ──▶ NodeStorage ──▶ Store ──▶ SimDisk: a kill keeps all, a power cut any part of what is unsynced
//!                          │
//!                          └─ ledger: what was appended in this life or found at its start, with positions
//! ```
//!
//! The store is synced when the simulated sync ends. Commit points are persisted at random times,
//! or with the log where that is required. Files are very small, so merges, hint files and
//! rotations are frequent. A process often dies in the middle of such work, at any disk operation.
//! A failed sync is a real EIO, which poisons the store.
//!
//! This file also checks the storage's guarantees at every publish, read and restart. For that it
//! keeps a *ledger* of all records that were appended or recovered. Bytes are read back as they
//! were written. A durable record, or a newer one of its key, survives a crash, and so does a
//! commit point that had to be kept. A batch that was committed at once survives whole or not at
//! all.
//!
//! Three things are left out. First, the disk never runs out of space, because files this small are
//! full long before the engine checks the free space. Puts are refused here instead, as in the
//! model. Second, clients set no expiry, because the engine's clock is not the simulator's. Third,
//! records are never damaged; the engine's own tests cover that.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bitcask::reserved::CLEARING;
use bitcask::{
    Config, CrashMode, Error, Fault, FaultKind, MemoryPressure, MergeConfig, ScanHash, SimWorld,
    Store, SyncPolicy,
};
use cluster::history::{Kept, RestorePointId};
use cluster::{
    Bytes, Current, Entry, Lsn, Page, PendingInfo, Position, Record, RecordName, Refused, Request,
    RequestEntry, SlotId, Storage, Write,
};
use fastrand::Rng;
use node::{NodeStorage, engine_slot as id};

use crate::hosts::disk::{Crash, Disk, Step, record_of};
use crate::workloads::clearings::is_cleared;

/// A record in the ledger. `position` counts the appends up to this one, and is 0 if recovery found
/// the record.
#[derive(Debug)]
struct Noted {
    position: u64,
    record: Record,
    is_pending: bool,
    /// Whether the record counted as durable as soon as it was written.
    is_immediate: bool,
}

/// Identifies a record within its slot.
type Name = (Lsn, Bytes);

/// The storage of one server.
#[derive(Debug)]
pub struct EngineStorage {
    world: SimWorld,
    /// The store and its adapter. `None` only between two incarnations.
    store: Option<(Store, NodeStorage)>,
    rng: Rng,
    slot_count: u16,
    ledger: BTreeMap<SlotId, BTreeMap<Name, Noted>>,
    /// The atomic batches that this incarnation has committed at once.
    batches: Vec<Vec<(SlotId, Name)>>,
    /// Commit points that must survive once their position is reported as durable.
    forced: VecDeque<(SlotId, Lsn, u64)>,
    /// The position up to which records were reported as durable under the sync policy.
    told: u64,
    /// The position up to which records are really synced.
    synced: u64,
    full: bool,
    failed: bool,
    step: Step,
}

/// Converts a record of the engine to the state machines' type.
fn record(from: bitcask::Record) -> Record {
    let bitcask::Record { key, lsn, value, expires_at_ms, request } = from;
    Record { lsn, key: key.into(), value: value.map(Into::into), expires_at_ms, request }
}

/// Returns a configuration with small files, so that rotations and merges happen.
pub(crate) fn config(rng: &mut Rng) -> Config {
    Config {
        sync: SyncPolicy::Always,
        file_len_max: rng.u64(600..6_000),
        cache_len: [0, 64 << 20][rng.usize(0..2)],
        reserve_len: 0,
        merge: MergeConfig { dead_percent: rng.u8(1..40), small_file_count: 3, rate: u64::MAX },
        has_background: false,
        ..Config::default()
    }
}

impl EngineStorage {
    /// Returns an empty storage for slots below `slot_count`.
    pub fn new(slot_count: u16, mut rng: Rng) -> Self {
        let mut new = Self {
            world: SimWorld::new(rng.u64(..)),
            store: None,
            rng,
            slot_count,
            ledger: BTreeMap::new(),
            batches: Vec::new(),
            forced: VecDeque::new(),
            told: 0,
            synced: 0,
            full: false,
            failed: false,
            step: Step::default(),
        };
        new.open();
        new
    }

    fn store(&self) -> &Store {
        &self.store.as_ref().expect("a store between two lives").0
    }

    fn adapter(&self) -> &NodeStorage {
        &self.store.as_ref().expect("a store between two lives").1
    }

    fn adapter_mut(&mut self) -> &mut NodeStorage {
        &mut self.store.as_mut().expect("a store between two lives").1
    }

    /// Checks a record that is about to be written.
    fn admit(&self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        if self.failed {
            return Err(Refused::Failed);
        }
        if self.full && record.value.is_some() {
            return Err(Refused::Full);
        }
        assert!(record.lsn.counter() > 0, "slot {} a record without a number", slot.index());
        let is_known = self.noted(slot, record.lsn, &record.key).is_some_and(|it| it.is_pending)
            || self.newest(slot, &record.key).is_some_and(|entry| entry.lsn == record.lsn);
        assert!(!is_known, "slot {} appends {} twice", slot.index(), record.lsn);
        Ok(())
    }

    /// Adds a written record to the ledger.
    fn note(&mut self, slot: SlotId, record: &Record, position: u64, is_pending: bool) {
        self.touch(slot);
        let noted =
            Noted { position, record: record.clone(), is_pending, is_immediate: !is_pending };
        self.ledger.entry(slot).or_default().insert((record.lsn, record.key.clone()), noted);
        self.step.appends.push((slot, record.clone()));
    }

    /// Adds a record to the ledger that was committed as soon as it was written.
    fn note_committed(&mut self, slot: SlotId, record: Record) {
        // The record has no position of its own, so it gets the next position, whose sync includes
        // it.
        self.note(slot, &record, self.appended().0 + 1, false);
        self.step.publishes.push((slot, record));
    }

    /// Opens the store for a new incarnation, and fills the ledger with its records.
    fn open(&mut self) {
        // Seed the thread's generator, because the store draws its id from it.
        let seed = self.rng.u64(..);
        fastrand::seed(seed);
        // In half of the incarnations, the keydir's tables split into tiny parts (R108).
        bitcask::limit_parts(if seed.is_multiple_of(2) { 4 } else { usize::MAX });
        let disk = Arc::new(self.world.folder("/store"));
        let opened = Store::open_on(disk, config(&mut self.rng));
        let (store, recovery) = opened.unwrap_or_else(|error| panic!("the store: {error}"));
        assert!(recovery.damage.is_empty(), "a crash damaged {:?}", recovery.damage);
        self.store = Some((store.clone(), NodeStorage::of_member(store, self.slot_count)));
        self.ledger.clear();
        for slot in self.slots() {
            let pending = self.pending(slot);
            let pending = pending.iter().filter_map(|p| self.read_pending(slot, p.lsn, &p.key));
            let published = self.published(slot).into_iter().map(|record| (record, false));
            let found: Vec<_> = published.chain(pending.map(|record| (record, true))).collect();
            let named = found.into_iter().map(|(record, is_pending)| {
                (
                    (record.lsn, record.key.clone()),
                    Noted { position: 0, record, is_pending, is_immediate: false },
                )
            });
            self.ledger.insert(slot, named.collect());
        }
    }

    /// Unwraps a result of the engine. An error is a bug, unless the disk has failed.
    fn demand<T>(&self, what: &str, done: Result<T, Error>) -> Option<T> {
        match done {
            Ok(done) => Some(done),
            Err(_) if self.failed => None,
            Err(error) => panic!("{what}: {error}"),
        }
    }

    fn noted(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<&Noted> {
        self.ledger.get(&slot)?.get(&(lsn, Bytes::from(key)))
    }

    /// Returns the lsn of the newest clearing that deletes a key, pending or not.
    fn clearing_of(&self, slot: SlotId, key: &[u8]) -> Option<Lsn> {
        is_cleared(key).then(|| self.newest_of(slot, CLEARING))?
    }

    /// Returns whether the record with this name was reported as durable.
    fn is_reported(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> bool {
        self.noted(slot, lsn, key)
            .is_none_or(|noted| noted.position <= self.told || noted.is_immediate)
    }

    /// Checks that a record is the one that was written under its name.
    fn check_bytes(&self, slot: SlotId, found: &Record) {
        let noted = self.noted(slot, found.lsn, &found.key).map(|noted| &noted.record);
        assert!(
            noted.is_none_or(|noted| noted == found),
            "slot {}: the engine has {found:?}, written was {noted:?}",
            slot.index()
        );
    }

    /// Returns the names of the records that were appended before `upto` and are still needed, each
    /// with whether it is a tombstone.
    fn names(&self, upto: u64) -> Vec<(SlotId, Name, bool)> {
        let mut names = Vec::new();
        for (slot, ledger) in &self.ledger {
            let pending: BTreeSet<_> =
                self.pending(*slot).into_iter().map(|info| (info.lsn, info.key)).collect();
            for (name, noted) in ledger.iter().filter(|(name, _)| !name.1.is_empty()) {
                let is_here = pending.contains(name)
                    || self.newest(*slot, &name.1).is_some_and(|entry| entry.lsn == name.0);
                if is_here && noted.position <= upto {
                    names.push((*slot, name.clone(), noted.record.value.is_none()));
                }
            }
        }
        names
    }

    /// Checks that recovery found what the last incarnation was promised: the records in `names`,
    /// and the commit points kept before `synced`.
    fn check_survived(&self, names: &[(SlotId, Name, bool)], synced: u64) {
        for (slot, (lsn, key), is_tombstone) in names {
            let is_free = *is_tombstone && *lsn < self.tombstone_floor(*slot);
            assert!(
                is_free || self.newest_of(*slot, key) >= Some(*lsn),
                "slot {}: a crash lost {lsn}",
                slot.index()
            );
        }
        let kept = self.forced.iter().filter(|(_, _, at)| *at <= synced);
        for (slot, lsn, _) in kept {
            let found = self.commit_point(*slot);
            assert!(found >= *lsn, "slot {}: commit point {found}, kept {lsn}", slot.index());
        }
    }

    /// Checks that each batch has survived a crash whole or not at all.
    fn check_batches(&self) {
        for batch in &self.batches {
            // Skip the records below the tombstone floor, where a key may be missing because its
            // tombstone was merged away.
            let known = batch.iter().filter(|(slot, (lsn, _))| *lsn >= self.tombstone_floor(*slot));
            let (kept, lost): (Vec<_>, Vec<_>) =
                known.partition(|(slot, (lsn, key))| self.newest_of(*slot, key) >= Some(*lsn));
            assert!(kept.is_empty() || lost.is_empty(), "a crash left half a batch: {kept:?}");
        }
    }

    /// Runs a random maintenance job that takes several disk operations.
    fn work(&mut self) -> Result<(), Error> {
        match self.rng.u8(0..4) {
            0 => self.store().maintain(),
            1 => self.store().persist_commit_points(),
            _ => self.store().merge().map(drop),
        }
    }

    fn touch(&mut self, slot: SlotId) {
        assert!(slot.index() < self.slot_count);
        self.step.touched |= 1 << slot.index();
    }
}

impl Disk for EngineStorage {
    fn set_clock(&mut self, _: u64) {}

    fn damage(&mut self, _: SlotId) -> Option<Bytes> {
        None
    }

    fn is_damaged(&self, _: SlotId) -> bool {
        false
    }

    fn engine(&self) -> Option<&Store> {
        Some(self.store())
    }

    fn set_full(&mut self, full: bool) {
        self.full = full;
    }

    fn set_memory_pressure(&mut self, pressure: MemoryPressure) {
        self.store().set_memory_pressure(pressure);
    }

    fn keys_len(&self) -> u64 {
        self.store().keys_len()
    }

    fn fail(&mut self) {
        self.failed = true;
        if self.store().durable() < self.store().appended() {
            // Make the next disk operation fail. It belongs to the sync, unless the only unsynced
            // data is a commit point that has since been persisted.
            let at = self.world.op_count() + 1;
            self.world.fail(Fault::lasting(at, FaultKind::Eio));
            let is_reported = self.store().sync().is_err();
            assert_eq!(is_reported, self.world.op_count() >= at, "a failed sync must be noticed");
            if !is_reported {
                self.world.heal();
            }
        }
        self.adapter().fail();
    }

    fn is_failed(&self) -> bool {
        self.failed
    }

    fn synced(&mut self, position: Position) {
        let written = self.adapter().written();
        assert!(written >= position, "{written:?} is written, not {position:?}");
        let done = self.store().sync();
        if self.demand("sync", done).is_some() {
            self.synced = written.0;
        }
    }

    fn tell(&mut self, position: Position) {
        self.told = self.told.max(position.0);
    }

    fn has(&self, slot: SlotId) -> bool {
        self.store().has_slot(id(slot))
    }

    fn holds(&self, slot: SlotId, record: &Record, is_durable: bool) -> bool {
        let good = |lsn, key: &[u8]| !is_durable || self.is_reported(slot, lsn, key);
        if self
            .clearing_of(slot, &record.key)
            .is_some_and(|it| it > record.lsn && good(it, CLEARING))
        {
            return true;
        }
        if let Some(entry) = self.newest(slot, &record.key)
            && entry.lsn >= record.lsn
            && good(entry.lsn, &record.key)
        {
            return true;
        }
        let client = record.request.map(|request| request.client);
        if record.is_request_only()
            && let Some(entry) = client.and_then(|client| self.request(slot, client))
            && entry.lsn >= record.lsn
        {
            return true;
        }
        self.pending(slot).iter().any(|info| {
            let is_same = match record.is_request_only() {
                true => info.request.map(|request| request.client) == client,
                false => info.key == record.key,
            };
            is_same && info.lsn >= record.lsn && good(info.lsn, &info.key)
        })
    }

    fn newest_of(&self, slot: SlotId, key: &[u8]) -> Option<Lsn> {
        let published = self.newest(slot, key).map(|entry| entry.lsn);
        let pending = self.store().pending(id(slot));
        let pending = pending.iter().filter(|info| info.key == key).map(|info| info.lsn).max();
        pending.max(published).max(self.clearing_of(slot, key))
    }

    fn records(&self, slot: SlotId, above: Lsn, upto: Lsn) -> Vec<&Record> {
        let ledger = self.ledger.get(&slot).into_iter().flatten();
        let records = ledger.map(|(_, noted)| &noted.record);
        records.filter(|record| above < record.lsn && record.lsn <= upto).collect()
    }

    fn published(&self, slot: SlotId) -> Vec<Record> {
        let Ok(walk) = self.store().records(id(slot), Lsn(0)) else { return Vec::new() };
        let walked = walk.map(|found| record(found.expect("no record is damaged")));
        let mut all: Vec<_> = walked.collect();
        all.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        all
    }

    fn keys_from(
        &self,
        database: u8,
        slot: SlotId,
        from: ScanHash,
        count: usize,
    ) -> (Vec<Vec<u8>>, Option<ScanHash>) {
        self.store().keys_from(database, id(slot), from, count)
    }

    fn merge(&mut self) {
        if !self.failed {
            let done = self.work();
            self.demand("maintain", done);
        }
    }

    fn crash(&mut self, crash: Crash) {
        let synced = std::mem::take(&mut self.synced);
        let names = self.names(if crash == Crash::Kill { u64::MAX } else { synced });
        if !self.failed && self.rng.bool() {
            // Crash in the middle of a maintenance job.
            self.world.crash_at(self.world.op_count() + self.rng.u64(1..30));
            drop(self.work());
        }
        let mode = match crash {
            Crash::Kill => CrashMode::Kept,
            Crash::Power if self.rng.u8(0..4) == 0 => CrashMode::Lost,
            Crash::Power => CrashMode::Any,
        };
        self.world.crash(mode);
        self.world.heal();
        self.store = None;
        self.failed = false;
        self.open();
        self.check_survived(&names, synced);
        self.check_batches();
        self.batches.clear();
        self.forced.clear();
        self.told = 0;
        self.step = Step::default();
    }

    fn end_step(&mut self) {
        self.adapter().flush();
        let failure = self.adapter().take_failure();
        self.demand("a step", failure.map_or(Ok(()), Err));
    }

    fn step(&mut self) -> &mut Step {
        &mut self.step
    }
}

#[warn(
    clippy::missing_trait_methods,
    reason = "a default would replace the method that is wrapped"
)]
impl Storage for EngineStorage {
    fn slots(&self) -> Vec<SlotId> {
        self.adapter().slots()
    }

    fn create(&mut self, slots: &[SlotId]) {
        slots.iter().for_each(|slot| self.touch(*slot));
        self.adapter_mut().create(slots);
    }

    fn drop_slots(&mut self, slots: &[SlotId]) {
        for slot in slots {
            self.touch(*slot);
            let step = &mut self.step;
            step.appends.retain(|(of, _)| of != slot);
            step.publishes.retain(|(of, _)| of != slot);
            self.ledger.remove(slot);
            self.batches.retain(|batch| batch.iter().all(|(of, _)| of != slot));
            self.forced.retain(|(of, ..)| of != slot);
        }
        self.adapter_mut().drop_slots(slots);
    }

    fn is_empty(&self, slot: SlotId) -> bool {
        self.adapter().is_empty(slot)
    }

    /// Always returns 0, so that rings are divided by slot count, and a seed's run does not depend
    /// on the sizes of its records.
    fn slot_len(&self, _slot: SlotId) -> u64 {
        0
    }

    fn commit_point(&self, slot: SlotId) -> Lsn {
        self.adapter().commit_point(slot)
    }

    fn set_commit_point(&mut self, slot: SlotId, commit: Lsn) {
        self.touch(slot);
        let before = self.commit_point(slot);
        assert!(commit >= before, "slot {} commit point falls: {before} to {commit}", slot.index());
        self.adapter_mut().set_commit_point(slot, commit);
        if !self.failed && self.rng.u8(..) < 16 {
            let kept = self.store().persist_commit_points();
            self.demand("keep commit points", kept);
        }
    }

    fn keep_commit_point(&mut self, slot: SlotId) {
        self.adapter_mut().keep_commit_point(slot);
        self.forced.push_back((slot, self.commit_point(slot), self.appended().0));
    }

    fn tombstone_floor(&self, slot: SlotId) -> Lsn {
        self.adapter().tombstone_floor(slot)
    }

    fn highest_published(&self, slot: SlotId) -> Lsn {
        self.adapter().highest_published(slot)
    }

    fn horizon(&self, slot: SlotId) -> Lsn {
        self.adapter().horizon(slot)
    }

    fn raise_tombstone_floors(&mut self, floors: &[(SlotId, Lsn)]) {
        self.adapter_mut().raise_tombstone_floors(floors);
        for (slot, floor) in floors {
            self.touch(*slot);
            let first = self.pending(*slot).first().map(|info| info.lsn);
            assert!(
                first.is_none_or(|lsn| lsn >= *floor),
                "slot {} floor {floor} is above the pending {first:?}",
                slot.index()
            );
        }
    }

    fn keep_tombstone_floor(&mut self, slot: SlotId, floor: Lsn) {
        self.touch(slot);
        self.adapter_mut().keep_tombstone_floor(slot, floor);
    }

    fn raise_request_floors(&mut self, floors: &[(SlotId, Lsn)]) {
        self.adapter_mut().raise_request_floors(floors);
    }

    fn append(&mut self, slot: SlotId, record: &Record) -> Result<Position, Refused> {
        self.append_group(slot, std::slice::from_ref(record))
    }

    fn append_group(&mut self, slot: SlotId, records: &[Record]) -> Result<Position, Refused> {
        records.iter().try_for_each(|record| self.admit(slot, record))?;
        let position = self.adapter_mut().append_group(slot, records)?;
        records.iter().for_each(|record| self.note(slot, record, position.0, true));
        Ok(position)
    }

    fn commit(
        &mut self,
        slot: SlotId,
        lsn: Lsn,
        write: &Write<'_>,
        request: Option<Request>,
    ) -> Result<(), Refused> {
        let record = Record { request, ..record_of(lsn, write) };
        self.admit(slot, &record)?;
        self.adapter_mut().commit(slot, lsn, write, request)?;
        self.note_committed(slot, record);
        Ok(())
    }

    fn commit_group(&mut self, writes: &[(SlotId, Lsn, Write<'_>)]) -> Result<(), Refused> {
        for (slot, lsn, write) in writes {
            self.admit(*slot, &record_of(*lsn, write))?;
        }
        self.adapter_mut().commit_group(writes)?;
        let mut batch = Vec::new();
        for (slot, lsn, write) in writes {
            self.note_committed(*slot, record_of(*lsn, write));
            batch.push((*slot, (*lsn, write.key.into())));
        }
        self.batches.push(batch);
        Ok(())
    }

    fn appended(&self) -> Position {
        self.adapter().appended()
    }

    /// Accepts no drains when the disk is full, because this disk has no reserve.
    fn drain_len(&self) -> Option<u64> {
        if self.full { None } else { self.adapter().drain_len() }
    }

    fn takes_copies(&self) -> bool {
        !self.full && self.adapter().takes_copies()
    }

    fn is_full(&self) -> bool {
        self.full || self.store().is_memory_full() && self.adapter().is_full()
    }

    fn publish(&mut self, slot: SlotId, lsn: Lsn, key: &[u8]) {
        self.touch(slot);
        let noted = self.ledger.get_mut(&slot).and_then(|it| it.get_mut(&(lsn, Bytes::from(key))));
        match noted {
            Some(noted) if noted.is_pending => {
                noted.is_pending = false;
                self.step.publishes.push((slot, noted.record.clone()));
            }
            Some(_) => {}
            None => {
                let is_known = self.newest(slot, key).is_some_and(|newest| newest.lsn >= lsn);
                assert!(
                    is_known || key.is_empty(),
                    "slot {} publishes {lsn}, not here",
                    slot.index()
                );
            }
        }
        self.adapter_mut().publish(slot, lsn, key);
    }

    fn pending(&self, slot: SlotId) -> Vec<PendingInfo> {
        self.adapter().pending(slot)
    }

    fn read_pending(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        let found = self.adapter().read_pending(slot, lsn, key);
        let is_pending = self.noted(slot, lsn, key).is_some_and(|noted| noted.is_pending);
        assert!(
            found.is_some() || !is_pending || self.failed,
            "slot {}: {lsn} is not pending",
            slot.index()
        );
        found.inspect(|found| self.check_bytes(slot, found))
    }

    fn read_pending_outline(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        self.adapter().read_pending_outline(slot, lsn, key)
    }

    fn newest(&self, slot: SlotId, key: &[u8]) -> Option<Entry> {
        self.adapter().newest(slot, key)
    }

    fn record_len(&self, slot: SlotId, key: &[u8]) -> usize {
        self.adapter().record_len(slot, key)
    }

    fn now_ms(&self) -> u64 {
        self.adapter().now_ms()
    }

    fn expires_at_ms(&self, slot: SlotId, key: &[u8]) -> Option<u64> {
        self.adapter().expires_at_ms(slot, key)
    }

    fn field_expiry(&self, slot: SlotId, key: &[u8]) -> Option<record_names::FieldExpiry> {
        self.adapter().field_expiry(slot, key)
    }

    fn ends_with_last_field(&self, slot: SlotId, key: &[u8]) -> bool {
        self.adapter().ends_with_last_field(slot, key)
    }

    fn read(&self, slot: SlotId, key: &[u8]) -> Option<Record> {
        let found = self.adapter().read(slot, key);
        assert_eq!(found.is_some(), self.newest(slot, key).is_some(), "a record cannot be read");
        found.inspect(|found| self.check_bytes(slot, found))
    }

    fn look_at(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> bool {
        self.adapter_mut().look_at(slot, key, look)
    }

    fn look_at_outline(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> bool {
        self.adapter_mut().look_at_outline(slot, key, look)
    }

    fn page(&self, slot: SlotId, above: Lsn, len_max: usize) -> Page {
        let page = self.adapter().page(slot, above, len_max);
        assert!(
            !page.has_unreadable || !self.has(slot),
            "slot {}: a page cannot be read",
            slot.index()
        );
        page
    }

    fn damaged_slots(&self) -> Vec<SlotId> {
        self.adapter().damaged_slots()
    }

    fn damaged_count(&self, slot: SlotId) -> usize {
        self.adapter().damaged_count(slot)
    }

    fn next_damaged(&self, slot: SlotId, after: Option<&RecordName>) -> Option<RecordName> {
        self.adapter().next_damaged(slot, after)
    }

    fn repair(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.adapter_mut().repair(slot, record)
    }

    fn note_lost(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.adapter_mut().note_lost(slot, record)
    }

    fn has_damaged_end(&self) -> bool {
        self.adapter().has_damaged_end()
    }

    fn has_unnamed_damage(&self) -> bool {
        self.adapter().has_unnamed_damage()
    }

    fn begin_moment(&mut self, id: RestorePointId, slots: &[Kept], len_max: usize) {
        self.adapter_mut().begin_moment(id, slots, len_max);
    }

    fn end_moment(&mut self) {
        self.adapter_mut().end_moment();
    }

    fn stop_following(&mut self) {
        self.adapter_mut().stop_following();
    }

    fn tombstones_len(&self) -> u64 {
        self.adapter().tombstones_len()
    }

    fn note_compared(&mut self) {
        self.adapter_mut().note_compared();
    }

    fn prepare_list(&self, slot: SlotId, above: Lsn) -> bool {
        self.adapter().prepare_list(slot, above)
    }

    fn list(&self, slot: SlotId, above: Lsn, count_max: usize) -> Vec<Record> {
        self.adapter().list(slot, above, count_max)
    }

    fn request(&self, slot: SlotId, client: u64) -> Option<RequestEntry> {
        self.adapter().request(slot, client)
    }

    fn requests(&self, slot: SlotId, above: Lsn) -> Vec<RequestEntry> {
        self.adapter().requests(slot, above)
    }

    fn key_count(&self, slot: SlotId, database: u8) -> usize {
        self.adapter().key_count(slot, database)
    }

    fn request_count(&self, slot: SlotId) -> usize {
        self.adapter().request_count(slot)
    }
}
