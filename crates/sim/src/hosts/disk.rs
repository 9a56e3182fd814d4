//! A model of the storage engine's contract. It asserts that callers keep the contract, and behaves
//! as badly as the contract allows.
//!
//! ```text
//! held:    every record in the files, by lsn and key position 0: found at the start, durable
//! pending: those not published                      newest: the published record of each key
//! commit:  as told ▲ kept: surely on disk           what a crash leaves lies between them, and never ahead of the sync
//! ```
//!
//! A *kill* of the process keeps all written records, because the page cache survives, and drops
//! those that were only staged. A *power* loss drops a random suffix of the records that were not
//! really synced.
//!
//! A merge may at any time remove a record that a newer, durable record of its key has replaced, or
//! a tombstone below the slot's tombstone floor. This exposes a wrong floor, or a commit point that
//! runs ahead. The last record of a client's request is never merged away. A crash brings back the
//! first removed tombstone of each key.
//!
//! Records may be damaged, as the `damage` module describes (R4). An expired value becomes a
//! tombstone at the first merge that the `expiry` module allows.

mod damage;
mod expiry;
mod restore_points;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bitcask::{MemoryPressure, ScanHash, Store};
use cluster::history::{Kept, RestorePointId};
use cluster::{
    Bytes, Entry, Lsn, Page, PendingInfo, Position, Record, RecordName, Refused, Request,
    RequestEntry, SlotId, Storage, Write,
};
use fastrand::Rng;

use super::reserve::Reserve;
use damage::Damage;
pub use expiry::Renewals;
use restore_points::KeptSlot;

/// The memory that a key needs besides its bytes, as in the engine.
const KEY_HEAD_LEN: u64 = 33;

/// How a server's process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Crash {
    /// The process is killed. Its writes stay in the page cache.
    Kill,
    /// The machine loses power. Unsynced writes are lost from some point on.
    Power,
}

/// The changes that one step of the state machine made to its storage.
#[derive(Clone, Debug, Default)]
pub struct Step {
    /// The appended records.
    pub appends: Vec<(SlotId, Record)>,
    /// The published records.
    pub publishes: Vec<(SlotId, Record)>,
    /// The values that a comparison of copies has deleted, with a tombstone that has the value's
    /// own lsn (R81).
    pub ended: Vec<(SlotId, Record)>,
    /// The changed slots, as a bit set.
    pub touched: u64,
}

/// The operations on a server's storage that the host and the checks need, besides those of the
/// state machine.
pub trait Disk: Storage + std::fmt::Debug {
    /// Sets the wall-clock time, in milliseconds.
    fn set_clock(&mut self, now_ms: u64);
    /// Damages a durable record of a slot, if there is one, and returns its key.
    fn damage(&mut self, slot: SlotId) -> Option<Bytes>;
    /// Returns whether a record of the slot is damaged.
    fn is_damaged(&self, slot: SlotId) -> bool;
    /// Returns the model, or `None` if this storage is the real engine.
    fn model(&self) -> Option<&SimStorage> {
        None
    }
    /// Returns the model, to damage it.
    fn model_mut(&mut self) -> Option<&mut SimStorage> {
        None
    }
    /// Returns the real engine, or `None` if this storage is the model.
    fn engine(&self) -> Option<&Store> {
        None
    }
    /// Sets whether puts are refused.
    fn set_full(&mut self, full: bool);
    /// Sets how tight the memory for keys is (R78).
    fn set_memory_pressure(&mut self, pressure: MemoryPressure);
    /// Returns the bytes of memory that keys and tombstones use.
    fn keys_len(&self) -> u64;
    /// Gives the disk a reserve, from which it accepts some puts when it is full (R65). Not every
    /// disk supports this.
    fn keep_reserve(&mut self) {}
    /// Returns whether more was written than the reserve holds.
    fn has_overflowed(&self) -> bool {
        false
    }
    /// Makes a sync fail, after which the disk accepts no more writes.
    fn fail(&mut self);
    /// Returns whether a write or sync failed.
    fn is_failed(&self) -> bool;
    /// Hands everything before `position` to the kernel. A *position* counts the appends so far.
    /// After the first call, the model stages appended records until the next call.
    fn write(&mut self, _: Position) {}
    /// Returns whether a record is appended and not written, so that a kill would drop it.
    fn is_staged(&self, _: SlotId, _: &Record) -> bool {
        false
    }
    /// Syncs everything before `position` to the disk.
    fn synced(&mut self, position: Position);
    /// Notes that everything before `position` was reported as durable.
    fn tell(&mut self, position: Position);
    /// Returns whether the storage has the slot.
    fn has(&self, slot: SlotId) -> bool;
    /// Returns whether the storage holds the record or a newer one of its key. With `is_durable`,
    /// only records that were reported as durable count.
    fn holds(&self, slot: SlotId, record: &Record, is_durable: bool) -> bool;
    /// Returns the lsn of the key's newest record, pending or not.
    fn newest_of(&self, slot: SlotId, key: &[u8]) -> Option<Lsn>;
    /// Returns the records in `(above, upto]` that are held, or were held in this incarnation.
    fn records(&self, slot: SlotId, above: Lsn, upto: Lsn) -> Vec<&Record>;
    /// Returns the published records of a slot by key, tombstones too.
    fn published(&self, slot: SlotId) -> Vec<Record>;
    /// Returns a page of a database's keys, and the next cursor. Only the engine supports this.
    fn keys_from(
        &self,
        _: u8,
        _: SlotId,
        _: ScanHash,
        _: usize,
    ) -> (Vec<Vec<u8>>, Option<ScanHash>) {
        unreachable!("the model has no parts")
    }
    /// Runs a merge, if one is worthwhile.
    fn merge(&mut self);
    /// Simulates a crash and the recovery after it. Positions restart from zero.
    fn crash(&mut self, crash: Crash);
    /// Ends a step of the state machine, and writes the records that it has staged.
    fn end_step(&mut self) {}
    /// Returns the changes of the current step. The checks clear them.
    fn step(&mut self) -> &mut Step;
}

