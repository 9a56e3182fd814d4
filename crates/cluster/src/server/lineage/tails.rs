//! Decides whether a returning copy's *tail* may take effect (R181). A tail is the pending records
//! beyond the end of a restarted primary's log.
//!
//! ```text
//! the primary's log    a b c
//! the returning copy   a b c d e     d and e are its tail
//! ```
//!
//! If the primary's disk is an old image, clients were told that `d` and `e` are done. After an
//! ordinary crash they were told nothing, and the disks look the same. So a tail may take effect
//! only if that is correct in both cases: the outcome of its writes must still be *unknown* (P3).
//!
//! A slot that accepts writes can settle such an outcome without writing a record. It may answer a
//! repeated `put` with a failed condition, or a repeated commit with *no*. A flush or a placement
//! change may find no key in the slot. So it is not enough that the primary has no later record.
//! The slot must have refused all writes since the tail, as it does while its only member lacks a
//! second copy (R150).

use std::collections::BTreeMap;

use bitcask::reserved::PREFIX;

use super::verdict::Tails;
use crate::map::feature::Feature;
use crate::map::marks::Mark;
use crate::map::placements::Placements;
use crate::server::replication::LocalSlot;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::txn::ledger::{COMMIT, VOTE};
use crate::types::{Epoch, SlotId};

/// The slots that have accepted no write since this server started.
#[derive(Debug, Default)]
pub(super) struct Unwritten {
    /// The term of each such slot in the data folder's map.
    terms: BTreeMap<SlotId, Epoch>,
    /// The placements of the databases in the data folder's map.
    placements: Placements,
}

impl Server {
    /// Remembers the terms of this member's slots, as the map in its data folder has them.
    pub(super) fn note_terms_in_folder(&mut self) {
        let held = self.map.slots().filter(|(_, listed)| listed.is_member(self.me()));
        let terms = held.map(|(slot, listed)| (slot, listed.term)).collect();
        self.lineage.unwritten = Unwritten { terms, placements: self.map.placements() };
    }

    /// Notes that a slot may accept writes. Does nothing if this server has not served the slot
    /// yet, or is its only member and refuses writes.
    pub(super) fn note_if_writable(&mut self, slot: SlotId) {
        if self.local_slot(slot).is_some_and(|local| self.may_take_writes(local)) {
            self.lineage.unwritten.terms.remove(&slot);
        }
    }

    fn may_take_writes(&self, local: &LocalSlot) -> bool {
        let slot = local.slot();
        local.standing.is_confirmed()
            && (self.other_members(slot).next().is_some() || !self.lacks_copies(slot))
    }

    /// Returns the epoch in which the tail of this server's marked copy begins, if the copy may
    /// offer it.
    pub(super) fn tail_to_offer(&self, slot: SlotId) -> Option<Epoch> {
        let marks = &self.map.slot(slot).marks;
        if !self.map.allows(Feature::TailsSetAside) || marks.is_disputed() {
            return None;
        }
        let log_end = marks.of(self.me())?.log_end;
        let pending = self.local_slot(slot)?.pending.iter();
        let mut tail = pending.map(|item| &item.info).filter(|info| info.lsn > log_end);
        // The transaction's other slots may have finished the transaction without this vote or
        // decision (R41).
        if tail.clone().any(|info| is_vote_or_commit(&info.key))
            && !mutant!("a tail with a vote takes over")
        {
            return None;
        }
        tail.next().map(|first| Epoch(first.lsn.epoch()))
    }

    /// Returns whether a primary's slot has moved on since the tails that other copies offer.
    pub(super) fn offered_tails(&self, local: &LocalSlot, storage: &dyn Storage) -> Tails {
        let marks = &self.map.slot(local.slot()).marks.copies;
        let mut offers = marks.iter().filter(|mark| mark.offers_tail()).peekable();
        if offers.peek().is_none() {
            return Tails::None;
        }
        let last_write = local.last_write(storage);
        let is_last = |mark: &Mark| {
            last_write <= local.last_old_write(mark)
                && (self.has_refused_writes_since(local, mark.tail_in)
                    || mutant!("a tail takes over a slot that was writable"))
        };
        if offers.all(is_last) { Tails::Last } else { Tails::Overtaken }
    }

    /// Returns whether it is certain that no primary after the one of `epoch` has settled a write
    /// in this slot.
    fn has_refused_writes_since(&self, local: &LocalSlot, epoch: Epoch) -> bool {
        let Unwritten { terms, placements } = &self.lineage.unwritten;
        // A member stores the map before it serves in a term (R9). So a later term in the folder
        // may have served, even if the crash has lost that term's commit point.
        terms.get(&local.slot()).is_some_and(|term| *term <= epoch)
            && !self.may_take_writes(local)
            && *placements == self.map.placements()
    }
}

fn is_vote_or_commit(name: &[u8]) -> bool {
    matches!(name.strip_prefix(&PREFIX), Some([VOTE | COMMIT, ..]))
}
