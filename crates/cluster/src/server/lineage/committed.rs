//! Finds out how far a slot's records are committed, and where a restarted primary's log ends.
//! These two lsns reveal a copy that has lost acknowledged writes.
//!
//! Members send each other the lsn of their newest committed record. That is how a server whose
//! disk was restored from an old image learns that it is outdated (R100). A restarted primary also
//! has the copies of removed members *checked*: their servers report whether they have records
//! beyond the end of the primary's log (R101).
//!
//! For these checks, the log of an *unfinished* copy (a learner's partial copy) ends at its commit
//! point. An *unverified* primary (one whose files were damaged) first compares its copy with the
//! other members' copies, and then asks for the checks again. If all members' files were truncated,
//! that primary does not count its last record as part of its log.

use super::standing::{CopyStanding, Extent};
use crate::map::marks::LogEnd;
use crate::message::Listing;
use crate::server::replication::LocalSlot;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, ServerId, SlotId};

impl Server {
    /// Returns the lsn of the newest record that this server knows to be committed, from its own
    /// copy or from another member. Returns zero on a standalone server.
    pub(crate) fn known_committed(&self, slot: SlotId, storage: &dyn Storage) -> Lsn {
        let Some(local) = self.local_slot(slot).filter(|_| self.has_copy_marks()) else {
            return Lsn(0);
        };
        let known = local.last_committed(storage).max(local.named_committed);
        // Pending records up to the tombstone floor are committed too. The floor never passes the
        // commit point, but a crash can roll back the commit point and leave the floor in place.
        if mutant!("a floor above the commit point proves nothing") {
            return known;
        }
        self.with_pending_upto(slot, known, storage.tombstone_floor(slot))
    }

    /// Like [`known_committed`](Self::known_committed), but also uses `commit`, the commit point of
    /// this member's primary. A member's pending records up to that point are committed too (R18).
    pub(crate) fn known_committed_upto(
        &self,
        slot: SlotId,
        commit: Lsn,
        storage: &dyn Storage,
    ) -> Lsn {
        self.with_pending_upto(slot, self.known_committed(slot, storage), commit)
    }

    /// Returns the lsn of the last pending record above `known` and up to `commit`, a commit point
    /// of the primary. Returns `known` if there is no such record, if the copy may have holes, or
    /// if the server is standalone.
    fn with_pending_upto(&self, slot: SlotId, known: Lsn, commit: Lsn) -> Lsn {
        let Some(local) = self.local_slot(slot) else { return known };
        if !self.has_copy_marks() || local.standing.extent() != Extent::Whole {
            return known;
        }
        local.pending.last_between(known, commit).unwrap_or(known)
    }

    /// Handles another member's message that a record with this lsn is committed.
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

        // The lsn is ignored unless this server is a member too.
        let is_unverified = self.is_unverified(slot);
        let Some(local) = self.local_slot_mut(slot) else { return };
        if let CopyStanding::Started(_) | CopyStanding::Outside { .. } = local.standing {
            return;
        }
        local.named_committed = local.named_committed.max(lsn);
        if local.standing.is_confirmed() {
            return;
        }
        // A copy that is behind normally resigns. An unverified copy does not, because its
        // comparison fetches the records that it lacks (R81). But it must not store the other
        // member's newest records as pending: after a restart they would look like a complete log,
        // although overwritten records and old tombstones are missing between them. So move the
        // copy's commit point past those records (R100).
        if is_unverified
            && lsn > local.whole_upto(storage)
            && !mutant!("an unverified copy takes committed records for a log")
        {
            local.skip_to(lsn, storage);
        }
        self.lineage.due.insert(slot);
    }

    /// Returns the end of this reconciled primary's log, against which the copies of removed
    /// members are checked.
    pub(super) fn log_end_for_checks(&self, local: &LocalSlot, storage: &dyn Storage) -> Lsn {
        let slot = local.slot();
        // An unfinished copy may have holes, so its pending records are left out. Those of an
        // `Unlisted` copy are included: its server may just have been promoted without hearing of
        // it, and then no other copy is ahead.
        let log_end = if local.standing.extent() == Extent::Unfinished {
            local.last_committed(storage)
        } else {
            local.log_end(storage)
        };
        if self.is_unverified(slot) && self.other_members(slot).next().is_some() {
            // Count the records that the other members have committed, because the comparison will
            // fetch them.
            return log_end.max(self.known_committed(slot, storage));
        }
        log_end
    }

    /// Returns whether a primary may trust its unverified copy, after comparing it with the other
    /// members' copies.
    ///
    /// All members may have lost their last records, whatever their commit points say. So the
    /// copies of removed members must be checked again, against the last record that the primary
    /// really has. If the map does not show that check yet, this function requests it and returns
    /// `false`.
    pub(crate) fn may_trust_unverified(
        &mut self,
        slot: SlotId,
        source: &Listing,
        cx: &mut Context<'_>,
    ) -> bool {
        // The primary now knows which records its members have, so decide again whether it must
        // give the slot to a better copy.
        self.lineage.due.insert(slot);
        let Some(local) = self.local_slot(slot) else { return false };
        let mut lsn = local.last_record(cx.storage);
        // If all members' logs may have been truncated, the last record does not prove that the
        // earlier records exist: a tombstone floor can outlast them, and a member accepts new
        // records before it is compared. So report a log that ends just before the last record. An
        // absent copy that has this record then counts as ahead, and any other absent copy as
        // possibly ahead.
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

    /// Returns whether this learner has copied records that a restarted primary's log has since
    /// lost. Such records would stay for good: a primary overwrites only the uncommitted records
    /// that a learner reports to it (R20), and the report omits copied records.
    pub(crate) fn has_copied_lost_records(&self, slot: SlotId, storage: &dyn Storage) -> bool {
        let marks = &self.map.slot(slot).marks;
        let Some(local) = self.local_slot(slot) else { return false };
        !marks.copies.is_empty()
            && !local.has_learned_from(self.map.slot(slot).primary)
            && marks.is_beyond_checked_log(local.last_copied(storage))
            && !mutant!("copied records of a lost history kept")
    }
}