/// Tells whether a record leaves its key without a value.
pub trait Ends {
    /// Returns whether the record is a tombstone or has expired.
    fn is_over(&self, now_ms: u64) -> bool;
}

impl Ends for Record {
    fn is_over(&self, now_ms: u64) -> bool {
        self.value.is_none() || self.expires_at_ms.is_some_and(|end_ms| end_ms <= now_ms)
    }
}

/// Returns the record of a write, without its request.
pub(super) fn record_of(lsn: Lsn, write: &Write<'_>) -> Record {
    Record {
        lsn,
        key: write.key.into(),
        value: write.value.map(Into::into),
        expires_at_ms: write.expires_at_ms,
        request: None,
    }
}

/// A record in the files.
#[derive(Clone, Debug)]
struct Held {
    position: u64,
    record: Record,
}

/// Identifies a record within its slot. A record with a key may share its lsn with a record that
/// only carries its request.
type Name = (Lsn, Bytes);

/// Returns a record's name.
fn name(record: &Record) -> Name {
    (record.lsn, record.key.clone())
}

/// Returns the smallest name with this lsn.
fn first(lsn: Lsn) -> Name {
    thread_local! {
        static EMPTY: Bytes = Bytes::from([]);
    }
    (lsn, EMPTY.with(Bytes::clone))
}

/// One slot's files and memory.
#[derive(Clone, Debug, Default)]
struct Slot {
    held: BTreeMap<Name, Held>,
    pending: BTreeSet<Name>,
    newest: BTreeMap<Bytes, Lsn>,
    requests: BTreeMap<u64, RequestEntry>,
    /// Records that only carry a request id, and whose name is already used by another request of
    /// their atomic batch. They are never pending.
    further_requests: Vec<Held>,
    commit: Lsn,
    kept: Lsn,
    /// Commit points that may not be durable yet, each with the position that must be synced first.
    later: VecDeque<(Lsn, u64)>,
    /// Commit points that are certainly durable once their position is synced.
    forced: VecDeque<(Lsn, u64)>,
    floor: Lsn,
    request_floor: Lsn,
    damage: Damage,
    /// The first tombstone of each key that was removed in this incarnation. A crash brings these
    /// back.
    gone: BTreeMap<Bytes, Record>,
    /// The slot's records in a recorder's snapshot.
    restore_point: Option<KeptSlot>,
}

/// A change that is in effect but not durable yet, with the data needed to undo it.
#[derive(Clone, Debug)]
enum Undo {
    Drop(SlotId, Box<Slot>),
    Floor(SlotId, Lsn),
    RequestFloor(SlotId, Lsn),
}

