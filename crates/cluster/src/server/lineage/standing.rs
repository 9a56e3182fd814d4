//! Tracks the *standing* of this server's copy of a slot, which says how far the copy can be
//! trusted: whether it may have holes, and whether another copy has confirmed that it is current.
//! After a start the server knows neither, because its disk may have been restored from an old
//! image. `mod.rs` explains the terms.
//!
//! ```text
//!            ┌──the ECS lists a member──▶ Unconfirmed ──is accepted by a serving primary,
//!   Started ─┤                              │    ▲        or begins to serve──▶ Confirmed
//!            └──it does not──▶ Outside ◀────┘    │                                │    ▲
//!                               │ ▲ └──an operator or giving way makes it a member │    │
//!                               │ └────────────────────is removed──────────────────┘    │
//!                               └────────────────finishes a copy as a learner───────────┘
//! ```

use serde::{Deserialize, Serialize};

use crate::map::level::Level;
use crate::map::listed::Slot;
use crate::map::marks::{CopyState, Mark};
use crate::server::replication::LocalSlot;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::types::{Lsn, SlotId, Time};

/// How far one copy can be trusted, in this incarnation of its server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CopyStanding {
    /// The server has not registered yet, so its data folder is the only source of information.
    Started(Extent),
    /// The server is not a member. It may be the learner.
    Outside {
        extent: Extent,
        /// Whether the copy, as it is now, is saved in a folder that was set aside (R103).
        is_set_aside: bool,
    },
    /// The server is a member, and no other copy has confirmed yet that its copy is current.
    Unconfirmed(Unconfirmed),
    /// The copy is part of a serving slot.
    Confirmed,
}

/// An unconfirmed member's progress in reconciling with the other members.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unconfirmed {
    pub(super) extent: Extent,
    /// When the server became a member. This starts the rejoin grace period, during which the
    /// server waits for absent members.
    pub(super) since: Time,
    /// Whether a reconciliation with another member has begun.
    pub(super) has_met_member: bool,
    /// Whether the server is the primary, and has reconciled with all members.
    pub(super) is_reconciled: bool,
}

/// Whether a copy may have holes. A learner gets new records before old ones. So in a disk image
/// from the middle of a transfer, the log seems to end where the primary's log does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// The copy has no holes. At a start, this means that the map in the data folder lists the
    /// server as a member.
    Whole,
    /// The map in the data folder does not list the server as a member, but the server may have
    /// become one without hearing of it. The copy's pending records do not prove that it has all
    /// earlier records.
    Unlisted,
    /// The copy belongs to a learner that cannot have been promoted yet. If the ECS nevertheless
    /// lists the server as a member, the data folder is an old image.
    Unfinished,
}

/// A persistent note that a copy was unfinished when its server started. The note applies only
/// while the copy's commit point equals `commit`. Finishing the copy raises the commit point, so
/// the note need not be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnfinishedCopy {
    slot: u16,
    commit: u64,
}

impl LocalSlot {
    /// Returns the note to store if this copy is unfinished. A copy without pending records has no
    /// holes, and needs no note.
    fn as_unfinished(&self) -> Option<UnfinishedCopy> {
        if self.pending.is_empty() {
            return None;
        }
        Some(UnfinishedCopy { slot: self.slot().index(), commit: self.commit_point().0 })
    }
}

impl Default for CopyStanding {
    fn default() -> Self {
        Self::Started(Extent::Whole)
    }
}

impl CopyStanding {
    pub(crate) fn is_confirmed(self) -> bool {
        matches!(self, Self::Confirmed)
    }

    pub(super) fn extent(self) -> Extent {
        match self {
            Self::Started(extent) | Self::Outside { extent, .. } => extent,
            Self::Unconfirmed(member) => member.extent,
            Self::Confirmed => Extent::Whole,
        }
    }

