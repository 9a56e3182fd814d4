//! *Marks* record what the map knows about a slot's absent or divergent copies, so that a copy with
//! newer writes is never dropped by mistake (R101 to R103). A restarted primary's disk may have
//! been restored from an old image. So the primary asks for a *check* of each absent copy: when the
//! copy's server returns, it reports whether it has records beyond the end of the primary's log.
//!
//! ```text
//!  member ──is removed──▶ Absent ◀──has nothing more── Unchecked ──has more──▶ Ahead ──takes over──▶ primary
//!                           └──a restarted primary asks──▶┘                      │
//!  member ──a comparison──▶ Differs ──an operator──▶ Wrong ◀──an operator────────┘
//!                              └──equal again          └──files set aside, copy dropped
//! ```
//!
//! A slot is *disputed* while a copy is ahead or differs. An unchecked copy may also *offer its
//! tail*: its pending records beyond the end of a restarted primary's log (R181). The copy then
//! stays unchecked until it takes over, or until the primary declines.

use serde::{Deserialize, Serialize};

use crate::map::listed::{Slot, Standing};
use crate::map::{Map, json_ids};
use crate::types::{Epoch, Lsn, ServerId, SlotId};

/// The marked copies of one slot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks {
    /// At most one mark for each server, the oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<Mark>,
    /// The epoch in which the slot last switched to a copy with a different history of writes. Any
    /// copy from before this epoch may belong to the replaced history, so a learner does not build
    /// on such a copy.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub replaced_in: Epoch,
    /// Whether the switch in `replaced_in` happened only because of a copy's tail (R181). If so, no
    /// disk is known to be an old image.
    #[serde(rename = "by_tail", default, skip_serializing_if = "is_zero")]
    pub was_replaced_by_tail: bool,
    /// The last epoch at whose beginning the slot may have lost committed records, from format
    /// level 8 on. A recorder cannot resume from an older position (R133).
    #[serde(rename = "lost", default, skip_serializing_if = "is_zero")]
    pub lost_in: Epoch,
}

/// What is known of one server's copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The server.
    #[serde(with = "json_ids::id")]
    pub server: ServerId,
    /// The state of the server's copy.
    pub state: CopyState,
    /// The last term whose primary asked for a check of this copy.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub checked_in: Epoch,
    /// Where the log of the primary of `checked_in` ended. Until the check is done, this is the
    /// lowest log end of any primary that has asked for a check.
    #[serde(with = "json_ids::lsn", default, skip_serializing_if = "is_zero")]
    pub log_end: Lsn,
    /// The term of the primary whose log ended at `log_end`. Zero in a mark from before format
    /// level 8.
    #[serde(rename = "of", default, skip_serializing_if = "is_zero")]
    pub log_term: Epoch,
    /// Whether the log of the primary of `log_term` may lack records before `log_end`.
    #[serde(rename = "cut", default, skip_serializing_if = "is_zero")]
    pub is_log_unproven: bool,
    /// Whether the server has restarted since it reported that its copy is ahead. Its disk may have
    /// been replaced by an old image since.
    #[serde(rename = "old", default, skip_serializing_if = "is_zero")]
    pub is_report_old: bool,
    /// The first term in which the server was a learner since its removal, if there was one. A
    /// learner gets new records before old ones, so its copy may have holes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub learned_in: Epoch,
    /// If the copy offers its tail: the epoch of the tail's first record (R181). Otherwise zero.
    #[serde(rename = "tail", default, skip_serializing_if = "is_zero")]
    pub tail_in: Epoch,
}

/// Where the log of a restarted primary ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// A copy with a committed record above this lsn is ahead.
    pub lsn: Lsn,
    /// Whether all members' files were truncated, so that the log may lack earlier records too.
    pub is_unproven: bool,
}