/// The storage of one server.
#[derive(Clone, Debug)]
pub struct SimStorage {
    /// The changes that are not durable yet. A crash may undo any suffix of them.
    undos: Vec<Undo>,
    slots: Vec<Option<Box<Slot>>>,
    rng: Rng,
    appended: u64,
    /// The position up to which records were handed to the kernel. `None` means all appended
    /// records.
    written: Option<u64>,
    /// The position up to which records are really synced.
    synced: u64,
    /// The position up to which records were reported as durable under the sync policy.
    told: u64,
    full: bool,
    memory_pressure: MemoryPressure,
    reserve: Option<Reserve>,
    failed: bool,
    /// Whether a recovery has missed records, and the copies have not been compared since.
    has_unnamed_damage: bool,
    /// Whether the missed records were cut off the end of a file.
    pub has_damaged_end: bool,
    /// The writes in progress in the whole cluster, which the next merge must respect.
    pub renewals: Renewals,
    now_ms: u64,
    step: Step,
}

/// The number of slots that fit into the bit set `touched`.
const SLOT_COUNT_MAX: u16 = 64;

impl SimStorage {
    /// Returns an empty storage for slots below `slot_count`.
    pub fn new(slot_count: u16, rng: Rng) -> Self {
        assert!(slot_count <= SLOT_COUNT_MAX);
        Self {
            undos: Vec::new(),
            slots: (0..slot_count).map(|_| None).collect(),
            rng,
            appended: 0,
            written: None,
            synced: 0,
            told: 0,
            full: false,
            memory_pressure: MemoryPressure::None,
            reserve: None,
            failed: false,
            has_unnamed_damage: false,
            has_damaged_end: false,
            renewals: Renewals::default(),
            now_ms: 0,
            step: Step::default(),
        }
    }

    fn get(&self, slot: SlotId) -> Option<&Slot> {
        self.slots.get(usize::from(slot.index())).and_then(Option::as_deref)
    }

    fn at(&self, slot: SlotId) -> &Slot {
        self.get(slot).expect("the slot was not created")
    }

    fn at_mut(&mut self, slot: SlotId) -> &mut Slot {
        self.step.touched |= 1 << slot.index();
        self.slots[usize::from(slot.index())].as_deref_mut().expect("the slot was not created")
    }

    /// Undoes a random suffix of the changes that are not durable, newest first.
    fn take_back(&mut self) {
        let first = self.rng.usize(0..=self.undos.len());
        for undo in self.undos.drain(..).skip(first).rev() {
            let (Undo::Drop(id, _) | Undo::Floor(id, _) | Undo::RequestFloor(id, _)) = undo;
            let slot = &mut self.slots[usize::from(id.index())];
            match (undo, slot) {
                (Undo::Drop(_, dropped), slot) => *slot = Some(dropped),
                (Undo::Floor(_, floor), Some(slot)) => slot.floor = floor,
                (Undo::RequestFloor(_, floor), Some(slot)) => slot.request_floor = floor,
                (_, None) => {}
            }
        }
    }

    fn raise(&mut self, slot: SlotId, floor: Lsn) {
        let s = self.at_mut(slot);
        let first = s.pending.first().map(|(lsn, _)| *lsn);
        assert!(
            first.is_none_or(|lsn| lsn >= floor),
            "slot {} floor {floor} is above the pending {first:?}",
            slot.index()
        );
        let before = s.floor;
        s.floor = before.max(floor);
        self.undos.push(Undo::Floor(slot, before));
    }

    fn holds_request(&self, s: &Slot, record: &Record, good: impl Fn(&Held) -> bool) -> bool {
        let client = record.request.map(|r| r.client);
        let of_client = |h: &Held| h.record.request.map(|r| r.client) == client;
        let further = s.further_requests.iter().filter(|h| h.record.lsn >= record.lsn);
        let held = s.held.range(first(record.lsn)..).map(|(_, h)| h);
        held.chain(further).any(|h| of_client(h) && good(h))
    }
}

impl Disk for SimStorage {
    fn set_clock(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        if let Some(reserve) = &mut self.reserve {
            reserve.merge_if_due(now_ms);
        }
    }

    fn keep_reserve(&mut self) {
        self.reserve = Some(Reserve::default());
    }

    fn has_overflowed(&self) -> bool {
        self.reserve.as_ref().is_some_and(|reserve| reserve.has_overflowed)
    }

