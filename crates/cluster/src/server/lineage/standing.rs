//! What a server knows of its copy of a slot: whether it may have holes, and who vouches for it.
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

use crate::map::feature::Feature;
use crate::map::listed::Slot;
use crate::map::marks::{CopyState, Mark};
use crate::server::replication::Replica;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::types::{Lsn, SlotId, Time};

/// The standing of one copy, in this incarnation of its server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CopyStanding {
    /// The server has not registered yet, so only its folder says anything.
    Started(Extent),
    /// The server is no member. It may be the learner.
    Outside {
        extent: Extent,
        /// Whether a folder aside has the copy as it is now.
        is_set_aside: bool,
    },
    /// The server is a member, and no other copy has vouched for its copy yet.
    Unconfirmed(Unconfirmed),
    /// The copy is part of a serving slot.
    Confirmed,
}

/// How far an unconfirmed member is with meeting the others.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unconfirmed {
    pub(super) extent: Extent,
    /// When the server became a member. The rejoin grace begins then.
    pub(super) since: Time,
    /// Whether a reconciliation with another member has begun.
    pub(super) has_met_member: bool,
    /// Whether the server is the primary, and has reconciled with all members.
    pub(super) is_reconciled: bool,
}

/// Whether a copy may have holes. A learner gets new records before old ones, so an image from the
/// middle of a copy has a log that seems to end where the primary's does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extent {
    /// The map in the folder lists the server as a member.
    Whole,
    /// That map does not, but the server may have become a member without hearing of it. Its pending
    /// records do not prove that it has the ones before them.
    Unlisted,
    /// The copy cannot have been a member's. If the ECS says that it was, the folder is an image.
    Unfinished,
}

/// A copy that was unfinished at a start. Finishing it raises its commit point, so the note of that
/// needs no removal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnfinishedCopy {
    slot: u16,
    commit: u64,
}

impl Replica {
    /// Returns how this copy is noted if it is unfinished. Without pending records it has no holes.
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

    /// Notes that the copy was dropped, so that nothing of its past counts any more.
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
            // The ECS makes a copy with holes a member only on an operator's command.
            Self::Outside { .. } => Extent::Whole,
        };
        let member =
            Unconfirmed { extent, since: now, has_met_member: false, is_reconciled: false };
        Self::Unconfirmed(member)
    }

    /// Returns the standing of any other copy in a new epoch, in which it has `mark`.
    fn as_outsider(self, mark: Option<CopyState>) -> Self {
        // The map takes a former member's copy for whole, so only this server knows of its holes.
        let is_forgotten = matches!(self, Self::Started(_))
            && mutant!("an unfinished image that is no member counts as whole")
            || matches!(self, Self::Unconfirmed(_))
                && mutant!("a resigned unfinished image counts as whole");
        let extent = if is_forgotten { Extent::Whole } else { self.extent() };
        // A dispute can last until the folder is deleted, so a marked copy is set aside anew.
        let is_set_aside = matches!(self, Self::Outside { is_set_aside: true, .. })
            && matches!(mark, None | Some(CopyState::Absent));
        Self::Outside { extent, is_set_aside }
    }
}

impl Server {
    /// Gives each copy its first standing, from the map in the folder and the recovered storage.
    pub(crate) fn note_folder(&mut self, storage: &dyn Storage) {
        for slot in self.all_slots() {
            let Some(replica) = self.replica(slot) else { continue };
            let extent = self.extent_in_folder(replica, self.map.slot(slot), storage);
            if let Some(replica) = self.replica_mut(slot) {
                replica.standing = CopyStanding::Started(extent);
            }
        }
    }

