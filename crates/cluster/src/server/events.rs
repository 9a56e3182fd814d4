//! Finds the keyspace events of each write, and holds them until the write is committed. Otherwise
//! a subscriber could hear of a write that a failover undoes (R70). This is a primary's side of the
//! [feed](crate::feed).
//!
//! Events are found before the write is appended, because `expired` and `new` depend on the record
//! that the write replaces.
//!
//! The host takes the committed events, and sends them in *frames*. A *gap* in a frame says that
//! events are missing. If the missing events are known to belong to certain classes and databases,
//! the gap names those, and other subscribers stay connected (R164).

use std::collections::{BTreeMap, VecDeque};

use bitcask::reserved::is_clearing;
use record_names::FieldExpiry;

use super::replication::Phase;
use super::server_machine::Server;
use crate::feed::{Announcement, Classes, Collected, Event, Events, Setting, Source};
use crate::map::slot_set::SlotSet;
use crate::storage::Storage;
use crate::types::{Bytes, Epoch, Lsn, SlotId, Version};
use crate::write::Write;

/// The events that this server has not sent yet.
#[derive(Debug, Default)]
pub(super) struct EventLog {
    /// The classes of events that are announced.
    classes: Classes,
    /// The events of pending records.
    pending: BTreeMap<SlotId, VecDeque<(Lsn, Events)>>,
    /// The events of committed records, for the next frame.
    committed: Events,
    /// The slots of the events in `committed`.
    committed_slots: SlotSet,
    /// The slots of the events that the host is sending.
    sending_slots: SlotSet,
    /// The slots whose hand-over waits until their events are sent.
    waiting_slots: SlotSet,
    /// The version of the newest map whose roles this server has adopted.
    map_version: Version,
    /// The version of the last map in which this server became a primary.
    begun_version: Version,
    /// The servers that have been primaries since the host last took events, each with the version
    /// of the last map that listed it as one.
    primaries: BTreeMap<Source, Version>,
}

impl EventLog {
    /// Queues the events of a committed write for the next frame.
    #[inline]
    pub(super) fn add(&mut self, slot: SlotId, events: &Events) {
        if !events.is_empty() {
            self.committed.merge(events);
            self.committed_slots.insert(slot);
        }
    }

    /// Holds the events of a pending write until it is committed.
    #[inline]
    pub(super) fn hold(&mut self, slot: SlotId, lsn: Lsn, events: Events) {
        if events.is_empty() {
            return;
        }
        if mutant!("an event sent before its commit") {
            return self.add(slot, &events);
        }
        self.pending.entry(slot).or_default().push_back((lsn, events));
    }

    /// Queues the held events of a slot's records up to an lsn, which are now committed.
    pub(super) fn commit(&mut self, slot: SlotId, upto: Lsn) {
        let Some(pending) = self.pending.get_mut(&slot) else { return };
        let count = pending.partition_point(|(lsn, _)| *lsn <= upto);
        for (_, events) in pending.drain(..count) {
            self.committed.merge(&events);
            self.committed_slots.insert(slot);
        }
        if pending.is_empty() {
            self.pending.remove(&slot);
        }
    }

    /// Returns whether a slot's hand-over must wait, so that the next primary's events do not
    /// overtake this primary's.
    pub(super) fn delays_hand_over(&mut self, slot: SlotId) -> bool {
        let has_unsent = self.committed_slots.contains(slot) || self.sending_slots.contains(slot);
        if has_unsent {
            self.waiting_slots.insert(slot);
        }
        has_unsent && !mutant!("a hand-over before its events are sent")
    }

    pub(super) fn note_new_term(&mut self, map_version: Version) {
        self.begun_version = map_version;
    }
}

/// Which deadline has made a value expire.
enum Expired {
    Key,
    /// The deadline of a hash's last field.
    LastField,
}

impl Expired {
    fn of(value: &[u8]) -> Self {
        let fields = FieldExpiry::in_head(value);
        if fields.is_some_and(FieldExpiry::ends_with_last_field) {
            Self::LastField
        } else {
            Self::Key
        }
    }
}

/// Returns the events that invalidate these records in clients' caches.
fn invalidations_of<'n>(names: impl Iterator<Item = &'n Bytes>, classes: Classes) -> Events {
    let mut events = Events::default();
    for name in names.filter(|name| record_names::key_in(name).is_some() || is_clearing(name)) {
        events.push(Event::changed(name, b""), classes);
    }
    events
}