/// The state of a marked copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum CopyState {
    /// The server was removed, and the slot has not had all its copies since.
    Absent,
    /// The server has not yet reported whether it has records beyond a restarted primary's log.
    Unchecked,
    /// The copy has committed records beyond a restarted primary's log. The primary's history lacks
    /// them.
    Ahead,
    /// A comparison has found that the copy's records differ from the primary's.
    Differs,
    /// An operator has marked the copy as wrong, and the server has not yet dropped it.
    Wrong,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

impl Mark {
    /// Returns a mark that records only a copy's server and state.
    #[must_use]
    pub fn new(server: ServerId, state: CopyState) -> Self {
        Self {
            server,
            state,
            checked_in: Epoch(0),
            log_end: Lsn(0),
            log_term: Epoch(0),
            is_log_unproven: false,
            is_report_old: false,
            learned_in: Epoch(0),
            tail_in: Epoch(0),
        }
    }

    /// Returns whether the copy has no holes, so that it can take the slot over by itself.
    pub(crate) fn is_whole(&self) -> bool {
        self.learned_in == Epoch(0) || mutant!("a copy with holes takes over")
    }

    /// Returns whether the server became a learner after its copy was checked. If so, its committed
    /// records beyond the checked log come from the primary.
    pub(crate) fn has_learned_since_check(&self) -> bool {
        self.learned_in >= self.checked_in
    }

    /// Returns whether the server must still report what its copy has beyond the primary's log.
    pub(crate) fn awaits_report(&self) -> bool {
        self.state == CopyState::Unchecked && !self.offers_tail()
            || self.state == CopyState::Ahead && self.is_report_old
    }

    /// Returns whether the copy has pending records beyond the primary's log, and waits for the
    /// primary either to give it the slot or to decline (R181).
    #[must_use]
    pub fn offers_tail(&self) -> bool {
        self.tail_in > Epoch(0)
    }

    /// Returns whether the copy's server may become primary although it is not a member (R17).
    #[must_use]
    pub fn may_take_over(&self) -> bool {
        self.is_dispute() || self.offers_tail()
    }

    /// Returns whether the copy must be checked against a log that ends at `log_end`, for the
    /// primary of `term`.
    pub(crate) fn needs_check(&self, term: Epoch, log_end: LogEnd) -> bool {
        !matches!(self.state, CopyState::Differs | CopyState::Wrong)
            && (self.checked_in != term
                || self.log_end > log_end.lsn
                || log_end.is_unproven && !self.is_log_unproven)
    }

    /// Returns whether the copy is known to differ from the primary's.
    #[must_use]
    pub fn is_dispute(&self) -> bool {
        matches!(self.state, CopyState::Ahead | CopyState::Differs)
    }
}

impl Marks {
    /// No marks.
    pub const NONE: Self = Self {
        copies: Vec::new(),
        replaced_in: Epoch(0),
        was_replaced_by_tail: false,
        lost_in: Epoch(0),
    };

    pub(crate) fn is_none(&self) -> bool {
        *self == Self::NONE
    }

    /// Returns whether the marks say anything about a copy.
    pub(crate) fn concern_copies(&self) -> bool {
        !self.copies.is_empty() || self.replaced_in > Epoch(0)
    }

    /// Returns a server's mark.
    #[must_use]
    pub fn of(&self, server: ServerId) -> Option<&Mark> {
        self.copies.iter().find(|mark| mark.server == server)
    }

    /// Returns the state of a server's copy, if it is marked.
    #[must_use]
    pub fn state_of(&self, server: ServerId) -> Option<CopyState> {
        self.of(server).map(|mark| mark.state)
    }

