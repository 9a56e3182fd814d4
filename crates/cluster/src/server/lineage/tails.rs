//! Decides whether a returning copy's *tail* may take effect (R181). A tail is the pending records
//! beyond the end of a restarted primary's log.
//!
//! ```text
//! the primary's log    a b c
//! the returning copy   a b c d e     d and e are its tail
//! ```
//!
//! If the primary's disk was restored from an old image, clients were told that `d` and `e` are
//! done. After an ordinary crash they were told nothing. The disks look the same in both cases. So
//! a tail may take effect only if that is correct in both: the outcome of its writes must still be
//! *unknown* to clients (P3).
//!
//! It is not enough that the primary has no later record, because a slot that accepts writes can
//! reveal an outcome without writing one. The slot may answer a repeated `put` with a failed
//! condition, or a repeated commit with *no*. A flush or a placement change may find no key in the
//! slot. So the slot must have refused all writes since the tail, as it does while its only member
//! lacks a second copy (R150).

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
    /// For each such slot, its term according to the map that was in the data folder at the start.
    terms: BTreeMap<SlotId, Epoch>,
    /// The placements of the databases according to that map.
    placements: Placements,
}

impl Server {
    /// Remembers the terms of this member's slots, as the map in its data folder has them.
    pub(super) fn note_terms_in_folder(&mut self) {
        let held = self.map.slots().filter(|(_, listed)| listed.is_member(self.me()));
        let terms = held.map(|(slot, listed)| (slot, listed.term)).collect();
        self.lineage.unwritten = Unwritten { terms, placements: self.map.placements() };
    }

    /// Removes a slot from `Unwritten` if it may accept writes now. It cannot if this server has
    /// not served it yet, or is its only member and refuses writes.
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

    /// Returns the epoch in which the tail of this server's copy begins, if the server may *offer*
    /// the tail: propose to the primary that this copy takes the slot over.
    pub(super) fn tail_to_offer(&self, slot: SlotId) -> Option<Epoch> {
        let marks = &self.map.slot(slot).marks;
        if !self.map.allows(Feature::TailsSetAside) || marks.is_disputed() {
            return None;
        }
        let log_end = marks.of(self.me())?.log_end;
        let pending = self.local_slot(slot)?.pending.iter();
        let mut tail = pending.map(|item| &item.info).filter(|info| info.lsn > log_end);
        // Never offer a tail with a transaction's vote or decision, because the transaction's other
        // slots may have finished the transaction without that record (R41).
        if tail.clone().any(|info| is_vote_or_commit(&info.key))
            && !mutant!("a tail with a vote takes over")
        {
            return None;
        }
        tail.next().map(|first| Epoch(first.lsn.epoch()))
    }

    /// Returns whether other copies offer tails to this primary, and whether the slot may have
    /// accepted a write since those tails.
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

    /// Returns whether it is certain that the slot has refused all writes under every primary after
    /// the primary of `epoch`.
    fn has_refused_writes_since(&self, local: &LocalSlot, epoch: Epoch) -> bool {
        let Unwritten { terms, placements } = &self.lineage.unwritten;
        // A member stores the map before it serves in a term (R9). So if the stored map has a term
        // after `epoch`, the slot may have accepted writes in that term, even if the crash has lost
        // the term's commit point.
        terms.get(&local.slot()).is_some_and(|term| *term <= epoch)
            && !self.may_take_writes(local)
            && *placements == self.map.placements()
    }
}

fn is_vote_or_commit(name: &[u8]) -> bool {
    matches!(name.strip_prefix(&PREFIX), Some([VOTE | COMMIT, ..]))
}