    fn damage(&mut self, slot: SlotId) -> Option<Bytes> {
        let synced = self.synced;
        let s = self.slots.get_mut(usize::from(slot.index()))?.as_deref_mut()?;
        let is_fit = |(name, held): &(&Name, &Held)| {
            held.position <= synced && !name.1.is_empty() && s.newest.get(&name.1) == Some(&name.0)
        };
        let fit: Vec<Name> = s.held.iter().filter(is_fit).map(|(name, _)| name.clone()).collect();
        let name = self.rng.choice(fit)?;
        s.damage.add(name.clone());
        Some(name.1)
    }

    fn is_damaged(&self, slot: SlotId) -> bool {
        self.get(slot).is_some_and(|s| s.damaged().next().is_some())
    }

    fn model(&self) -> Option<&SimStorage> {
        Some(self)
    }

    fn model_mut(&mut self) -> Option<&mut SimStorage> {
        Some(self)
    }

    fn set_full(&mut self, full: bool) {
        self.full = full;
    }

    fn set_memory_pressure(&mut self, pressure: MemoryPressure) {
        self.memory_pressure = pressure;
    }

    fn keys_len(&self) -> u64 {
        let keys = self.slots.iter().flatten().flat_map(|slot| slot.newest.keys());
        keys.map(|key| KEY_HEAD_LEN + key.len() as u64).sum()
    }

    fn fail(&mut self) {
        self.failed = true;
    }

    fn is_failed(&self) -> bool {
        self.failed
    }

    fn write(&mut self, position: Position) {
        self.written = Some(position.0);
    }

    fn is_staged(&self, slot: SlotId, record: &Record) -> bool {
        let held = self.get(slot).and_then(|s| s.held.get(&name(record)));
        held.zip(self.written).is_some_and(|(held, written)| held.position > written)
    }

    fn synced(&mut self, position: Position) {
        self.synced = self.synced.max(position.0);
    }

    fn tell(&mut self, position: Position) {
        self.told = self.told.max(position.0);
    }

    fn has(&self, slot: SlotId) -> bool {
        self.get(slot).is_some()
    }

    fn holds(&self, slot: SlotId, record: &Record, is_durable: bool) -> bool {
        let Some(s) = self.get(slot) else { return false };
        let good = |held: &Held| !is_durable || held.position <= self.told;
        if s.held.get(&name(record)).is_some_and(good) || s.damage.hides(record) {
            return true;
        }
        if record.is_request_only() {
            return self.holds_request(s, record, good);
        }
        if let Some(newest) = s.newest.get(&record.key) {
            let held = &s.held[&(*newest, record.key.clone())];
            if held.record.lsn > record.lsn && good(held) {
                return true;
            }
        }
        s.held.range(first(record.lsn)..).any(|((_, key), h)| *key == record.key && good(h))
    }

    fn newest_of(&self, slot: SlotId, key: &[u8]) -> Option<Lsn> {
        let s = self.get(slot)?;
        let held = s.held.keys().rev().find(|(_, k)| **k == *key).map(|(lsn, _)| *lsn);
        // As in `holds`, a record that recovery has missed counts until the copy is compared. The
        // copy serves nothing before then (R81).
        held.max(s.damage.newest_hidden(key))
    }

    fn records(&self, slot: SlotId, above: Lsn, upto: Lsn) -> Vec<&Record> {
        let [from, to] = [above, upto].map(|lsn| first(Lsn(lsn.0.saturating_add(1))));
        let range = self.get(slot).filter(|_| above < upto).map(|s| s.held.range(from..to));
        range.into_iter().flatten().map(|(_, held)| &held.record).collect()
    }

    fn published(&self, slot: SlotId) -> Vec<Record> {
        let Some(s) = self.get(slot) else { return Vec::new() };
        let names = s.newest.iter();
        names.map(|(key, lsn)| s.held[&(*lsn, key.clone())].record.clone()).collect()
    }

    /// Drops a random part of the tombstones below the floor.
    fn merge(&mut self) {
        self.undos.clear();
        self.remove_expired_values();
        let rng = &mut self.rng;
        for s in self.slots.iter_mut().flatten() {
            s.repair_tombstones();
            s.drop_tombstones(rng, self.synced);
        }
    }

    fn crash(&mut self, crash: Crash) {
        let written = self.written.take().unwrap_or(self.appended);
        let cut = match crash {
            Crash::Kill => written,
            Crash::Power if self.rng.bool() => self.synced,
            Crash::Power => self.rng.u64(self.synced..=written),
        };
        self.take_back();
        for s in self.slots.iter_mut().flatten() {
            s.recover(&mut self.rng, self.synced, cut);
        }
        (self.appended, self.synced, self.told) = (0, 0, 0);
        self.failed = false;
        self.step = Step::default();
    }