impl Server {
    /// Holds invalidations of clients' caches for a slot's writes that are pending or in the open
    /// batch, and sends them once the writes are committed. Records from before this primary's
    /// term, or from before tracking began, have no events of their own. But a client may just have
    /// cached a value that they replace (R95).
    pub(super) fn announce_pending_records(&mut self, slot: SlotId) {
        let classes = self.events.classes;
        if !classes.has(Classes::CHANGED) || mutant!("caches miss the records that were pending") {
            return;
        }
        self.change_open_batch(slot, |batch| {
            let mut names: Vec<_> = batch.keys().collect();
            names.sort_unstable();
            let events = invalidations_of(names.into_iter(), classes);
            batch.events.merge(&events);
        });
        let Some(local) = self.local_slot(slot).filter(|it| it.primary().is_some()) else { return };
        let Some(last) = local.pending.last() else { return };
        let events = invalidations_of(local.pending.iter().map(|item| &item.info.key), classes);
        self.events.hold(slot, last, events);
    }

    /// Notes the primaries of the current map, whose roles this server has adopted.
    pub(super) fn note_primaries(&mut self) {
        if !self.membership.is_registered() {
            return;
        }
        let version = self.version();
        self.events.map_version = version;
        if !self.events.classes.is_empty() {
            let primaries = self.map.slots().filter_map(|(_, slot)| slot.primary);
            self.events.primaries.extend(primaries.map(|source| (source, version)));
        }
    }

    /// Drops the held events of a slot when this server stops being its primary. Unless the slot
    /// was handed over, subscribers are sent a gap: the next primary commits the pending records,
    /// and does not have their events.
    pub(super) fn end_events_of_term(&mut self, slot: SlotId, next_term: Epoch) {
        let Some(local) = self.local_slot(slot) else { return };
        let Some(primary) = local.primary() else { return };
        let is_handed_over = matches!(primary.phase(), Phase::HandingOver { .. })
            && primary.moves.awaits_outcome()
            && local.pending.is_empty()
            && next_term == local.epoch().next();
        self.events.pending.remove(&slot);
        if !is_handed_over && !mutant!("a replaced primary admits no gap") {
            self.lose_events();
        }
    }

    /// Returns whether any class of keyspace events is enabled.
    #[inline]
    pub(crate) fn has_notifications(&self) -> bool {
        !self.events.classes.is_empty()
    }

    /// Returns the events that a put or a delete produces if it is written now.
    #[inline]
    pub(super) fn events_of_write(
        &self,
        slot: SlotId,
        write: &Write<'_>,
        storage: &dyn Storage,
    ) -> Events {
        let classes = self.events.classes;
        let mut events = Events::default();
        if classes.is_empty() {
            return events;
        }
        let newest = self.local_slot(slot).and_then(|local| local.newest(write.key, storage));
        if newest.is_none_or(|newest| !newest.is_live) {
            if newest.is_some() {
                self.push_expiry(slot, write.key, u64::MAX, storage, &mut events);
            }
            events.push(Event::created(write.key), classes);
        }
        for event in Event::of_write(write.key, write.value, write.expires_at_ms) {
            events.push(event, classes);
        }
        events
    }

