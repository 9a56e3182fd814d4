//! Pending records: in the log, and not visible to readers before they are published (R2).
//!
//! ```text
//! append ──▶ keep_pending ──▶ read_pending, as often as need be ──▶ publish_pending, publish_up_to ──▶ get
//!               ▲
//!   recovery: records above the slot's commit point
//! ```

use crate::append::batch::{Appended, Prepared};
use crate::append::durability::Position;
use crate::engine::MOVED_COUNT_MAX;
use crate::error::Result;
use crate::format::record_info::Content;
use crate::keydir::Pending;
use crate::lsn::Lsn;
use crate::slot_id::SlotId;
use crate::slot_records::{self, Record};
use crate::store::Store;
use crate::write::{Request, Write};

/// A pending record without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingInfo {
    /// The key. Empty for a request-only record.
    pub key: Vec<u8>,
    /// The record's position in the slot's order.
    pub lsn: Lsn,
    /// Whether the record is a tombstone.
    pub is_tombstone: bool,
    /// Whether the record contains only a request id.
    pub is_request_only: bool,
    /// When the value expires, in milliseconds since 1970-01-01 UTC. `None` if it never does.
    pub expires_at_ms: Option<u64>,
    /// The client request that wrote the record, if it is stored.
    pub request: Option<Request>,
    /// Length of the whole record on disk, in bytes.
    pub record_len: u32,
}

impl PendingInfo {
    fn new(key: &[u8], pending: &Pending) -> Self {
        Self {
            key: key.to_vec(),
            lsn: pending.entry.lsn,
            is_tombstone: pending.entry.is_tombstone,
            is_request_only: pending.content != Content::Key,
            expires_at_ms: pending.expires_at_ms,
            request: pending.request,
            record_len: pending.entry.record_len,
        }
    }
}

impl Store {
    /// Keeps appended records as pending. They can be read with [`read_pending`](Self::read_pending), and be published one by one or up to
    /// an lsn, in any order. After a restart, the records above the slot's commit point are pending again.
    ///
    /// If a record with the same lsn and key is already pending, that record stays.
    pub fn keep_pending(&self, appended: Appended) -> Position {
        self.keep_all_pending(&appended);
        appended.position
    }

    /// Keeps appended records as [pending](Self::keep_pending), and returns their buffers for reuse
    /// by [`prepare_behind`](Self::prepare_behind).
    pub fn keep_pending_and_reuse(&self, appended: Appended) -> Prepared {
        self.keep_all_pending(&appended);
        appended.into_empty()
    }

    fn keep_all_pending(&self, appended: &Appended) {
        for info in appended.records() {
            self.engine.keep_pending(&info, &appended.file);
        }
        appended.file.sub_unpublished(appended.count() as u64);
    }

    /// Appends `writes` and keeps them as pending.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn append_pending(&self, writes: &[Write<'_>]) -> Result<Position> {
        self.append(writes).map(|appended| self.keep_pending(appended))
    }

    /// Appends `writes` as [`append_pending`](Self::append_pending) does, but may use the reserve
    /// of a full disk. This is for writes that another server accepted while there was free space.
    ///
    /// # Errors
    /// As [`append`](Self::append); `Full` only when not even the reserve is left.
    pub fn append_pending_from_reserve(&self, writes: &[Write<'_>]) -> Result<Position> {
        let mut prepared = self.prepare(writes)?;
        prepared.use_reserve();
        self.append_prepared(prepared).map(|appended| self.keep_pending(appended))
    }

    /// Returns the slot's pending records in lsn order. The result is empty if the store does not
    /// have the slot.
    #[must_use]
    pub fn pending(&self, slot: SlotId) -> Vec<PendingInfo> {
        let slot = self.engine.keydir.lock(slot);
        slot.pending.iter().map(|(key, pending)| PendingInfo::new(key, pending)).collect()
    }

    /// Returns a pending record without its value, or `None` if no record with this lsn and key is
    /// pending.
    #[must_use]
    pub fn pending_info(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Option<PendingInfo> {
        let slot = self.engine.keydir.lock(slot);
        slot.pending.find(lsn, key).map(|pending| PendingInfo::new(key, pending))
    }

    /// Reads and verifies a pending record with its value. Returns `None` if no record with this
    /// lsn and key is pending.
    ///
    /// # Errors
    /// `NoSlot`; `Corrupt` when it is damaged; `Io`.
    pub fn read_pending(&self, slot: SlotId, lsn: Lsn, key: &[u8]) -> Result<Option<Record>> {
        let mut buf = Vec::new();
        for _ in 0..MOVED_COUNT_MAX {
            let (generation, locked) = self.engine.keydir.lock_living(slot)?;
            let Some(pending) = locked.pending.find(lsn, key).copied() else { return Ok(None) };
            drop(locked);
            if pending.content != Content::Key {
                let (key, value, expires_at_ms) = (Vec::new(), None, None);
                let request = pending.request;
                return Ok(Some(Record { key, lsn, value, expires_at_ms, request }));
            }
            // If the file is gone, retry: a merge has moved the record, possibly after it was
            // published.
            if let Some(read) = self.engine.read(&pending.entry, &mut buf) {
                let read = read.and_then(|(head, value)| {
                    slot_records::record_of(&self.engine, key, &pending.entry, &head, value)
                });
                let note =
                    |cause: &_| self.engine.note_unreadable(generation, key, &pending.entry, cause);
                return read.inspect_err(note).map(Some);
            }
        }
        unreachable!("a record cannot move so often within one read")
    }
}
