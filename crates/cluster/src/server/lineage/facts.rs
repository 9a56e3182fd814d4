//! Gathers the inputs of `verdict`, which decides what happens to a copy of a slot. This file
//! reduces the stored copy, its `CopyStanding` and the slot's entry in the map to a few booleans
//! and enums. `verdict` decides on these facts alone, so tests can try all their combinations.
//! `mod.rs` explains the terms.

use std::cmp::Ordering;

use super::standing::{CopyStanding, Extent};
use super::verdict::{Contents, Facts, Marked, Member, Others, Outsider, Position, Primary};
use crate::map::listed::Standing;
use crate::map::marks::{CopyState, LogEnd, Mark};
use crate::server::replication::LocalSlot;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Epoch, Lsn, ServerId, SlotId, Time};

/// Whether this server's other slots show that some primary's disk is an old image.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OtherSlots {
    ShowNothing,
    /// Some primary has lost acknowledged writes. Pending records that a primary lacks may then be
    /// acknowledged writes too.
    ShowOldDisk,
}

fn position(lsn: Lsn, point: Lsn) -> Position {
    match lsn.cmp(&point) {
        Ordering::Less => Position::Before,
        Ordering::Equal => Position::Equal,
        Ordering::Greater => Position::Beyond,
    }
}

impl Server {
    /// Returns the facts about this server's copy of a slot.
    pub(super) fn facts(
        &self,
        local: &LocalSlot,
        other_slots: OtherSlots,
        cx: &Context<'_>,
    ) -> Facts {
        let slot = local.slot();
        if !self.map.slot(slot).is_member(self.me()) {
            return Facts::Outsider(self.outsider_facts(local, other_slots, cx.storage));
        }
        let member = self.member_facts(local, self.others(slot, None, cx.now), cx);
        if local.primary().is_some() {
            Facts::Primary(member, self.primary_facts(local, cx.storage))
        } else {
            Facts::Replica(member, self.last_comparison(slot))
        }
    }

    /// Returns the facts about a member's copy. `others` describes the other members.
    pub(super) fn member_facts(
        &self,
        local: &LocalSlot,
        others: Others,
        cx: &Context<'_>,
    ) -> Member {
        let unconfirmed = match local.standing {
            CopyStanding::Unconfirmed(member) if self.has_copy_marks() => Some(member),
            _ => None,
        };
        let grace = self.lineage.rejoin_grace();
        Member {
            mark: self.marked(local.slot()),
            is_confirmed: unconfirmed.is_none(),
            is_unfinished: local.standing.extent() == Extent::Unfinished,
            is_unverified: self.is_unverified(local.slot()),
            position: position(local.whole_upto(cx.storage), local.named_committed),
            others,
            has_met_member: unconfirmed.is_some_and(|member| member.has_met_member),
            is_in_rejoin_grace: unconfirmed
                .is_some_and(|member| cx.now.since(member.since) < grace),
        }
    }

    /// Returns the state of a slot's other members. `accused`, whose removal the caller is
    /// considering, is treated as silent.
    pub(super) fn others(&self, slot: SlotId, accused: Option<ServerId>, now: Time) -> Others {
        let is_heard = |id| Some(id) != accused && !self.is_missed(id, now);
        if self.other_members(slot).next().is_none() {
            Others::None
        } else if self.other_members(slot).any(is_heard) {
            Others::Heard
        } else if self.other_members(slot).any(|id| self.may_return(id)) {
            Others::Missed
        } else {
            Others::Leaving
        }
    }

    /// Returns whether a server is worth waiting for. A server that was told to leave may never
    /// come back.
    fn may_return(&self, id: ServerId) -> bool {
        self.map.known_servers().get(&id).is_some_and(|server| server.standing != Standing::Leaving)
    }

    fn marked(&self, slot: SlotId) -> Marked {
        let Some(mark) = self.map.slot(slot).marks.of(self.me()) else { return Marked::No };
        match mark.state {
            CopyState::Absent => Marked::No,
            CopyState::Unchecked | CopyState::Ahead if !mark.awaits_report() => Marked::Ahead,
            CopyState::Unchecked | CopyState::Ahead => Marked::ToCheck,
            CopyState::Differs => Marked::Differs,
            CopyState::Wrong => Marked::Wrong,
        }
    }

    fn primary_facts(&self, local: &LocalSlot, storage: &dyn Storage) -> Primary {
        let slot = local.slot();
        let listed = self.map.slot(slot);
        let marks = &listed.marks.copies;
        let awaits =
            |state| marks.iter().any(|mark| mark.state == state && self.may_return(mark.server));
        let has_copies_to_check = !marks.is_empty() && {
            let lsn = self.log_end_for_checks(local, storage);
            listed.has_copies_to_check(LogEnd { lsn, is_unproven: false })
        };

        // A *rival* is a copy that is ahead and has no holes. If this primary gives way, the ECS
        // may choose any rival as the successor. So every rival must have all of this primary's
        // writes, and the earliest point of divergence counts.
        let rivals = marks.iter().filter(|mark| mark.state == CopyState::Ahead && mark.is_whole());
        let points = rivals.map(|mark| local.last_old_write(mark));
        let point = if mutant!("the latest point counts") { points.max() } else { points.min() };
        let against_rival = point.map(|point| position(local.last_write(storage), point));

        let is_answered =
            !self.membership.is_resigning(slot) || mutant!("a term begun while giving way");
        Primary {
            is_reconciled: matches!(local.standing, CopyStanding::Unconfirmed(it) if it.is_reconciled),
            has_copies_to_check,
            awaits_unchecked_copy: awaits(CopyState::Unchecked),
            awaits_copy_ahead: awaits(CopyState::Ahead),
            against_rival,
            tails: self.offered_tails(local, storage),
            was_refused: self.lineage.has_asked_in(slot, listed.epoch) && is_answered,
        }
    }

