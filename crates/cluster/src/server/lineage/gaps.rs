//! Detects that all members of a slot were restored from old disk images (R133). No copy can show
//! that, but a recorder (the process that makes continuous backups) can: its *position* is the lsn
//! up to which it has saved the slot.
//!
//! A term begins above all earlier lsns, so a *gap* lies between the end of a restarted primary's
//! log and the start of its term. No member has a record in the gap. A recorder whose position is
//! in the gap has read committed records that the slot has lost.
//!
//! If a slot continues without one of its copies, the ECS itself records a possible loss. So a
//! primary remembers a gap only if all members are back. The gap is kept in memory, until the next
//! start.

use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::types::{Lsn, SlotId};

/// The lsns that a restarted primary has skipped. Both ends are exclusive.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gap {
    log_end: Lsn,
    term_start: Lsn,
}

impl Server {
    /// Remembers the gap of a restarted primary that has reconciled and is beginning its term.
    pub(super) fn note_gap(&mut self, slot: SlotId, storage: &dyn Storage) {
        let listed = self.map.slot(slot);
        let Some(local) = self.local_slot(slot) else { return };
        if !listed.marks.copies.is_empty() || !listed.former.is_empty() {
            return;
        }
        // Count what the other members have committed too, because an unverified copy's comparison
        // will fetch those records (R81).
        let log_end = local.log_end(storage).max(local.named_committed);
        let gap = Gap { log_end, term_start: listed.term.lsn(0) };
        self.lineage.gaps.insert(slot, gap);
    }

    /// Returns whether a recorder's `position` lies in the slot's gap, which means that the slot
    /// has lost committed records.
    pub(crate) fn has_skipped(&self, slot: SlotId, position: Lsn) -> bool {
        let gap = self.lineage.gaps.get(&slot);
        gap.is_some_and(|gap| gap.log_end < position && position < gap.term_start)
    }
}
