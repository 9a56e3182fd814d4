//! Wraps a server's storage during one step of its state machine, and detects changes that a reader
//! with a permit must not see.
//!
//! Such readers take no lock, so they may read between any two operations of a step. The simulation
//! has no event there, so each operation is checked instead. While a permit is valid, a replica
//! must not publish a record whose key the permit covers (R14), and the slot must not be dropped.
//! At a primary a value may change during a read, because no client has been told of the new value
//! yet. But a page must not change together with another record (R53).

use std::sync::Arc;

use cluster::history::{Kept, RestorePointId};
use cluster::{
    Entry, Lsn, Page, PendingInfo, Permits, Position, Record, RecordName, Refused, RequestEntry,
    Role, Server, SlotId, Storage, Time, Write,
};

use crate::hosts::disk::Disk;

/// A server's storage, with the permits of its state machine.
pub struct Watch<'a> {
    disk: &'a mut dyn Disk,
    permits: Arc<Permits>,
    now: Time,
    /// The slots that this server permits reads of as a replica, at the start of the step.
    backed: Vec<SlotId>,
    /// The last key or page that was published: its slot, its lsn, and whether it is a page.
    published: Option<(SlotId, Lsn, bool)>,
    /// The first change that violated a permit.
    pub wrong: Option<(SlotId, &'static str)>,
}

impl<'a> Watch<'a> {
    /// Wraps the storage of `machine`, whose ring has these slots.
    pub fn new(
        disk: &'a mut dyn Disk,
        machine: &Server,
        now: Time,
        slots: impl Iterator<Item = SlotId>,
    ) -> Self {
        let permits = machine.permits();
        let is_backed = |slot: &SlotId| {
            permits.snapshot(*slot, now).is_some()
                && machine.slot_status(now, *slot).role == Role::Backup
        };
        let backed = slots.filter(is_backed).collect();
        Self { disk, permits, now, backed, published: None, wrong: None }
    }

    fn note(&mut self, slot: SlotId, what: &'static str) {
        if self.permits.snapshot(slot, self.now).is_some() {
            self.wrong.get_or_insert((slot, what));
        }
    }
}

