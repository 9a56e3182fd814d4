//! Damage in the model of the storage: records that cannot be read, and records that recovery
//! misses.
//!
//! | a record is | memory knows its name | the server knows of the damage |
//! |---|---|---|
//! | *damaged* | yes | after a read or a scrub, until the next start |
//! | *hidden* | no: its key has an older record, or none | only that damage exists, until the copies are compared (R81) |
//!
//! Repairs are durable at once. The engine's own tests crash between a repair and its sync.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use cluster::{Bytes, Lsn, Record, RecordName, Refused, SlotId, Storage as _};

use super::{Ends, Held, Name, SimStorage, Slot, name};

/// The damage of one slot.
#[derive(Clone, Debug, Default)]
pub(super) struct Damage {
    /// The records that cannot be read.
    unreadable: BTreeSet<Name>,
    /// The unreadable records that the server has discovered. Failed reads add to them.
    known: RefCell<BTreeSet<Name>>,
    hidden: BTreeMap<Name, Record>,
}

impl Damage {
    pub(super) fn add(&mut self, name: Name) {
        self.unreadable.insert(name);
    }

    /// Forgets a record that is merged away, or repaired.
    pub(super) fn remove(&mut self, name: &Name) {
        self.unreadable.remove(name);
        self.known.get_mut().remove(name);
    }

    /// Returns whether a read of a record fails. If so, the server now knows of the damage.
    pub(super) fn fails_read(&self, name: &Name) -> bool {
        let is_unreadable = self.unreadable.contains(name);
        if is_unreadable {
            self.known.borrow_mut().insert(name.clone());
        }
        is_unreadable
    }

    /// Returns whether this record, or a newer record of the same key or client, is hidden.
    pub(super) fn hides(&self, record: &Record) -> bool {
        let client = |record: &Record| record.request.map(|request| request.client);
        self.hidden.values().filter(|hidden| hidden.lsn >= record.lsn).any(|hidden| {
            hidden.key == record.key || record.is_request_only() && client(hidden) == client(record)
        })
    }

    /// Returns the lsn of a key's newest hidden record.
    pub(super) fn newest_hidden(&self, key: &[u8]) -> Option<Lsn> {
        self.hidden.values().filter(|hidden| *hidden.key == *key).map(|hidden| hidden.lsn).max()
    }

    /// Forgets the damage that the server had discovered, because its process has ended.
    pub(super) fn restart(&mut self) {
        self.known.get_mut().clear();
    }
}

impl Slot {
    /// Returns whether a record is pending, or the newest published one of its key.
    fn is_current(&self, name: &Name) -> bool {
        self.pending.contains(name) || self.newest.get(&name.1) == Some(&name.0)
    }

    /// Returns the damaged records that are still needed.
    pub(super) fn damaged(&self) -> impl Iterator<Item = &Name> {
        self.damage.unreadable.iter().filter(|name| self.is_current(name))
    }

    /// Repairs the damaged tombstones that the server knows of, as the engine does from memory.
    pub(super) fn repair_tombstones(&mut self) {
        let mut known = self.known_damaged().clone();
        known.retain(|name| self.held[name].record.value.is_none());
        known.iter().for_each(|name| self.damage.remove(name));
    }

    /// Returns the damaged records that are still needed and that the server knows of.
    fn known_damaged(&self) -> std::cell::RefMut<'_, BTreeSet<Name>> {
        let mut known = self.damage.known.borrow_mut();
        known.retain(|name| self.is_current(name));
        known
    }
}

impl SimStorage {
    /// Returns the durable records of a slot that are still needed, and can be read.
    pub fn readable(&self, slot: SlotId) -> Vec<&Record> {
        let Some(s) = self.get(slot) else { return Vec::new() };
        let held = s.held.iter().filter(|(name, held)| {
            held.position <= self.synced
                && !name.1.is_empty()
                && s.is_current(name)
                && !s.damage.unreadable.contains(*name)
        });
        held.map(|(_, held)| &held.record).collect()
    }

    /// Returns the needed records of a slot that cannot be read.
    pub fn unreadable(&self, slot: SlotId) -> Vec<&Record> {
        let Some(s) = self.get(slot) else { return Vec::new() };
        s.damaged().map(|name| &s.held[name].record).collect()
    }

    /// Returns the hidden records of all slots.
    pub fn hidden(&self) -> impl Iterator<Item = &Record> {
        self.slots.iter().flatten().flat_map(|s| s.damage.hidden.values())
    }

    /// Returns whether a hidden record, which nothing has restored, makes its key read differently.
    pub fn misses(&self, slot: SlotId, record: &Record) -> bool {
        let Some(s) = self.get(slot).filter(|s| s.damage.hides(record)) else { return false };
        let mut held = s.held.iter().rev().filter(|((_, key), _)| *key == record.key);
        match held.next() {
            Some(((lsn, _), _)) if *lsn >= record.lsn => false,
            Some((_, older)) if !older.record.is_over(self.now_ms) => true,
            _ => !record.is_over(self.now_ms),
        }
    }

    /// Returns whether hiding `record` has lost something. That is so if its key now reads
    /// differently ([misses](Self::misses)), if it is a tombstone above the floor, or if it is a
    /// client's last request.
    pub fn has_lost(&self, slot: SlotId, record: &Record) -> bool {
        let Some(s) = self.get(slot).filter(|s| s.damage.hides(record)) else { return false };
        if record.is_request_only() {
            return !self.holds_request(s, record, |_| true);
        }
        let is_held = s.held.keys().any(|(lsn, key)| *key == record.key && *lsn >= record.lsn);
        let is_needed = record.lsn >= self.tombstone_floor(slot);
        self.misses(slot, record) || is_needed && !is_held
    }

