//! The interface through which the state machines use the storage engine.
//!
//! ```text
//! append ──▶ pending (R2) ──publish──▶ published: what reads see, the highest lsn of a key (R1)
//!    │                                     ▲ after a restart: everything up to the stored commit point
//!    └─▶ durable, once the returned position is reported durable
//! ```
//!
//! Calls return at once. The host reports finished syncs and disk failures as events. After a
//! failed write the storage reports nothing as durable any more (R3). Reading pending records and
//! pages may use the disk. So the state machines read them directly only when an epoch changes, and
//! request long reads with an action. A call whose result is durable on return costs a sync.
//!
//! Dropping slots and raising floors needs no sync. Both apply at once and become durable *later*.
//! They become durable in order, and before any later creation of a slot or any later
//! `keep_commit_point`. A crash before that undoes them completely.
//!
//! A record that exists but cannot be read is **never** silently left out (R4). [`Storage::read`] and [`Storage::read_pending`]
//! return `None` for a record that is known in memory, and a page is marked as incomplete. The storage lists such a record as
//! *damaged*, and the state machine fetches it from another server (R80).

use record_names::FieldExpiry;

use crate::history::{Kept, RestorePointId};
use crate::message::{RecordName, RequestEntry};
use crate::storage_types::{Entry, Page, PendingInfo, Position, Refused};
use crate::types::{Bytes, Lsn, Record, Request, SlotId};
use crate::update::Current;
use crate::write::Write;

/// The storage engine, as the state machines see it. *Durable later* and *durable on return* say when a crash can no longer undo a
/// call.
pub trait Storage {
    /// Returns the slots in the storage.
    fn slots(&self) -> Vec<SlotId>;
    /// Creates the slots that do not exist yet, with commit point zero. Durable on return.
    fn create(&mut self, slots: &[SlotId]);
    /// Drops slots with everything in them (R6). Durable later.
    fn drop_slots(&mut self, slots: &[SlotId]);
    /// Returns whether a slot is completely empty: no record, tombstone or request, pending or published.
    fn is_empty(&self, slot: SlotId) -> bool;

    /// Returns the approximate bytes of the slot's live records, or zero if the slot does not
    /// exist. Reads only memory.
    fn slot_len(&self, slot: SlotId) -> u64;

    /// Returns the stored commit point.
    fn commit_point(&self, slot: SlotId) -> Lsn;
    /// Sets the commit point. It is stored at some later time, but never before the records up to it are durable.
    fn set_commit_point(&mut self, slot: SlotId, commit: Lsn);
    /// Makes the commit point durable together with everything appended so far.
    /// [`appended`](Self::appended) rises, so that the caller can wait for that position.
    fn keep_commit_point(&mut self, slot: SlotId);
    /// Returns the lsn below which tombstones may be gone (R5). All tombstones above the last
    /// durable commit point still exist.
    fn tombstone_floor(&self, slot: SlotId) -> Lsn;
    /// Returns the highest lsn among the published records of the slot's keys, or zero. The lsn may
    /// belong to a tombstone that has been removed. Reads only memory.
    fn highest_published(&self, slot: SlotId) -> Lsn {
        let mut highest = Lsn(0);
        while let Some(record) = self.list(slot, highest, usize::MAX).pop() {
            highest = record.lsn;
        }
        highest
    }
    /// Returns the lsn below which a key's record may have vanished without a trace.
    fn horizon(&self, slot: SlotId) -> Lsn {
        self.tombstone_floor(slot)
    }
    /// Raises the tombstone floors of existing slots. No record below the floor may be pending or still arrive. Durable later.
    fn raise_tombstone_floors(&mut self, floors: &[(SlotId, Lsn)]);
    /// Raises the tombstone floor of one slot. Durable on return. This is for a copy that was not
    /// sent all tombstones below the floor, and must never forget that.
    fn keep_tombstone_floor(&mut self, slot: SlotId, floor: Lsn);
    /// Forgets the requests below these lsns, because their clients have been silent since (R24). A floor that is not higher than
    /// the current one has no effect. Durable later.
    fn raise_request_floors(&mut self, floors: &[(SlotId, Lsn)]);