    /// Resets a non-member's standing after its copy was dropped.
    pub(crate) fn note_dropped(&mut self) {
        if let Self::Outside { .. } = self {
            *self = Self::Outside { extent: Extent::Whole, is_set_aside: false };
        }
    }

    /// Returns the standing of a member's copy in a new epoch.
    fn as_member(self, is_primary: bool, now: Time) -> Self {
        let extent = match self {
            Self::Confirmed => return self,
            Self::Unconfirmed(member) => {
                let is_reconciled = member.is_reconciled && is_primary;
                return Self::Unconfirmed(Unconfirmed { is_reconciled, ..member });
            }
            Self::Started(extent) => extent,
            // The ECS makes a copy with holes a member only on an operator's command, so the copy
            // counts as whole from now on.
            Self::Outside { .. } => Extent::Whole,
        };
        let member =
            Unconfirmed { extent, since: now, has_met_member: false, is_reconciled: false };
        Self::Unconfirmed(member)
    }

    /// Returns the standing of a non-member's copy in a new epoch, in which it has `mark`.
    fn as_outsider(self, mark: Option<CopyState>) -> Self {
        // Keep the copy's extent. The map assumes that a former member's copy has no holes, so only
        // this server knows if it has any.
        let is_forgotten = matches!(self, Self::Started(_))
            && mutant!("an unfinished image that is no member counts as whole")
            || matches!(self, Self::Unconfirmed(_))
                && mutant!("a resigned unfinished image counts as whole");
        let extent = if is_forgotten { Extent::Whole } else { self.extent() };
        // An operator may delete the folder during a long dispute, so a marked copy must be set
        // aside again.
        let is_set_aside = matches!(self, Self::Outside { is_set_aside: true, .. })
            && matches!(mark, None | Some(CopyState::Absent));
        Self::Outside { extent, is_set_aside }
    }
}

impl Server {
    /// Gives each copy its initial standing, from the map in the data folder and the recovered
    /// storage.
    pub(crate) fn note_folder(&mut self, storage: &dyn Storage) {
        self.note_terms_in_folder();
        for slot in self.all_slots() {
            let Some(local) = self.local_slot(slot) else { continue };
            let extent = self.extent_in_folder(local, self.map.slot(slot), storage);
            if let Some(local) = self.local_slot_mut(slot) {
                local.standing = CopyStanding::Started(extent);
            }
        }
    }

    fn extent_in_folder(&self, local: &LocalSlot, listed: &Slot, storage: &dyn Storage) -> Extent {
        let commit = local.commit_point();
        if listed.is_member(self.me()) {
            return Extent::Whole;
        }
        // From format level 8 on, a finished copy's commit point proves that its pending records
        // follow without a gap: see `keep_proof_of_log`. That proof is not required if the files
        // have damage that cannot be traced to particular records, because the damage may have
        // destroyed the commit point.
        let needs_proof = self.map.level() >= Level::VERDICTS
            && !local.pending.is_empty()
            && !storage.has_unnamed_damage();
        // A learner stores its primary's commit point before it is promoted (R20). So a copy with a
        // commit point below `promotable_from` cannot have been promoted.
        let promotable_from = if needs_proof && !mutant!("an image of a catch-up counts as whole") {
            listed.epoch.lsn(0)
        } else {
            listed.term.lsn(0)
        };
        let is_former_member = listed.marks.of(self.me()).is_some_and(Mark::is_whole);
        if commit == Lsn(0) || commit < promotable_from && !is_former_member {
            Extent::Unfinished
        } else {
            Extent::Unlisted
        }
    }