    /// Returns whether a record is [hidden](Self::hide).
    pub fn is_hidden(&self, slot: SlotId, record: &Record) -> bool {
        self.get(slot).is_some_and(|s| s.damage.hidden.contains_key(&name(record)))
    }

    /// Returns whether a slot has a readable copy of a record.
    pub fn can_supply(&self, slot: SlotId, record: &Record) -> bool {
        let name = name(record);
        self.get(slot).is_some_and(|s| s.is_current(&name) && !s.damage.unreadable.contains(&name))
    }

    /// Flips a bit of a record, if the slot has a readable copy of it on disk. Returns whether it
    /// did.
    pub fn flip(&mut self, slot: SlotId, record: &Record) -> bool {
        let is_there = self.readable(slot).into_iter().any(|held| name(held) == name(record));
        if is_there {
            self.at_mut(slot).damage.add(name(record));
        }
        is_there
    }

    /// Makes a starting server miss a damaged record, as if the record's header were corrupt and
    /// there were no hint file.
    pub fn hide(&mut self, slot: SlotId, record: &Record) {
        let mut rng = self.rng.fork();
        let s = self.at_mut(slot);
        s.held.remove(&name(record));
        s.damage.remove(&name(record));
        s.damage.hidden.insert(name(record), record.clone());
        s.index(&mut rng);
        self.has_unnamed_damage = true;
    }

    /// Removes a committed value without a trace, and returns its key.
    pub fn forge(&mut self, slot: SlotId) -> Option<Bytes> {
        let commit = self.get(slot)?.kept;
        let is_fit = |record: &&Record| {
            // Skip values that expire, because they would soon be gone from all copies anyway.
            record.lsn <= commit && record.value.is_some() && record.expires_at_ms.is_none()
        };
        let fit = self.readable(slot).into_iter().filter(is_fit).map(|record| record.key.clone());
        let fit: Vec<Bytes> = fit.collect();
        let key = self.rng.choice(fit)?;
        let s = self.at_mut(slot);
        s.drop_tombstone(&key);
        s.gone.remove(&key);
        Some(key)
    }

    /// Reads all records, so that the server knows of all damage.
    pub fn scrub(&mut self) {
        for s in self.slots.iter().flatten() {
            s.damage.known.borrow_mut().extend(s.damaged().cloned());
        }
    }

    pub(super) fn known_damaged_count(&self, slot: SlotId) -> usize {
        self.get(slot).map_or(0, |s| s.known_damaged().len())
    }

    pub(super) fn next_known_damaged(
        &self,
        slot: SlotId,
        after: Option<&RecordName>,
    ) -> Option<RecordName> {
        let after = after.map_or(Bound::Unbounded, |it| Bound::Excluded((it.lsn, it.key.clone())));
        let known = self.get(slot)?.known_damaged();
        let (lsn, key) = known.range((after, Bound::Unbounded)).next()?.clone();
        Some(RecordName { lsn, key })
    }

    /// Stores a record in place of the record with the same name, and publishes it unless that one
    /// is pending.
    pub(super) fn replace(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        if self.failed {
            return Err(Refused::Failed);
        }
        if self.full && record.value.is_some() {
            return Err(Refused::Full);
        }
        if self.at_mut(slot).keep_further_request(0, record) {
            return Ok(());
        }
        let mut rng = self.rng.fork();
        let name = name(record);
        let twin = self.at(slot).held.get(&name);
        if record.value.is_none() && twin.is_some_and(|twin| twin.record.value.is_some()) {
            self.step.ended.push((slot, record.clone()));
        }
        let s = self.at_mut(slot);
        s.damage.remove(&name);
        let is_pending = s.pending.contains(&name);
        // Keep the old record's request id, because the engine stores a request separately from its
        // record.
        let request = s.held.get(&name).and_then(|twin| twin.record.request).or(record.request);
        s.held.insert(
            name.clone(),
            Held { position: 0, record: Record { request, ..record.clone() } },
        );
        if !is_pending {
            s.publish(&name, &mut rng, 0);
        }
        Ok(())
    }

    pub(super) fn add_lost(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.replace(slot, record)?;
        let damage = &mut self.at_mut(slot).damage;
        damage.add(name(record));
        damage.fails_read(&name(record));
        Ok(())
    }

    /// Forgets the hidden records. From now on the checks require this server to have them again.
    pub(super) fn end_unnamed_damage(&mut self) {
        self.has_unnamed_damage = false;
        self.has_damaged_end = false;
        // Nothing can be undone any more, because the engine makes all these changes durable before
        // it removes the damaged file.
        self.undos.clear();
        self.slots.iter_mut().flatten().for_each(|s| s.damage.hidden.clear());
    }

    pub(super) fn names_above(&self, slot: SlotId, above: Lsn, count_max: usize) -> Vec<Record> {
        let Some(s) = self.get(slot) else { return Vec::new() };
        let published = s.held.iter().filter(|((lsn, key), _)| s.newest.get(key) == Some(lsn));
        let mut listed = Vec::<Record>::new();
        for (_, Held { record, .. }) in published.filter(|((lsn, _), _)| *lsn > above) {
            // Return fewer records than requested, so that the caller must ask again.
            let is_enough = listed.len() >= count_max.min(3);
            if is_enough && listed.last().is_some_and(|last| last.lsn < record.lsn) {
                break;
            }
            let value = record.value.as_ref().map(|_| Bytes::from([]));
            listed.push(Record { value, request: None, ..record.clone() });
        }
        listed
    }
}