    fn step(&mut self) -> &mut Step {
        &mut self.step
    }
}

impl Slot {
    /// Returns whether merges must keep the record for its request id.
    fn is_needed_for_request(&self, record: &Record) -> bool {
        let entry = record.request.and_then(|r| self.requests.get(&r.client));
        entry.is_some_and(|entry| entry.lsn == record.lsn)
    }

    /// Returns the published record of a key.
    fn newest(&self, key: &Bytes) -> Option<&Held> {
        let lsn = self.newest.get(key)?;
        self.held.get(&(*lsn, key.clone()))
    }

    fn remember(&mut self, request: Option<Request>, lsn: Lsn) {
        if let Some(request) = request.filter(|_| lsn >= self.request_floor) {
            let entry = RequestEntry { request, lsn };
            let known = self.requests.entry(request.client).or_insert(entry);
            if known.lsn < lsn {
                *known = entry;
            }
        }
    }

    /// Stores a request-only record separately, if another request already has its name. Returns
    /// whether it did.
    fn keep_further_request(&mut self, position: u64, record: &Record) -> bool {
        let is_other = |twin: &Held| twin.record.request != record.request;
        let is_further =
            record.is_request_only() && self.held.get(&name(record)).is_some_and(is_other);
        if is_further {
            self.remember(record.request, record.lsn);
            self.further_requests.push(Held { position, record: record.clone() });
        }
        is_further
    }

    fn publish(&mut self, name: &Name, rng: &mut Rng, synced: u64) {
        self.pending.remove(name);
        let (lsn, key) = name;
        self.remember(self.held[name].record.request, *lsn);
        if key.is_empty() {
            return;
        }
        let newest = self.newest.entry(key.clone()).or_insert(*lsn);
        let old = (*newest).min(*lsn);
        *newest = (*newest).max(*lsn);
        let is_synced = self.newest(key).is_some_and(|held| held.position <= synced);
        if old != self.newest[key] && is_synced && rng.bool() {
            self.merge_away(&(old, key.clone()));
        }
    }

    fn merge_away(&mut self, name: &Name) {
        let is_needed = self.held.get(name).is_some_and(|h| self.is_needed_for_request(&h.record));
        if !is_needed && !self.pending.contains(name) {
            self.held.remove(name);
            self.damage.remove(name);
        }
    }

    fn drop_tombstones(&mut self, rng: &mut Rng, synced: u64) {
        if self.floor == Lsn(0) {
            return;
        }
        let is_old = |key: &&Bytes| {
            let held = self.newest(key).unwrap();
            let floor = self.floor.min(self.kept);
            held.record.lsn < floor && held.record.value.is_none() && held.position <= synced
        };
        let old: Vec<Bytes> = self.newest.keys().filter(is_old).cloned().collect();
        for key in old {
            if rng.u8(0..4) > 0 {
                self.drop_tombstone(&key);
            }
        }
    }

    /// Drops a tombstone and all records that it hides.
    fn drop_tombstone(&mut self, key: &Bytes) {
        let Some(upto) = self.newest.remove(key) else { return };
        let range = self.held.range(..=(upto, key.clone()));
        let is_hidden = |name: &&Name| name.1 == *key && !self.pending.contains(*name);
        let below: Vec<Name> = range.map(|(name, _)| name).filter(is_hidden).cloned().collect();
        for name in below {
            let Held { position, mut record } = self.held.remove(&name).unwrap();
            self.damage.remove(&name);
            if record.lsn == upto && !self.gone.contains_key(key) {
                self.gone.insert(key.clone(), record.clone());
            }
            if self.is_needed_for_request(&record) {
                // Keep the record without its key, as the engine keeps the request id.
                record.key = first(record.lsn).1;
                record.value = None;
                if !self.keep_further_request(position, &record) {
                    self.held.insert(first(record.lsn), Held { position, record });
                }
            }
        }
    }

    /// Returns a random commit point that could survive a crash.
    fn commit_left(&self, rng: &mut Rng, synced: u64) -> Lsn {
        let count = self.later.iter().take_while(|(_, position)| *position <= synced).count();
        let left = match rng.u8(0..3) {
            0 => count,
            _ => rng.usize(0..=count),
        };
        let left = left.checked_sub(1).map_or(self.kept, |index| self.later[index].0);
        let forced = self.forced.iter().take_while(|(_, position)| *position <= synced).last();
        forced.map_or(left, |(lsn, _)| left.max(*lsn))
    }