    fn outsider_facts(
        &self,
        local: &LocalSlot,
        other_slots: OtherSlots,
        storage: &dyn Storage,
    ) -> Outsider {
        let slot = local.slot();
        let marks = &self.map.slot(slot).marks;
        let mark = marks.of(self.me());
        let is_unverified = self.is_unverified(slot);
        let is_former_member = mark.is_some_and(Mark::is_whole);

        // Classify the copy by what it holds.
        let contents = if local.describe_copy(storage).is_none() {
            Contents::Nothing
        } else if local.last_committed(storage) == Lsn(0) {
            Contents::Uncommitted
        } else {
            Contents::Committed
        };
        // A primary that took the slot over because its copy was ahead had itself been removed
        // once. So its log may lack later writes too, and counts as old. A takeover that rested
        // only on a tail of pending records is an exception: it does not show that any disk is old.
        let is_successors_log = mark.is_some_and(|mark| mark.log_end < marks.replaced_in.lsn(0))
            && !marks.was_replaced_by_tail
            && !mutant!("a successor's log makes pending records leftovers");
        let is_disk_old =
            other_slots == OtherSlots::ShowOldDisk && is_former_member && !is_unverified;
        let commit = local.commit_point();
        Outsider {
            mark: self.marked(slot),
            contents,
            has_holes: !is_former_member || local.standing.extent() == Extent::Unfinished,
            is_unverified,
            position: self.position_outside(local, storage),
            has_pending_beyond: self.has_pending_beyond_log(slot),
            may_offer_tail: self.tail_to_offer(slot).is_some(),
            is_log_old: marks.has_two_histories() || is_successors_log || is_disk_old,
            is_log_unproven: mark.is_some_and(|mark| mark.is_log_unproven),
            is_replaced: commit > Lsn(0)
                && commit < marks.replaced_in.lsn(0)
                && !storage.is_empty(slot),
            is_set_aside: matches!(
                local.standing,
                CopyStanding::Outside { is_set_aside: true, .. }
            ),
        }
    }

    /// Compares the end of a non-member's committed records with the end of a restarted primary's
    /// log. Records that were copied to a learner are included, because only committed records are
    /// copied.
    pub(super) fn position_outside(&self, local: &LocalSlot, storage: &dyn Storage) -> Position {
        let listed = self.map.slot(local.slot());
        if listed.marks.copies.is_empty() {
            return Position::Before;
        }
        let committed = local.last_committed(storage);
        let copied = local.last_copied(storage);
        let mark = listed.marks.of(self.me());
        if let Some(mark) = mark.filter(|mark| mark.awaits_report()) {
            // If the server has been a learner since the check, its newer records came from the
            // primary, so the copy is not ahead.
            if mark.has_learned_since_check() {
                return Position::Equal;
            }
            return position(committed.max(copied), mark.log_end);
        }
        // The ECS awaits no report on this copy. But the slot's marks still say where the primary's
        // log ended, which shows whether this copy has a record that the primary has lost.
        let is_lost = |lsn| listed.marks.is_lost(lsn, local.commit_point());
        let has_lost_record = mark.is_none() && is_lost(committed)
            || !local.has_learned_from(listed.primary) && is_lost(copied);
        if has_lost_record { Position::Beyond } else { Position::Before }
    }

    /// Returns whether this server's marked copy has a pending record beyond the primary's log.
    pub(super) fn has_pending_beyond_log(&self, slot: SlotId) -> bool {
        let Some(mark) = self.map.slot(slot).marks.of(self.me()) else { return false };
        let Some(local) = self.local_slot(slot) else { return false };
        // Ignore records from the term of the primary that asked for the check, because that
        // primary cannot have lost them.
        local.pending.last_between(mark.log_end, mark.checked_in.lsn(0)).is_some()
    }
}

impl LocalSlot {
    /// Returns the lsn up to which this member's copy has all records. A learner gets new records
    /// before old ones, so the pending records of a copy that may be unfinished prove nothing.
    pub(super) fn whole_upto(&self, storage: &dyn Storage) -> Lsn {
        let may_have_holes = (self.standing.extent() != Extent::Whole
            || self.commit_point() == Lsn(0))
            && !mutant!("an image of an unfinished copy taken for whole");
        if may_have_holes { self.last_committed(storage) } else { self.log_end(storage) }
    }

    /// Returns the boundary between this primary's old and new writes. `rival` is the mark of
    /// another copy that may take the slot over. A record above the boundary was written after the
    /// two copies diverged.
    pub(super) fn last_old_write(&self, rival: &Mark) -> Lsn {
        if rival.log_term > Epoch(0) {
            // A new write belongs to the term whose primary reported `log_end`, or to a later one.
            rival.log_term.lsn(0).max(rival.log_end)
        } else if self.standing.extent() == Extent::Unfinished {
            // A mark from before format level 8 does not record the term of the primary that
            // reported `log_end`. But an unfinished copy's records all came from another primary,
            // so none is new.
            Lsn(u64::MAX)
        } else {
            // Add one, because `log_end` may be one too low: see `may_trust_unverified`.
            Lsn(rival.log_end.0 + 1)
        }
    }

    /// Returns the lsn of this copy's newest write, committed or not.
    pub(super) fn last_write(&self, storage: &dyn Storage) -> Lsn {
        let committed = self.last_committed(storage).max(self.last_stored(storage));
        committed.max(self.pending.last().unwrap_or_default())
    }
}