    /// Appends a record to the slot's log. It is pending until it is published. The caller must make sure that no record of the key
    /// with this lsn exists.
    ///
    /// # Errors
    /// `Full` or `Failed`. Nothing was done.
    fn append(&mut self, slot: SlotId, record: &Record) -> Result<Position, Refused>;
    /// Appends records that have one lsn as an atomic batch: a crash leaves all of them or none.
    ///
    /// # Errors
    /// As [`append`](Self::append). Nothing was done.
    fn append_group(&mut self, slot: SlotId, records: &[Record]) -> Result<Position, Refused>;
    /// Appends and publishes a write that is committed as soon as it is written. Its lsn becomes
    /// the slot's commit point. Replies that depend on the write must be sent only after the host
    /// has written it.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    fn commit(
        &mut self,
        slot: SlotId,
        lsn: Lsn,
        write: &Write<'_>,
        request: Option<Request>,
    ) -> Result<(), Refused> {
        let (key, value) = (Bytes::from(write.key), write.value.map(Bytes::from));
        let expires_at_ms = write.expires_at_ms;
        self.append(slot, &Record { lsn, key, value, expires_at_ms, request })?;
        self.publish(slot, lsn, write.key);
        self.set_commit_point(slot, lsn);
        Ok(())
    }
    /// Like `commit`, for several writes as an atomic batch: a crash leaves all of them or none.
    /// They are visible when this returns.
    ///
    /// # Errors
    /// As [`append`](Self::append). The default implementation refuses, because only the storage
    /// can make the writes atomic.
    fn commit_group(&mut self, _writes: &[(SlotId, Lsn, Write<'_>)]) -> Result<(), Refused> {
        Err(Refused::Full)
    }
    /// Returns the position after everything that has been appended.
    fn appended(&self) -> Position;
    /// Returns whether puts are refused because only the reserve of the disk or of the memory is left.
    fn is_full(&self) -> bool;
    /// Returns how many bytes of a full disk's reserve are left for drains (R65). Returns `None` if
    /// the disk accepts no drains, even after a merge.
    fn drain_len(&self) -> Option<u64> {
        None
    }
    /// Returns whether the disk has space for more values of a slot that is being copied.
    fn takes_copies(&self) -> bool {
        true
    }
    /// Publishes a pending record. Among the records of a key, and among the requests of a client,
    /// the highest lsn wins (R1).
    fn publish(&mut self, slot: SlotId, lsn: Lsn, key: &[u8]);
    /// Returns the pending records in lsn order, without their values.
    fn pending(&self, slot: SlotId) -> Vec<PendingInfo>;
    /// Returns a pending record; `None` if it does not exist or cannot be read.
    fn read_pending(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record>;

    /// Returns the facts about a key's newest published record that are kept in memory.
    fn newest(&self, slot: SlotId, key: &[u8]) -> Option<Entry>;
    /// Returns the approximate bytes of a key's newest published record, or zero if there is none.
    fn record_len(&self, slot: SlotId, key: &[u8]) -> usize {
        self.read(slot, key).map_or(0, |record| record.byte_len())
    }
    /// Returns the expiry time of a key's newest published value, if it has one. The time may be in
    /// the past.
    fn expires_at_ms(&self, slot: SlotId, key: &[u8]) -> Option<u64> {
        self.read(slot, key)?.current()?.expires_at_ms
    }
    /// Returns the time by which values expire, in milliseconds since 1970-01-01 UTC.
    fn now_ms(&self) -> u64 {
        0
    }
    /// Returns the deadlines of a key's newest published value, if it is a hash with expiring fields.
    fn field_expiry(&self, slot: SlotId, key: &[u8]) -> Option<FieldExpiry> {
        FieldExpiry::in_head(&self.read(slot, key)?.value?)
    }
    /// Returns whether a key's newest published value is a hash that expires with its last field.
    fn ends_with_last_field(&self, _slot: SlotId, _key: &[u8]) -> bool {
        false
    }
    /// Returns the newest published record of a key, even if it is a tombstone; `None` if there is none or it cannot be read.
    fn read(&self, slot: SlotId, key: &[u8]) -> Option<Record>;
    /// Calls `look` with a key's newest published value, unless that value has expired. Returns
    /// `false` if the key has a value that cannot be read.
    fn look_at(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> bool {
        if !self.newest(slot, key).is_some_and(|newest| newest.is_live) {
            look(None);
            return true;
        }
        let Some(record) = self.read(slot, key) else { return false };
        look(record.current());
        true
    }
    /// Like `look_at`, but may pass only the [outline](record_names::outlined_len) of a long
    /// string.
    fn look_at_outline(
        &mut self,
        slot: SlotId,
        key: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> bool {
        self.look_at(slot, key, look)
    }
    /// Returns a [pending record](Self::read_pending), whose value may be only the outline of a
    /// long string.
    fn read_pending_outline(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<Record> {
        self.read_pending(slot, lsn, key)
    }
    /// Returns published records above an lsn, in lsn order, about `len_max` bytes of them.
    fn page(&self, slot: SlotId, above: Lsn, len_max: usize) -> Page;

    /// Returns the slots with records that are known to be unreadable.
    fn damaged_slots(&self) -> Vec<SlotId> {
        Vec::new()
    }
    /// Returns how many unreadable records a slot has. A record whose key was written again may
    /// still count until [`next_damaged`](Self::next_damaged) has passed it.
    fn damaged_count(&self, _slot: SlotId) -> usize {
        0
    }
    /// Returns the first unreadable record after the name `after`, pending or published.
    fn next_damaged(&self, _slot: SlotId, _after: Option<&RecordName>) -> Option<RecordName> {
        None
    }
    /// Replaces the record that has the same key and lsn, pending or published. If there is no such
    /// record, the given record is taken as committed, and is published. Durable later, but before
    /// any damaged file is removed.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    fn repair(&mut self, _slot: SlotId, _record: &Record) -> Result<(), Refused> {
        Err(Refused::Full)
    }
    /// Publishes a committed record whose value is missing, and marks it as damaged. Durable like a
    /// repair.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    fn note_lost(&mut self, _slot: SlotId, _record: &Record) -> Result<(), Refused> {
        Err(Refused::Full)
    }
    /// Returns whether damage may have destroyed records whose keys are unknown (R81).
    fn has_unnamed_damage(&self) -> bool {
        false
    }
    /// Returns whether the missing records may be the newest ones, because the log has lost its end
    /// (R99).
    fn has_damaged_end(&self) -> bool {
        false
    }
    /// Notes that all slots have been compared with other copies, so no unknown record is missing
    /// any more. Durable later, and after all earlier repairs and floors.
    fn note_compared(&mut self) {}
    /// Does a bounded part of the preparation that [`list`](Self::list) needs in a large slot.
    /// Returns whether `list` will now be quick.
    fn prepare_list(&self, _slot: SlotId, _above: Lsn) -> bool {
        true
    }
    /// Returns about `count_max` published records above an lsn, in lsn order and without their
    /// request ids. Values are left empty, so this only reads memory. Records of one lsn stay together.
    fn list(&self, _slot: SlotId, _above: Lsn, _count_max: usize) -> Vec<Record> {
        Vec::new()
    }

    /// Begins a recorder's restore point: keeps its published records when later records replace
    /// them, in up to `len_max` bytes of memory (R130). This ends the previous restore point, and
    /// takes no slot's lock.
    fn begin_moment(&mut self, _id: RestorePointId, _slots: &[Kept], _len_max: usize) {}
    /// Frees the records that were kept for the current restore point.
    fn end_moment(&mut self) {}
    /// Frees the lists of changes, because the recorder is gone.
    fn stop_following(&mut self) {}
    /// Returns the approximate bytes of memory that tombstones take.
    fn tombstones_len(&self) -> u64 {
        0
    }

    /// Returns the last request of a client among published records, by lsn.
    fn request(&self, slot: SlotId, client: u64) -> Option<RequestEntry>;
    /// Returns the last request of every client whose lsn is above `above`, by lsn.
    fn requests(&self, slot: SlotId, above: Lsn) -> Vec<RequestEntry>;
    /// Counts the published keys of a database that have not expired, in both placements.
    fn key_count(&self, slot: SlotId, database: u8) -> usize {
        let is_counted = |record: &&Record| {
            !record.key.is_empty()
                && record_names::key_in(&record.key).is_some_and(|(of, _)| of == database)
                && self.newest(slot, &record.key).is_some_and(|entry| entry.is_live)
        };
        self.page(slot, Lsn(0), usize::MAX).records.iter().filter(is_counted).count()
    }
    /// Returns the number of clients whose last request the slot remembers.
    fn request_count(&self, slot: SlotId) -> usize {
        self.requests(slot, Lsn(0)).len()
    }
}