    fn recover(&mut self, rng: &mut Rng, synced: u64, cut: u64) {
        self.drop_tombstones(rng, synced);
        // Simulate merges: a record may be gone if a newer, durable, published record of its key
        // has replaced it.
        let is_replaced = |(name, _): &(&Name, &Held)| {
            let newest = self.newest(&name.1);
            !self.pending.contains(*name)
                && newest.is_some_and(|n| n.record.lsn > name.0 && n.position <= synced)
        };
        let replaced = self.held.iter().filter(is_replaced);
        let replaced: Vec<Name> = replaced.map(|(name, _)| name.clone()).collect();
        for name in replaced {
            if rng.bool() {
                self.merge_away(&name);
            }
        }
        self.kept = self.commit_left(rng, synced);
        self.commit = self.kept;
        self.later.clear();
        self.forced.clear();
        self.held.retain(|_, held| held.position <= cut);
        self.held.values_mut().for_each(|held| held.position = 0);
        self.further_requests.retain(|held| held.position <= cut);
        self.further_requests.iter_mut().for_each(|held| held.position = 0);
        let gone = std::mem::take(&mut self.gone).into_values();
        self.held.extend(gone.map(|record| (name(&record), Held { position: 0, record })));
        self.damage.restart();
        self.restore_point = None;
        self.index(rng);
    }

    /// Rebuilds the in-memory index from the files, as recovery does.
    fn index(&mut self, rng: &mut Rng) {
        self.newest.clear();
        self.requests.clear();
        self.pending = self.held.keys().cloned().collect();
        let published = self.held.range(..first(Lsn(self.kept.0 + 1)));
        let published: Vec<Name> = published.map(|(name, _)| name.clone()).collect();
        for name in published {
            self.publish(&name, rng, 0);
        }
        for Held { record, .. } in self.further_requests.clone() {
            self.remember(record.request, record.lsn);
        }
    }
}

impl Storage for SimStorage {
    fn slots(&self) -> Vec<SlotId> {
        let ids = (0..).map_while(SlotId::new).zip(&self.slots);
        ids.filter(|(_, slot)| slot.is_some()).map(|(id, _)| id).collect()
    }

    fn create(&mut self, slots: &[SlotId]) {
        self.undos.clear();
        for slot in slots {
            self.step.touched |= 1 << slot.index();
            self.slots[usize::from(slot.index())].get_or_insert_default();
        }
    }

    fn drop_slots(&mut self, slots: &[SlotId]) {
        for slot in slots {
            self.step.touched |= 1 << slot.index();
            let dropped = self.slots[usize::from(slot.index())].take();
            self.undos.extend(dropped.map(|dropped| Undo::Drop(*slot, dropped)));
            self.step.appends.retain(|(of, _)| of != slot);
            self.step.publishes.retain(|(of, _)| of != slot);
        }
    }

    fn is_empty(&self, slot: SlotId) -> bool {
        self.get(slot).is_none_or(|s| s.held.is_empty())
    }

    /// Always returns 0, so that rings are divided by slot count, and a seed's run does not depend
    /// on the sizes of its records.
    fn slot_len(&self, _slot: SlotId) -> u64 {
        0
    }

    fn commit_point(&self, slot: SlotId) -> Lsn {
        self.get(slot).map_or(Lsn(0), |s| s.commit)
    }

    fn set_commit_point(&mut self, slot: SlotId, commit: Lsn) {
        let (appended, synced, is_kept) = (self.appended, self.synced, self.rng.u8(..) < 16);
        let s = self.at_mut(slot);
        assert!(
            commit >= s.commit,
            "slot {} commit point falls: {} to {commit}",
            slot.index(),
            s.commit
        );
        if commit == s.commit {
            return;
        }
        s.commit = commit;
        s.later.push_back((commit, appended));
        while is_kept && s.later.front().is_some_and(|(_, position)| *position <= synced) {
            s.kept = s.later.pop_front().unwrap().0;
        }
    }

    fn keep_commit_point(&mut self, slot: SlotId) {
        self.appended += 1;
        let position = self.appended;
        let s = self.at_mut(slot);
        s.forced.push_back((s.commit, position));
    }

