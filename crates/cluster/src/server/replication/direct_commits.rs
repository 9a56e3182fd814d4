//! Commits records in a slot that no other server holds, without the cost of keeping them pending:
//! a record is committed when it is written. `requests/unreplicated.rs` decides which writes may
//! take this path.

use std::hint::black_box;

use super::local_slot::{LocalSlot, Phase};
use crate::event::WriteOutcome;
use crate::rules::commits;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::types::{Lsn, SlotId};
use crate::write::Write;

impl Server {
    /// Prefetches into the CPU cache the state of the slots that are about to be written. The cache
    /// misses overlap here, whereas the writes would hit them one by one.
    pub fn prefetch(&self, slots: impl Iterator<Item = SlotId> + Clone) {
        let local_slots = slots.filter_map(|slot| self.local_slot(slot));
        for local in local_slots.clone() {
            black_box((local.primary().is_some(), local.pending.count(), local.epoch));
        }
        // These reads depend on the reads of the first loop, and would stall that loop if they were
        // part of it.
        for local in local_slots {
            let next = local.primary().map(|primary| primary.next_counter);
            black_box((local.is_alone(), local.commit, local.slot, next));
        }
    }
}

impl LocalSlot {
    /// Returns whether this server serves the slot, no other server holds any part of it, and the
    /// slot has no pending records.
    pub(crate) fn is_alone(&self) -> bool {
        self.pending.is_empty()
            && self.primary().is_some_and(|primary| {
                matches!(primary.phase, Phase::Serving)
                    && commits::needs_nobody_else(!primary.secondaries.is_empty())
            })
    }

    /// Writes a record, which also commits it, since no other server holds the slot. Returns `None`
    /// if this server is not the primary, or the storage refuses the record.
    pub(crate) fn commit_write(
        &mut self,
        write: &Write<'_>,
        outcome: WriteOutcome,
        storage: &mut dyn Storage,
    ) -> Option<Lsn> {
        let lsn = self.next_lsn()?;
        let request = write.request.map(|request| outcome.request(request));
        storage.commit(self.slot, lsn, write, request).ok()?;
        self.note_direct_commit(lsn);
        self.primary_mut()?.next_counter += 1;
        Some(lsn)
    }

    /// Allocates the primary's next lsn.
    pub(crate) fn take_lsn(&mut self) -> Option<Lsn> {
        let lsn = self.next_lsn()?;
        self.primary_mut()?.next_counter += 1;
        Some(lsn)
    }

    /// Records that a client's write is committed without having been pending.
    pub(crate) fn note_direct_commit(&mut self, lsn: Lsn) {
        self.commit = lsn;
        self.copied_upto = lsn;
        self.count_operation();
    }
}