    /// Returns the events that changes of these records produce if they are written now.
    /// `announcement` holds the events that the update itself noted when it ran.
    pub(crate) fn events_of_changes<'n>(
        &self,
        slot: SlotId,
        names: impl Iterator<Item = &'n [u8]> + Clone,
        announcement: Option<&Announcement>,
        storage: &dyn Storage,
    ) -> Events {
        if !self.has_notifications() {
            return Events::default();
        }
        let mut events = self.find_events(slot, names.clone(), announcement, storage);
        if events.has_gap() {
            // The changes have too many events, so report a gap. Other databases are not affected.
            events = Events::default();
            events.gaps.add_for_names(names, Classes::ALL);
        }
        events
    }

    fn find_events<'n>(
        &self,
        slot: SlotId,
        names: impl Iterator<Item = &'n [u8]>,
        announcement: Option<&Announcement>,
        storage: &dyn Storage,
    ) -> Events {
        let classes = self.events.classes;
        let mut events = Events::default();
        // Clients' caches need only the changed keys, which are known here. So their invalidations
        // are complete even if the update ran before tracking was enabled.
        let are_keys_named = announcement.is_some_and(|it| it.classes.has(Classes::CHANGED))
            || mutant!("caches miss the changes of an older setting");
        let mut keys = Vec::new();
        for name in names {
            let is_key = record_names::key_in(name).is_some();
            if is_key && !are_keys_named || is_clearing(name) {
                events.push(Event::changed(name, b""), classes);
            }
            if is_key {
                keys.push(name);
            }
        }
        if keys.is_empty() {
            return events;
        }
        // An update that ran with an older setting has recorded no events of the classes that were
        // enabled since. Report a gap for those classes only.
        let announced = announcement.map_or(Classes::default(), |it| it.classes);
        let lacking = classes.with(Classes::CHANGED, false).without(announced);
        if !lacking.is_empty() && !mutant!("changes without an announcement leave no gap") {
            events.gaps.add_for_names(keys.iter().copied(), lacking);
        }
        let Some(announcement) = announcement else { return events };
        let of_expiry = [Classes::EXPIRED, Classes::HASH, Classes::GENERIC, Classes::CHANGED];
        if of_expiry.iter().any(|it| classes.has(*it)) {
            for key in keys {
                self.push_expiry(slot, key, announcement.now_ms, storage, &mut events);
            }
        }
        if announcement.events.has_gap() {
            events.lose();
        }
        // The update may have recorded classes that are now disabled, so filter its events.
        let wanted = classes.with(Classes::CHANGED, true);
        announcement.events.iter().for_each(|event| events.push(event, wanted));
        events
    }

    /// Adds the events of a key's expiry, if its newest value has expired by `now_ms`.
    fn push_expiry(
        &self,
        slot: SlotId,
        key: &[u8],
        now_ms: u64,
        storage: &dyn Storage,
        events: &mut Events,
    ) {
        match self.expiry_of(slot, key, now_ms, storage) {
            None => return,
            Some(Expired::Key) => events.push(Event::expired(key), self.events.classes),
            Some(Expired::LastField) => {
                for event in Event::of_last_field(key) {
                    events.push(event, self.events.classes);
                }
            }
        }
        events.push(Event::changed(key, b""), self.events.classes);
    }

    /// Returns which deadline has made a key's newest value expire by `now_ms`, if any has. That
    /// value may be in the open batch or pending, as the value of a busy counter always is.
    fn expiry_of(
        &self,
        slot: SlotId,
        key: &[u8],
        now_ms: u64,
        storage: &dyn Storage,
    ) -> Option<Expired> {
        let has_passed = |at_ms: Option<u64>| at_ms.is_some_and(|at_ms| at_ms <= now_ms);
        if let Some(change) = self.open_batch(slot).and_then(|batch| batch.change_of(key)) {
            let current = change.current().filter(|current| has_passed(current.expires_at_ms))?;
            return Some(Expired::of(current.value));
        }
        if let Some(info) = self.local_slot(slot)?.pending.newest(key).map(|item| &item.info) {
            if !has_passed(info.expires_at_ms) {
                return None;
            }
            return Some(Expired::of(&storage.read_pending_outline(slot, info.lsn, key)?.value?));
        }
        if !has_passed(storage.expires_at_ms(slot, key)) {
            return None;
        }
        Some(if storage.ends_with_last_field(slot, key) {
            Expired::LastField
        } else {
            Expired::Key
        })
    }

    /// Returns whether a key's newest record is a committed value that has expired by `now_ms`.
    pub(crate) fn has_expired(
        &self,
        slot: SlotId,
        key: &[u8],
        now_ms: u64,
        storage: &dyn Storage,
    ) -> bool {
        self.local_slot(slot).is_some_and(|local| !local.pending.is_dirty(key))
            && self.open_batch(slot).is_none_or(|batch| batch.change_of(key).is_none())
            && storage.expires_at_ms(slot, key).is_some_and(|at_ms| at_ms <= now_ms)
    }
}

impl Server {
    /// Switches to a newer setting, which says which classes of events are announced.
    pub fn set_notifications(&mut self, setting: Setting) {
        let log = &mut self.events;
        let lacked = setting.classes().without(log.classes);
        let begins_tracking =
            setting.classes().has(Classes::CHANGED) && !log.classes.has(Classes::CHANGED);
        log.classes = setting.classes();
        // This server became a primary after the setting changed, so the change was acknowledged
        // without this server's confirmation. Its writes since then may lack events.
        if log.begun_version > setting.map_version {
            log.committed.gaps.add_everywhere(lacked);
        }
        if log.classes.is_empty() {
            let EventLog { map_version, begun_version, .. } = *log;
            *log = EventLog { map_version, begun_version, ..EventLog::default() };
        }
        if begins_tracking {
            let map = self.shared_map();
            map.slots().for_each(|(slot, _)| self.announce_pending_records(slot));
        }
        self.note_primaries();
    }

    /// Returns the contents of the next frame. The host must report when the frame is
    /// [sent](Self::note_events_sent).
    pub fn take_events(&mut self) -> Collected {
        let source = (self.me(), self.incarnation());
        let log = &mut self.events;
        let map_version = log.map_version;
        let primaries = log.primaries.iter().map(|(source, version)| (*source, *version)).collect();
        log.primaries.retain(|_, version| *version == map_version);
        log.sending_slots = std::mem::take(&mut log.committed_slots);
        Collected { source, map_version, primaries, events: std::mem::take(&mut log.committed) }
    }

    /// Notes that the last frame is sent: each server has received it, or is no longer waited for.
    /// Hand-overs that waited for the frame continue.
    pub fn note_events_sent(&mut self) {
        self.events.sending_slots = SlotSet::default();
        self.touched.extend(std::mem::take(&mut self.events.waiting_slots).iter());
    }

    /// Replaces the events that are not sent yet with a gap, because some of them may be untrue or
    /// missing.
    pub fn lose_events(&mut self) {
        if !self.events.classes.is_empty() {
            self.events.committed.lose();
        }
    }
}
