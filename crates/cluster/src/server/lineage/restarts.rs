//! A restarted member does not trust its own copy until another has confirmed it (R100, R101).
//!
//! ```text
//! unconfirmed ──another member has committed records beyond its log──▶ resigns, and learns
//!      ├──a serving primary sends it the commit point───────────────▶ confirmed
//!      └──as the primary: has absent copies checked ──▶ waits if alone ──▶ serves: confirmed
//! ```
//!
//! A member acknowledges records in order, and every committed record is on all members (R10). So a
//! member whose log ends before a committed record has lost acknowledged writes.

use super::notice::Notice;
use crate::event::Action;
use crate::map::listed::Standing;
use crate::map::marks::{CopyState, LogEnd, Mark};
use crate::message::{Change, Listing};
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Lsn, ServerId, SlotId, Time};

/// Whether a copy is known to have all acknowledged writes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum Confirmation {
    /// The server is no member, and its copy may be old.
    #[default]
    NoMember,
    /// The server is a member, and no other copy has vouched for its copy yet.
    Awaited {
        /// When the server took the role.
        since: Time,
    },
    /// The copy has been part of a serving slot in this incarnation.
    Given,
}

impl Confirmation {
    pub(crate) fn is_given(self) -> bool {
        matches!(self, Self::Given)
    }
}

impl Server {
    /// Notes that a slot has a new epoch, whose role this server has taken.
    pub(crate) fn note_lineage(&mut self, slot: SlotId, now: Time) {
        let listed = self.map.slot(slot);
        let is_member = listed.is_member(self.me());
        if !listed.marks.copies.is_empty() {
            self.lineage.due.insert(slot);
        }
        if listed.primary_id() != Some(self.me()) {
            self.lineage.reconciled.remove(slot);
        }
        // The ECS agrees with the folder, so the usual rules for new members apply.
        if !is_member && self.membership.can_request_changes() {
            self.lineage.end_doubt(slot);
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        match replica.confirmation {
            _ if !is_member => {
                replica.confirmation = Confirmation::NoMember;
                replica.named_committed = Lsn(0);
            }
            Confirmation::NoMember => replica.confirmation = Confirmation::Awaited { since: now },
            Confirmation::Awaited { .. } | Confirmation::Given => {}
        }
    }

    /// Notes that a copy belongs to the slot's present history: its primary has accepted it, or it
    /// is the primary's and may serve.
    pub(crate) fn confirm_copy(&mut self, slot: SlotId) {
        self.lineage.end_doubt(slot);
        self.lineage.with_holes.remove(slot);
        if let Some(replica) = self.replica_mut(slot) {
            replica.confirmation = Confirmation::Given;
            // The start of a term replaces this commit point, and damage may have taken its record.
            if replica.commit_point().counter() > 0 {
                replica.named_committed = replica.named_committed.max(replica.commit_point());
            }
        }
    }

    /// Notes that a reconciliation with another member begins. An unfinished copy takes no part: it
    /// has the newest records without the older ones, so both logs would seem whole up to there.
    pub(crate) fn note_reconciliation(&mut self, slot: SlotId, storage: &dyn Storage) {
        if !self.lineage.unfinished.contains(slot) {
            return;
        }
        if storage.is_empty(slot) {
            // An empty log has no holes. The first members of a new slot begin so.
            self.lineage.unfinished.remove(slot);
        } else if self.has_copy_marks() && !mutant!("an unfinished image is reconciled") {
            self.lineage.with_holes.insert(slot);
            self.lineage.due.insert(slot);
        }
    }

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
        let is_whole = self.has_copy_marks() && !self.lineage.maybe_unfinished.contains(slot);
        let Some(replica) = self.replica(slot).filter(|_| is_whole) else { return known };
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
        let is_from_member = self.map.slot(slot).is_member(from);
        let Some(replica) = self.replica_mut(slot).filter(|_| is_from_member) else { return };
        if let Confirmation::NoMember = replica.confirmation {
            return;
        }
        replica.named_committed = replica.named_committed.max(lsn);
        if replica.confirmation.is_given() {
            return;
        }
        self.lineage.due.insert(slot);
        // An unverified copy does not resign, and its comparison brings what it lacks (R81). Taken as
        // pending records, the other's newest ones would pass for a whole log after a restart. They
        // are none: overwritten records, and old tombstones, are missing between them.
        if self.is_unverified(slot)
            && lsn > self.whole_upto(slot, storage)
            && !mutant!("an unverified copy takes committed records for a log")
            && let Some(replica) = self.replica_mut(slot)
        {
            replica.skip_to(lsn, storage);
        }
    }