    fn extent_in_folder(&self, replica: &Replica, listed: &Slot, storage: &dyn Storage) -> Extent {
        let commit = replica.commit_point();
        if listed.is_member(self.me()) {
            return Extent::Whole;
        }
        // From level 8 on, a finished copy's commit point shows that its pending records follow
        // without a gap: see `keep_proof_of_log`. Damage may have taken that commit point.
        let needs_proof = self.map.allows(Feature::Verdicts)
            && !replica.pending.is_empty()
            && !storage.has_unnamed_damage();
        // A learner stores its primary's commit point before it is promoted (R20).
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

    /// Takes the copies that an earlier start has found unfinished, and returns those that are
    /// unfinished now. The host must store them before the first step, because the next map replaces
    /// the one that has shown it.
    pub fn recall_unfinished(&mut self, noted: &[UnfinishedCopy]) -> Vec<UnfinishedCopy> {
        for copy in
            noted.iter().filter(|_| !mutant!("a second restart forgets an unfinished image"))
        {
            let replica = self.replicas.get_mut(usize::from(copy.slot));
            if let Some(replica) = replica.filter(|it| it.as_unfinished() == Some(*copy)) {
                replica.standing = CopyStanding::Started(Extent::Unfinished);
            }
        }
        let unfinished =
            self.replicas.iter().filter(|it| it.standing.extent() == Extent::Unfinished);
        unfinished.filter_map(Replica::as_unfinished).collect()
    }

    /// Stores the proof that a finished learner's pending records follow without a gap.
    ///
    /// No record lies between its commit point and them, so the commit point may rise to the start of their epoch. That
    /// is one that no unfinished copy has. It is synced with the records, before they are acknowledged.
    pub(crate) fn keep_proof_of_log(&mut self, slot: SlotId, storage: &mut dyn Storage) {
        if !self.map.allows(Feature::Verdicts) || mutant!("a finished copy looks unfinished") {
            return;
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        let Some(first) = replica.pending.iter().next() else { return };
        let epoch_start = Lsn::new(first.info.lsn.epoch(), 0);
        if epoch_start > replica.commit_point() {
            replica.skip_to(epoch_start, storage);
        }
    }

    /// Notes that a slot has a new epoch, whose role this server has taken.
    pub(crate) fn note_lineage(&mut self, slot: SlotId, now: Time) {
        let me = self.me();
        let listed = self.map.slot(slot);
        if listed.marks.concern_copies() {
            self.lineage.due.insert(slot);
        }
        let is_member = listed.is_member(me);
        let is_primary = listed.primary_id() == Some(me);
        let mark = listed.marks.state_of(me);
        let Some(replica) = self.replica_mut(slot) else { return };
        if is_member {
            replica.standing = replica.standing.as_member(is_primary, now);
        } else {
            replica.standing = replica.standing.as_outsider(mark);
            replica.named_committed = Lsn(0);
        }
        if let CopyStanding::Unconfirmed(_) = replica.standing {
            self.watch_waits(now);
        }
    }

    /// Notes that a reconciliation with another member begins.
    pub(crate) fn note_reconciliation(&mut self, slot: SlotId, storage: &dyn Storage) {
        let has_copy_marks = self.has_copy_marks();
        let Some(replica) = self.replica_mut(slot) else { return };
        let CopyStanding::Unconfirmed(member) = &mut replica.standing else { return };
        member.has_met_member = has_copy_marks;
        if member.extent != Extent::Unfinished {
            return;
        }
        if storage.is_empty(slot) {
            // An empty log has no holes. The first members of a new slot begin so.
            member.extent = Extent::Unlisted;
        } else {
            self.lineage.due.insert(slot);
        }
    }

    /// Notes that a copy belongs to the slot's present history: its primary has accepted it, or it
    /// is the primary's and may serve.
    pub(crate) fn confirm_copy(&mut self, slot: SlotId) {
        let Some(replica) = self.replica_mut(slot) else { return };
        let was_confirmed = replica.standing.is_confirmed();
        replica.standing = CopyStanding::Confirmed;
        // The start of a term replaces this commit point, and damage may have taken its record.
        if replica.commit_point().counter() > 0 {
            replica.named_committed = replica.named_committed.max(replica.commit_point());
        }
        if was_confirmed {
            return;
        }
        self.lineage.waits.remove(&slot);
        // A primary that serves although it should give way goes on asking for that.
        if !self.map.slot(slot).marks.copies.is_empty() {
            self.lineage.due.insert(slot);
        }
    }
}