    fn tombstone_floor(&self, slot: SlotId) -> Lsn {
        self.get(slot).map_or(Lsn(0), |s| s.floor)
    }

    fn highest_published(&self, slot: SlotId) -> Lsn {
        self.get(slot).and_then(|s| s.newest.values().max().copied()).unwrap_or_default()
    }

    fn raise_tombstone_floors(&mut self, floors: &[(SlotId, Lsn)]) {
        floors.iter().for_each(|(slot, floor)| self.raise(*slot, *floor));
    }

    fn keep_tombstone_floor(&mut self, slot: SlotId, floor: Lsn) {
        self.raise(slot, floor);
        self.undos.clear();
    }

    fn raise_request_floors(&mut self, floors: &[(SlotId, Lsn)]) {
        for (slot, floor) in floors {
            let s = self.at_mut(*slot);
            let before = s.request_floor;
            let floor = before.max(*floor);
            s.request_floor = floor;
            s.requests.retain(|_, entry| entry.lsn >= floor);
            self.undos.push(Undo::RequestFloor(*slot, before));
        }
    }

    fn append(&mut self, slot: SlotId, record: &Record) -> Result<Position, Refused> {
        self.append_group(slot, std::slice::from_ref(record))
    }

    /// Appends an atomic batch. Its records share one position, so a crash keeps all of them or
    /// none.
    fn append_group(&mut self, slot: SlotId, records: &[Record]) -> Result<Position, Refused> {
        if self.failed {
            return Err(Refused::Failed);
        }
        let needs_reserve = self.full && records.iter().any(|record| record.value.is_some());
        if needs_reserve && !self.reserve.as_mut().is_some_and(|reserve| reserve.take(records)) {
            return Err(Refused::Full);
        }
        let position = self.appended + 1;
        for record in records {
            assert!(record.lsn.counter() > 0, "slot {} a record without a number", slot.index());
            if self.at_mut(slot).keep_further_request(position, record) {
                self.appended = position;
                continue;
            }
            let name = name(record);
            let is_here = self.at(slot).held.contains_key(&name);
            assert!(!is_here, "slot {} appends {} twice", slot.index(), record.lsn);
            self.appended = position;
            let s = self.at_mut(slot);
            s.pending.insert(name.clone());
            s.held.insert(name, Held { position, record: record.clone() });
            self.step.appends.push((slot, record.clone()));
        }
        Ok(Position(self.appended))
    }

