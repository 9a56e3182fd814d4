//! Commits in a slot that no other server holds: a record is committed when it is written.
//! `requests/unreplicated.rs` decides which writes may take this path.

use std::hint::black_box;

use super::replica::{Phase, Replica};
use crate::event::WriteOutcome;
use crate::rules::commits;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::types::{Lsn, SlotId};
use crate::write::Write;

impl Server {
    /// Makes the processor fetch the state of slots that are written next. It waits for all of them
    /// at once here, and would wait for one after the other later.
    pub fn prefetch(&self, slots: impl Iterator<Item = SlotId> + Clone) {
        let replicas = slots.filter_map(|slot| self.replica(slot));
        for replica in replicas.clone() {
            black_box((replica.primary().is_some(), replica.pending.count(), replica.epoch));
        }
        // These reads depend on the first ones, and would hold them up.
        for replica in replicas {
            let next = replica.primary().map(|primary| primary.next);
            black_box((replica.is_alone(), replica.commit, replica.slot, next));
        }
    }
}

impl Replica {
    /// Returns whether this server serves the slot, no other server holds any part of it, and
    /// nothing of it is pending.
    pub(crate) fn is_alone(&self) -> bool {
        self.pending.is_empty()
            && self.primary().is_some_and(|primary| {
                matches!(primary.phase, Phase::Serving)
                    && commits::needs_nobody_else(!primary.followers.is_empty())
            })
    }

    /// Writes a record, which also commits it, since no other server holds the slot.
    pub(crate) fn commit_write(
        &mut self,
        write: &Write<'_>,
        outcome: WriteOutcome,
        storage: &mut dyn Storage,
    ) -> Option<Lsn> {
        let lsn = self.epoch.lsn(self.primary()?.next);
        let request = write.request.map(|request| outcome.request(request));
        storage.commit(self.slot, lsn, write, request).ok()?;
        self.note_direct_commit(lsn);
        self.primary_mut()?.next += 1;
        Some(lsn)
    }

    /// Gives out the primary's next lsn.
    pub(crate) fn take_lsn(&mut self) -> Option<Lsn> {
        let lsn = self.epoch.lsn(self.primary()?.next);
        self.primary_mut()?.next += 1;
        Some(lsn)
    }

    /// Records that a client's write is committed without having been pending.
    pub(crate) fn note_direct_commit(&mut self, lsn: Lsn) {
        self.commit = lsn;
        self.held = lsn;
        self.count_operation();
    }
}
