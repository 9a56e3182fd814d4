//! Finds out how far a slot's records are committed, and where a restarted primary's log ends.
//!
//! Members name their newest committed record to each other, which is how an old image learns that
//! it is outdated (R100). The end of a primary's log is what lost copies are checked against (R101).

use super::standing::{CopyStanding, Extent};
use crate::map::marks::LogEnd;
use crate::message::Listing;
use crate::server::replication::Replica;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, ServerId, SlotId};

impl Server {
    /// Returns the lsn of the newest record that this server knows as committed, by its own copy or
    /// from another member. It is zero below format level 7.
    pub(crate) fn known_committed(&self, slot: SlotId, storage: &dyn Storage) -> Lsn {
        let Some(replica) = self.replica(slot).filter(|_| self.has_copy_marks()) else {
            return Lsn(0);
        };
        let known = replica.last_committed(storage).max(replica.named_committed);
        // A crash can take back the commit point and leave the floor, which was never above it.
        if mutant!("a floor above the commit point proves nothing") {
            return known;
        }
        self.with_pending_upto(slot, known, storage.tombstone_floor(slot))
    }

    /// Returns the same, given the commit point of this member's primary. A member's pending records
    /// up to that point are committed too (R18).
    pub(crate) fn known_committed_upto(
        &self,
        slot: SlotId,
        commit: Lsn,
        storage: &dyn Storage,
    ) -> Lsn {
        self.with_pending_upto(slot, self.known_committed(slot, storage), commit)
    }

    /// Returns the last pending record up to a commit point of the primary, or else `known`.
    fn with_pending_upto(&self, slot: SlotId, known: Lsn, commit: Lsn) -> Lsn {
        let Some(replica) = self.replica(slot) else { return known };
        if !self.has_copy_marks() || replica.standing.extent() != Extent::Whole {
            return known;
        }
        replica.pending.last_between(known, commit).unwrap_or(known)
    }

    /// Handles another member's word that a record with this lsn is committed.
    pub(crate) fn note_committed(
        &mut self,
        from: ServerId,
        slot: SlotId,
        lsn: Lsn,
        storage: &mut dyn Storage,
    ) {
        if !self.map.slot(slot).is_member(from) {
            return;
        }
        let is_unverified = self.is_unverified(slot);
        let Some(replica) = self.replica_mut(slot) else { return };
        if let CopyStanding::Started(_) | CopyStanding::Outside { .. } = replica.standing {
            return;
        }
        replica.named_committed = replica.named_committed.max(lsn);
        if replica.standing.is_confirmed() {
            return;
        }
        // An unverified copy does not resign, and its comparison brings what it lacks (R81). Taken as
        // pending records, the other's newest ones would pass for a whole log after a restart. They
        // are none: overwritten records, and old tombstones, are missing between them.
        if is_unverified
            && lsn > replica.whole_upto(storage)
            && !mutant!("an unverified copy takes committed records for a log")
        {
            replica.skip_to(lsn, storage);
        }
        self.lineage.due.insert(slot);
    }

    /// Returns where the log of this reconciled primary ends.
    pub(super) fn log_end_for_checks(&self, replica: &Replica, storage: &dyn Storage) -> Lsn {
        let slot = replica.slot();
        // The pending records of an unlisted copy count: its server may just have been promoted
        // without hearing of it, and then nobody is ahead.
        let log_end = if replica.standing.extent() == Extent::Unfinished {
            replica.last_committed(storage)
        } else {
            replica.log_end(storage)
        };
        if self.is_unverified(slot) && self.other_members(slot).next().is_some() {
            // The comparison will bring what the other members have.
            return log_end.max(self.known_committed(slot, storage));
        }
        log_end
    }

    /// Returns whether a primary may trust its unverified copy, which it has compared with the other
    /// members'. All of these may have lost their last records, whatever their commit points say. So
    /// absent copies are checked again, against the last record that is there.
    pub(crate) fn may_trust_unverified(
        &mut self,
        slot: SlotId,
        source: &Listing,
        cx: &mut Context<'_>,
    ) -> bool {
        // It may have to give way, now that it knows what its members have.
        self.lineage.due.insert(slot);
        let Some(replica) = self.replica(slot) else { return false };
        let mut lsn = replica.last_record(cx.storage);
        // After a cut the last record proves nothing about those before it: a floor outlasts them, and
        // a member takes new records before it is compared. So a copy that has it too is ahead,
        // and any other may be.
        let is_unproven = source.is_unverified
            && cx.storage.has_damaged_end()
            && lsn > Lsn(0)
            && !mutant!("the last record of cut copies proves their log");
        if is_unproven {
            lsn = Lsn(lsn.0 - 1);
        }
        let is_unproven = is_unproven && !mutant!("a copy behind cut copies counts as behind");
        let log_end = LogEnd { lsn, is_unproven };
        if !self.map.slot(slot).has_copies_to_check(log_end) || mutant!("absent copies not checked")
        {
            return true;
        }
        self.ask_for_checks(slot, log_end, cx.now);
        false
    }

    /// Returns whether this learner has copied records that a restarted primary's log had lost. Its
    /// report does not name copied records, so the primary would never overwrite them (R20).
    pub(crate) fn has_copied_lost_records(&self, slot: SlotId, storage: &dyn Storage) -> bool {
        let marks = &self.map.slot(slot).marks;
        let Some(replica) = self.replica(slot) else { return false };
        !marks.copies.is_empty()
            && !replica.has_learned_from(self.map.slot(slot).primary)
            && marks.is_beyond_checked_log(replica.last_copied(storage))
            && !mutant!("copied records of a lost history kept")
    }
}