#[warn(
    clippy::missing_trait_methods,
    reason = "a default would replace the method that is wrapped"
)]
impl Storage for Watch<'_> {
    fn slots(&self) -> Vec<SlotId> {
        self.disk.slots()
    }

    fn create(&mut self, slots: &[SlotId]) {
        self.disk.create(slots);
    }

    fn drop_slots(&mut self, slots: &[SlotId]) {
        slots.iter().for_each(|slot| self.note(*slot, "drops the slot"));
        self.disk.drop_slots(slots);
    }

    fn is_empty(&self, slot: SlotId) -> bool {
        self.disk.is_empty(slot)
    }

    fn slot_len(&self, slot: SlotId) -> u64 {
        self.disk.slot_len(slot)
    }

    fn commit_point(&self, slot: SlotId) -> Lsn {
        self.disk.commit_point(slot)
    }

    fn set_commit_point(&mut self, slot: SlotId, commit: Lsn) {
        self.disk.set_commit_point(slot, commit);
    }

    fn keep_commit_point(&mut self, slot: SlotId) {
        self.disk.keep_commit_point(slot);
    }

    fn tombstone_floor(&self, slot: SlotId) -> Lsn {
        self.disk.tombstone_floor(slot)
    }

    fn highest_published(&self, slot: SlotId) -> Lsn {
        self.disk.highest_published(slot)
    }

    fn horizon(&self, slot: SlotId) -> Lsn {
        self.disk.horizon(slot)
    }

    fn raise_tombstone_floors(&mut self, floors: &[(SlotId, Lsn)]) {
        self.disk.raise_tombstone_floors(floors);
    }

    fn keep_tombstone_floor(&mut self, slot: SlotId, floor: Lsn) {
        self.disk.keep_tombstone_floor(slot, floor);
    }

    fn raise_request_floors(&mut self, floors: &[(SlotId, Lsn)]) {
        self.disk.raise_request_floors(floors);
    }

    fn append(&mut self, slot: SlotId, record: &Record) -> Result<Position, Refused> {
        self.disk.append(slot, record)
    }

    fn append_group(&mut self, slot: SlotId, records: &[Record]) -> Result<Position, Refused> {
        self.disk.append_group(slot, records)
    }

    fn commit(
        &mut self,
        slot: SlotId,
        lsn: Lsn,
        write: &Write<'_>,
        request: Option<cluster::Request>,
    ) -> Result<(), Refused> {
        self.disk.commit(slot, lsn, write, request)
    }

    fn commit_group(&mut self, writes: &[(SlotId, Lsn, Write<'_>)]) -> Result<(), Refused> {
        for (slot, ..) in writes {
            self.note(*slot, "commits records");
        }
        self.disk.commit_group(writes)
    }

    fn appended(&self) -> Position {
        self.disk.appended()
    }

    fn drain_len(&self) -> Option<u64> {
        self.disk.drain_len()
    }

    fn takes_copies(&self) -> bool {
        self.disk.takes_copies()
    }

    fn is_full(&self) -> bool {
        self.disk.is_full()
    }

    fn publish(&mut self, slot: SlotId, lsn: Lsn, key: &[u8]) {
        if self.backed.contains(&slot) && self.permits.covers(slot, key) {
            self.note(slot, "publishes a record of a key that was not kept from readers");
        }
        let is_page = record_names::is_page(key);
        if is_page || !key.is_empty() && record_names::key_in(key).is_some() {
            let before = self.published.replace((slot, lsn, is_page));
            if before.is_some_and(|it| (it.0, it.1) == (slot, lsn) && (it.2 || is_page)) {
                self.note(slot, "publishes half a change of pages");
            }
        }
        self.disk.publish(slot, lsn, key);
    }

    fn pending(&self, slot: SlotId) -> Vec<PendingInfo> {
        self.disk.pending(slot)
    }

    fn read_pending(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        self.disk.read_pending(slot, lsn, key)
    }

    fn read_pending_outline(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        self.disk.read_pending_outline(slot, lsn, key)
    }

    fn newest(&self, slot: SlotId, key: &[u8]) -> Option<Entry> {
        self.disk.newest(slot, key)
    }

    fn record_len(&self, slot: SlotId, key: &[u8]) -> usize {
        self.disk.record_len(slot, key)
    }

    fn now_ms(&self) -> u64 {
        self.disk.now_ms()
    }

    fn expires_at_ms(&self, slot: SlotId, key: &[u8]) -> Option<u64> {
        self.disk.expires_at_ms(slot, key)
    }

    fn field_expiry(&self, slot: SlotId, key: &[u8]) -> Option<record_names::FieldExpiry> {
        self.disk.field_expiry(slot, key)
    }

    fn ends_with_last_field(&self, slot: SlotId, key: &[u8]) -> bool {
        self.disk.ends_with_last_field(slot, key)
    }

    fn read(&self, slot: SlotId, key: &[u8]) -> Option<Record> {
        self.disk.read(slot, key)
    }

    fn look_at(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<cluster::Current<'_>>),
    ) -> bool {
        self.disk.look_at(slot, key, look)
    }

    fn look_at_outline(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<cluster::Current<'_>>),
    ) -> bool {
        self.disk.look_at_outline(slot, key, look)
    }

    fn page(&self, slot: SlotId, above: Lsn, len_max: usize) -> Page {
        self.disk.page(slot, above, len_max)
    }

    fn damaged_slots(&self) -> Vec<SlotId> {
        self.disk.damaged_slots()
    }

    fn damaged_count(&self, slot: SlotId) -> usize {
        self.disk.damaged_count(slot)
    }

    fn next_damaged(&self, slot: SlotId, after: Option<&RecordName>) -> Option<RecordName> {
        self.disk.next_damaged(slot, after)
    }

    fn repair(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.disk.repair(slot, record)
    }

    fn note_lost(&mut self, slot: SlotId, record: &Record) -> Result<(), Refused> {
        self.note(slot, "finds that a record is missing");
        self.disk.note_lost(slot, record)
    }

    fn has_damaged_end(&self) -> bool {
        self.disk.has_damaged_end()
    }

    fn has_unnamed_damage(&self) -> bool {
        self.disk.has_unnamed_damage()
    }

    fn begin_moment(&mut self, id: RestorePointId, slots: &[Kept], len_max: usize) {
        self.disk.begin_moment(id, slots, len_max);
    }

    fn end_moment(&mut self) {
        self.disk.end_moment();
    }

    fn stop_following(&mut self) {
        self.disk.stop_following();
    }

    fn tombstones_len(&self) -> u64 {
        self.disk.tombstones_len()
    }

    fn note_compared(&mut self) {
        self.disk.note_compared();
    }

    fn prepare_list(&self, slot: SlotId, above: Lsn) -> bool {
        self.disk.prepare_list(slot, above)
    }

    fn list(&self, slot: SlotId, above: Lsn, count_max: usize) -> Vec<Record> {
        self.disk.list(slot, above, count_max)
    }

    fn request(&self, slot: SlotId, client: u64) -> Option<RequestEntry> {
        self.disk.request(slot, client)
    }

    fn requests(&self, slot: SlotId, above: Lsn) -> Vec<RequestEntry> {
        self.disk.requests(slot, above)
    }

    fn key_count(&self, slot: SlotId, database: u8) -> usize {
        self.disk.key_count(slot, database)
    }

    fn request_count(&self, slot: SlotId) -> usize {
        self.disk.request_count(slot)
    }
}

#[cfg(test)]
mod tests {
    use cluster::{Config, Epoch, Identity, Map, Planted};

    use super::*;
    use crate::hosts::disk::Crash;
    use crate::hosts::engine::EngineStorage;

    /// Commits batches through a watch on the engine, and cuts the power after each.
    fn commit_and_cut_power() {
        let slot = SlotId::FIRST;
        let mut disk = EngineStorage::new(1, fastrand::Rng::with_seed(1));
        let identity = Identity {
            server: crate::world::server_id(0),
            address: String::new(),
            life: 1,
            is_complete: true,
            is_standby: false,
            brings: Epoch(0),
            pinned: cluster::Pinned::NONE,
        };
        let machine = Server::new(Config::default(), identity, Map::new(1, 1), &disk);
        disk.create(&[slot]);
        for round in 0..100 {
            let writes = [(1, b"a"), (2, b"b"), (3, b"c")].map(|(number, key)| {
                let write = Write {
                    key,
                    value: Some(b"value"),
                    expires_at_ms: None,
                    condition: None,
                    request: None,
                };
                (slot, Lsn(3 * round + number), write)
            });
            Watch::new(&mut disk, &machine, Time(0), [slot].into_iter())
                .commit_group(&writes)
                .unwrap();
            disk.crash(Crash::Power);
        }
    }

    #[test]
    fn a_power_cut_leaves_a_committed_batch_whole_or_not_at_all_r25() {
        commit_and_cut_power();
    }

    #[test]
    #[should_panic = "half a batch"]
    fn a_defect_in_the_production_commit_of_a_batch_is_found_through_the_watch() {
        let _planted = Planted::new("a batch committed record by record");
        commit_and_cut_power();
    }
}