    /// Returns whether this member lacks a committed record, and must leave the slot to the others.
    /// An unverified copy need not: its comparison brings what it lacks (R81).
    #[inline]
    pub(crate) fn is_outdated(&self, slot: SlotId, storage: &dyn Storage) -> bool {
        let Some(replica) = self.replica(slot) else { return false };
        matches!(replica.confirmation, Confirmation::Awaited { .. })
            && (replica.named_committed > self.whole_upto(slot, storage)
                || self.lineage.with_holes.contains(slot))
            && self.other_members(slot).next().is_some()
            && !self.is_unverified(slot)
            && !mutant!("an outdated member stays")
    }

    /// Returns the lsn up to which this member's copy has all records. A learner gets new records
    /// before old ones, so the pending records of an unfinished copy prove nothing.
    fn whole_upto(&self, slot: SlotId, storage: &dyn Storage) -> Lsn {
        let Some(replica) = self.replica(slot) else { return Lsn(0) };
        // After a second restart the stored map lists it as a member, but it still has no commit point.
        let may_have_holes = (self.lineage.maybe_unfinished.contains(slot)
            || replica.commit_point() == Lsn(0))
            && !mutant!("an image of an unfinished copy taken for whole");
        if may_have_holes { replica.last_committed(storage) } else { replica.log_end(storage) }
    }

    /// Returns whether this member's copy is unconfirmed, and the others may still return.
    fn is_in_rejoin_grace(&self, slot: SlotId, now: Time) -> bool {
        let confirmation = self.replica(slot).map(|replica| replica.confirmation);
        let Some(Confirmation::Awaited { since }) = confirmation else { return false };
        self.has_copy_marks() && now.since(since) < self.lineage.rejoin_grace()
    }

    /// Returns whether this server must not ask for a member's removal yet, because it would be
    /// left alone with an unconfirmed copy.
    pub(crate) fn awaits_return_of(&self, slot: SlotId, member: ServerId, now: Time) -> bool {
        self.is_in_rejoin_grace(slot, now)
            && self.other_members(slot).all(|id| id == member || self.is_missed(id, now))
            && !mutant!("a restarted server removes the last other member")
    }

    /// Returns the change by which this primary has a failed replica removed. The ECS forgets a copy
    /// that the slot can do without, unless it is told that the others may all be old.
    pub(crate) fn removal_of(&self, slot: SlotId, member: ServerId) -> Change {
        let epoch = self.map.slot(slot).epoch;
        let is_confirmed = self.replica(slot).is_some_and(|it| it.confirmation.is_given());
        if self.has_copy_marks() && (!is_confirmed || self.is_unverified(slot)) {
            Change::Exclude { slot, epoch, member }
        } else {
            Change::Remove { slot, epoch, member }
        }
    }

    /// Returns whether this primary must not serve yet, because a copy that the slot has lost may
    /// be better than its own. An unfinished copy is known to be worse, so it waits without a limit.
    fn awaits_absent_copies(&self, slot: SlotId, now: Time, storage: &dyn Storage) -> bool {
        // A server that an operator has told to leave may never come back.
        let may_return = |mark: &Mark| {
            let server = self.map.servers().get(&mark.server);
            mark.state == CopyState::Unchecked
                && server.is_some_and(|server| server.standing != Standing::Leaving)
        };
        let has_absent_copy = self.map.slot(slot).marks.copies.iter().any(may_return);
        if self.lineage.unfinished.contains(slot) && !mutant!("an unfinished image serves") {
            return has_absent_copy || self.must_give_way(slot, storage);
        }
        let is_alone = self.other_members(slot).next().is_none();
        self.is_in_rejoin_grace(slot, now)
            && (is_alone && has_absent_copy || self.must_give_way(slot, storage))
            && !mutant!("a restarted only member serves at once")
    }