    fn commit_group(&mut self, writes: &[(SlotId, Lsn, Write<'_>)]) -> Result<(), Refused> {
        let (slot, last, _) = writes[writes.len() - 1];
        assert!(writes.iter().all(|(of, ..)| *of == slot), "in a cluster a batch has one slot");
        let records: Vec<_> = writes.iter().map(|(_, lsn, write)| record_of(*lsn, write)).collect();
        self.append_group(slot, &records)?;
        for record in &records {
            self.publish(slot, record.lsn, &record.key);
        }
        self.set_commit_point(slot, last);
        Ok(())
    }

    fn appended(&self) -> Position {
        Position(self.appended)
    }

    fn drain_len(&self) -> Option<u64> {
        let len = if self.full { self.reserve.as_ref()?.drain_len() } else { u64::MAX };
        Some(if self.memory_pressure >= MemoryPressure::NoDrains { 0 } else { len })
    }

    fn takes_copies(&self) -> bool {
        self.memory_pressure < MemoryPressure::NoCopies
    }

    fn is_full(&self) -> bool {
        self.full || self.memory_pressure >= MemoryPressure::Full
    }

    fn publish(&mut self, slot: SlotId, lsn: Lsn, key: &[u8]) {
        let synced = self.synced;
        let mut rng = self.rng.clone();
        let s = self.at_mut(slot);
        let name = (lsn, Bytes::from(key));
        if !s.pending.contains(&name) {
            let is_known =
                s.newest.get(key).is_some_and(|n| *n >= lsn) || s.held.contains_key(&name);
            assert!(is_known || key.is_empty(), "slot {} publishes {lsn}, not here", slot.index());
            return;
        }
        s.publish(&name, &mut rng, synced);
        let record = s.held.get(&name).map(|held| held.record.clone());
        self.rng = rng;
        self.step.publishes.extend(record.map(|record| (slot, record)));
    }

    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn pending(&self, slot: SlotId) -> Vec<PendingInfo> {
        let Some(s) = self.get(slot) else { return Vec::new() };
        let info = |name: &Name| {
            let record = &s.held[name].record;
            PendingInfo {
                lsn: record.lsn,
                key: record.key.clone(),
                is_live: record.value.is_some(),
                expires_at_ms: record.expires_at_ms,
                request: record.request,
                record_len: record.byte_len(),
            }
        };
        s.pending.iter().map(info).collect()
    }

    fn read_pending(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        let s = self.get(slot)?;
        let name = (lsn, Bytes::from(key));
        let is_there = s.pending.contains(&name) && !s.damage.fails_read(&name);
        is_there.then(|| s.held[&name].record.clone())
    }

    fn newest(&self, slot: SlotId, key: &[u8]) -> Option<Entry> {
        let s = self.get(slot)?;
        let held = &s.held[&(*s.newest.get(key)?, Bytes::from(key))];
        Some(Entry { lsn: held.record.lsn, is_live: !held.record.is_over(self.now_ms) })
    }

    /// Like the engine, the model counts in memory, so a key with an unreadable record counts too.
    fn key_count(&self, slot: SlotId, database: u8) -> usize {
        let is_counted = |key: &&Bytes| {
            record_names::key_in(key).is_some_and(|(of, _)| of == database)
                && self.newest(slot, key).is_some_and(|entry| entry.is_live)
        };
        self.get(slot).map_or(0, |s| s.newest.keys().filter(is_counted).count())
    }

    fn read(&self, slot: SlotId, key: &[u8]) -> Option<Record> {
        let s = self.get(slot)?;
        let name = (*s.newest.get(key)?, Bytes::from(key));
        (!s.damage.fails_read(&name)).then(|| s.held[&name].record.clone())
    }

    fn page(&self, slot: SlotId, above: Lsn, len_max: usize) -> Page {
        let Some(s) = self.get(slot) else { return Page::default() };
        let names = s.newest.iter().filter(|(_, lsn)| **lsn > above);
        let mut names: Vec<Name> = names.map(|(key, lsn)| (*lsn, key.clone())).collect();
        names.sort_unstable();
        let mut page = Page::default();
        let (mut len, mut last) = (0, None);
        for name in names {
            // A page never ends between records of one lsn.
            if len >= len_max.max(1) && last < Some(name.0) {
                page.next = last;
                break;
            }
            last = Some(name.0);
            let record = &s.held[&name].record;
            len += record.byte_len();
            match s.damage.fails_read(&name) {
                true => page.has_unreadable = true,
                false => page.records.push(record.clone()),
            }
        }
        page
    }

    fn damaged_slots(&self) -> Vec<SlotId> {
        let ids = (0..).map_while(SlotId::new).take(self.slots.len());
        ids.filter(|slot| self.damaged_count(*slot) > 0).collect()
    }

    fn damaged_count(&self, slot: SlotId) -> usize {
        self.known_damaged_count(slot)
    }

    fn next_damaged(&self, slot: SlotId, after: Option<&RecordName>) -> Option<RecordName> {
        self.next_known_damaged(slot, after)
    }

    fn repair(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.replace(slot, record)
    }

    fn note_lost(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.add_lost(slot, record)
    }

    fn has_damaged_end(&self) -> bool {
        self.has_damaged_end
    }

    fn has_unnamed_damage(&self) -> bool {
        self.has_unnamed_damage
    }

    fn begin_moment(&mut self, id: RestorePointId, slots: &[Kept], len_max: usize) {
        self.keep_restore_point(id, slots, len_max);
    }

    fn end_moment(&mut self) {
        self.keep_restore_point(RestorePointId(0), &[], 0);
    }

    fn tombstones_len(&self) -> u64 {
        self.len_of_tombstones()
    }

    fn note_compared(&mut self) {
        self.end_unnamed_damage();
    }

    fn list(&self, slot: SlotId, above: Lsn, count_max: usize) -> Vec<Record> {
        self.names_above(slot, above, count_max)
    }

    fn request(&self, slot: SlotId, client: u64) -> Option<RequestEntry> {
        self.get(slot)?.requests.get(&client).copied()
    }

    fn requests(&self, slot: SlotId, above: Lsn) -> Vec<RequestEntry> {
        let Some(s) = self.get(slot) else { return Vec::new() };
        let mut found: Vec<_> = s.requests.values().copied().filter(|r| r.lsn > above).collect();
        found.sort_unstable_by_key(|entry| entry.lsn);
        found
    }
}