    /// Marks the copies in `noted`, which an earlier start found unfinished, as unfinished again.
    /// Returns a note for each copy that is unfinished now.
    ///
    /// The host must store these notes before the first step. Only the map in the data folder shows
    /// that a copy is unfinished, and the next map overwrites it.
    pub fn recall_unfinished(&mut self, noted: &[UnfinishedCopy]) -> Vec<UnfinishedCopy> {
        for copy in
            noted.iter().filter(|_| !mutant!("a second restart forgets an unfinished image"))
        {
            let local = self.local_slots.get_mut(usize::from(copy.slot));
            if let Some(local) = local.filter(|it| it.as_unfinished() == Some(*copy)) {
                local.standing = CopyStanding::Started(Extent::Unfinished);
            }
        }
        let unfinished =
            self.local_slots.iter().filter(|it| it.standing.extent() == Extent::Unfinished);
        unfinished.filter_map(LocalSlot::as_unfinished).collect()
    }

    /// Raises a finished learner's commit point, so that a later start can tell that the copy has
    /// no holes.
    ///
    /// No record lies between the learner's commit point and its first pending record. So the
    /// commit point may rise to the start of that record's epoch. An unfinished copy's commit point
    /// never rises that far. The commit point is synced with the records, before they are
    /// acknowledged.
    pub(crate) fn keep_proof_of_log(&mut self, slot: SlotId, storage: &mut dyn Storage) {
        if mutant!("a finished copy looks unfinished") {
            return;
        }
        let Some(local) = self.local_slot_mut(slot) else { return };
        let Some(first) = local.pending.iter().next() else { return };
        let epoch_start = Lsn::new(first.info.lsn.epoch(), 0);
        if epoch_start > local.commit_point() {
            local.skip_to(epoch_start, storage);
        }
    }

    /// Updates a copy's standing after this server has taken its role in the slot's new epoch.
    pub(crate) fn note_lineage(&mut self, slot: SlotId, now: Time) {
        let me = self.me();
        let listed = self.map.slot(slot);
        if listed.marks.concern_copies() {
            self.lineage.due.insert(slot);
        }
        let is_member = listed.is_member(me);
        let is_primary = listed.primary_id() == Some(me);
        let mark = listed.marks.state_of(me);
        let Some(local) = self.local_slot_mut(slot) else { return };
        if is_member {
            local.standing = local.standing.as_member(is_primary, now);
        } else {
            local.standing = local.standing.as_outsider(mark);
            local.named_committed = Lsn(0);
        }
        if let CopyStanding::Unconfirmed(_) = local.standing {
            self.watch_waits(now);
        }
        self.note_if_writable(slot);
    }

    /// Notes that a reconciliation with another member begins.
    pub(crate) fn note_reconciliation(&mut self, slot: SlotId, storage: &dyn Storage) {
        let has_copy_marks = self.has_copy_marks();
        let Some(local) = self.local_slot_mut(slot) else { return };
        let CopyStanding::Unconfirmed(member) = &mut local.standing else { return };
        member.has_met_member = has_copy_marks;
        if member.extent != Extent::Unfinished {
            return;
        }
        if storage.is_empty(slot) {
            // An empty log has no holes. The first members of a new slot begin with empty logs.
            member.extent = Extent::Unlisted;
        } else {
            self.lineage.due.insert(slot);
        }
    }

    /// Notes that a copy belongs to the slot's current history: either the primary has accepted the
    /// copy, or it is the primary's own copy and may serve.
    pub(crate) fn confirm_copy(&mut self, slot: SlotId) {
        let Some(local) = self.local_slot_mut(slot) else { return };
        let was_confirmed = local.standing.is_confirmed();
        local.standing = CopyStanding::Confirmed;
        // Remember this commit point as the lsn of a committed record. The start of a term will
        // replace the commit point, and the record itself may be lost to damage.
        if local.commit_point().counter() > 0 {
            local.named_committed = local.named_committed.max(local.commit_point());
        }
        if was_confirmed {
            return;
        }
        self.lineage.waits.remove(&slot);
        self.note_if_writable(slot);
        // A primary may serve although it should give way to a better copy. Make the slot due, so
        // that the primary keeps asking to give way.
        if !self.map.slot(slot).marks.copies.is_empty() {
            self.lineage.due.insert(slot);
        }
    }
}