    /// Returns whether a primary that has reconciled may begin its term. If its copy is unconfirmed,
    /// the map must first record where its log ends, because serving moves the commit point.
    pub(crate) fn may_begin_term(&mut self, slot: SlotId, cx: &mut Context<'_>) -> bool {
        let Some(replica) = self.replica(slot) else { return false };
        if replica.confirmation.is_given() {
            return true;
        }
        if self.is_outdated(slot, cx.storage) {
            return false;
        }
        // Only now does it know what the slot has taken. It may have to give way first.
        if !self.lineage.reconciled.contains(slot) {
            self.lineage.reconciled.insert(slot);
            if self.must_give_way(slot, cx.storage) {
                self.lineage.due.insert(slot);
                return false;
            }
        }
        // The ECS may replace this history at any moment, and the start of a term can write.
        let is_giving_way =
            self.membership.is_resigning(slot) && self.must_give_way(slot, cx.storage);
        if is_giving_way && !mutant!("a term begun while giving way") {
            return false;
        }
        let lsn = self.log_end_for_checks(slot, cx.storage);
        self.has_asked_for_checks(slot, LogEnd { lsn, is_unproven: false }, cx.now)
            && !self.awaits_absent_copies(slot, cx.now, cx.storage)
    }

    /// Returns where the log of this reconciled primary ends.
    fn log_end_for_checks(&self, slot: SlotId, storage: &dyn Storage) -> Lsn {
        let Some(replica) = self.replica(slot) else { return Lsn(0) };
        // Pending records count also if the copy only may be unfinished: the server may just have
        // been promoted without hearing of it, and then nobody is ahead.
        let log_end = if self.lineage.unfinished.contains(slot) {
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
        let mut log_end = replica.last_record(cx.storage);
        // After a cut the last record proves nothing about those before it: a floor outlasts them, and
        // a member takes new records before it is compared. So a copy that has it too is ahead,
        // and any other may be.
        let is_unproven = source.is_unverified
            && cx.storage.has_damaged_end()
            && log_end > Lsn(0)
            && !mutant!("the last record of cut copies proves their log");
        if is_unproven {
            log_end = Lsn(log_end.0 - 1);
        }
        let is_unproven = is_unproven && !mutant!("a copy behind cut copies counts as behind");
        self.has_asked_for_checks(slot, LogEnd { lsn: log_end, is_unproven }, cx.now)
    }

    /// Returns whether the map has this primary's `log_end` for all absent copies. Otherwise requests
    /// that.
    fn has_asked_for_checks(&mut self, slot: SlotId, log_end: LogEnd, now: Time) -> bool {
        let listed = self.map.slot(slot);
        if !listed.has_copies_to_check(log_end) || mutant!("absent copies not checked") {
            return true;
        }
        self.ask_once(slot, Change::AskForChecks { slot, epoch: listed.epoch, log_end }, now);
        false
    }

    /// Plans to log whether this server waits for others, once it would usually have taken over.
    pub(crate) fn plan_wait_report(&mut self, now: Time) {
        self.lineage.report_wait_at = Some(now + 2 * self.config.grace);
    }

    pub(super) fn report_wait(&mut self, cx: &mut Context<'_>) {
        if self.lineage.report_wait_at.take_if(|at| *at <= cx.now).is_none() {
            return;
        }
        let is_alone =
            |slot: &SlotId| self.other_members(*slot).all(|id| self.is_missed(id, cx.now));
        let alone: Vec<SlotId> = self.all_slots().filter(is_alone).collect();
        if alone.iter().any(|slot| self.is_in_rejoin_grace(*slot, cx.now)) {
            cx.actions.push(Action::Notice(Notice::Waiting(self.lineage.rejoin_grace())));
        }
        // These wait also when the grace is over.
        let unfinished = alone.iter().filter(|slot| self.lineage.unfinished.contains(**slot));
        if let count @ 1.. = unfinished.count() {
            cx.actions.push(Action::Notice(Notice::Unfinished(count)));
        }
    }
}