    /// Returns whether some copy is known to differ from the primary's.
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        self.copies.iter().any(Mark::is_dispute)
    }

    /// Returns whether some copy has committed records that the primary's history lacks.
    pub(crate) fn has_two_histories(&self) -> bool {
        self.copies.iter().any(|mark| mark.state == CopyState::Ahead)
    }

    /// Returns whether a server's copy is known or suspected to differ from the primary's.
    pub(crate) fn is_in_doubt(&self, server: ServerId) -> bool {
        self.state_of(server).is_some_and(|state| state != CopyState::Absent)
    }

    /// Returns whether a server may be the slot's learner.
    ///
    /// Learning changes a copy, so a copy that may be ahead is left untouched (R101). A disputed
    /// slot gets no new copy (R102). Only servers with an older copy of it may catch up, and only
    /// while no copy is ahead.
    pub(crate) fn allows_learner(&self, server: ServerId) -> bool {
        match self.state_of(server) {
            Some(CopyState::Unchecked) => mutant!("an unchecked copy learns"),
            Some(CopyState::Ahead | CopyState::Wrong) => false,
            Some(CopyState::Absent | CopyState::Differs) => !self.has_two_histories(),
            None => !self.is_disputed() || mutant!("a disputed slot gets new copies"),
        }
    }

    /// Returns whether a learner's old copy with this commit point may belong to a different
    /// history than the primary's: a history that was replaced, or one that a restarted primary's
    /// log had lost.
    pub(crate) fn is_of_other_history(&self, server: ServerId, commit: Lsn) -> bool {
        // Having a mark does not exempt a copy here: its server may have been a learner in the
        // replaced history.
        let is_replaced = commit < self.replaced_in.lsn(0);
        let is_unmarked = self.of(server).is_none();
        (is_replaced || is_unmarked && self.is_beyond_checked_log(commit))
            && !mutant!("a copy of another history continued")
    }

    /// Returns whether an lsn is older than a restarted primary's term, and beyond the end of its log.
    pub(crate) fn is_beyond_checked_log(&self, lsn: Lsn) -> bool {
        self.copies.iter().any(|mark| lsn > mark.log_end && lsn < mark.checked_in.lsn(0))
    }

    /// Returns whether the record at `lsn`, in a copy with the commit point `commit`, is one that a
    /// restarted primary lacked.
    ///
    /// A record from that primary's term or a later term is not lost. If `commit` is from such a
    /// term, no record up to `commit` is lost either: a primary with an unfinished copy also
    /// commits the pending records that lie beyond the end of its log.
    pub(crate) fn is_lost(&self, lsn: Lsn, commit: Lsn) -> bool {
        self.copies.iter().any(|mark| lsn > mark.log_end && lsn.max(commit) < mark.log_term.lsn(0))
    }

    /// Sets the state of a server's copy, and keeps the other fields of its mark.
    pub(crate) fn set(&mut self, server: ServerId, state: CopyState) {
        match self.copies.iter_mut().find(|mark| mark.server == server) {
            Some(mark) => mark.state = state,
            None => self.copies.push(Mark::new(server, state)),
        }
    }

    pub(crate) fn remove(&mut self, server: ServerId) {
        self.copies.retain(|mark| mark.server != server);
    }
}

impl Slot {
    /// Returns whether the slot has lost a member whose copy was not checked against its present
    /// primary's log, which ends at `log_end`.
    pub(crate) fn has_copies_to_check(&self, log_end: LogEnd) -> bool {
        self.marks.copies.iter().any(|mark| mark.needs_check(self.term, log_end))
    }
}

impl Map {
    /// Returns whether a mark may be forgotten: it belongs to an absent copy, and the slot has
    /// enough copies without it. `listed` is the slot's entry in the map.
    ///
    /// A slot with too few copies keeps the marks of servers that may return to the ring.
    pub(crate) fn is_needless(&self, slot: SlotId, listed: &Slot, mark: &Mark) -> bool {
        let standing = self.known_servers().get(&mark.server).map(|server| server.standing);
        let is_taken_off = matches!(standing, Some(Standing::Leaving | Standing::Standby));
        let is_replaced = is_taken_off && self.ideal(slot).iter().all(|id| listed.is_member(*id));
        mark.state == CopyState::Absent
            && (listed.members().count() >= self.replica_count() || is_replaced)
    }

    /// Returns whether a slot's primary, once it serves, should ask the ECS to forget absent
    /// copies.
    pub(crate) fn has_needless_marks(&self, slot: SlotId) -> bool {
        let listed = self.slot(slot);
        listed.marks.copies.iter().any(|mark| self.is_needless(slot, listed, mark))
    }
}
