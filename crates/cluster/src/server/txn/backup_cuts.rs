//! Lets a cluster's backup be cut at a moment without open votes (R49).
//!
//! | step, at all servers before the next | it serves |
//! |---|---|
//! | primaries grant no locks and take no votes, until the open ones are resolved | progress |
//! | each member *marks* the slots that it may read, and that have no open vote | safety |
//! | each server seals its files | |
//! | a slot is *whole* if it still may be read in that epoch, and has had no vote since | safety |
//!
//! A transaction with changes in a whole copy was committed before that copy was sealed, so all its
//! votes had reached all members before their last step. In every whole copy they are therefore older
//! than the mark, and resolved.

use crate::server::requests::writes::{Newest, newest};
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::storage_types::Entry;
use crate::txn::ledger::FIRST_VOTE;
use crate::types::{Epoch, Lsn, SlotId, Time};

/// A slot without an open vote, with its epoch and the lsn of its last record.
pub type Mark = (SlotId, Epoch, Lsn);

impl Server {
    /// Grants no locks and takes no votes before `until`. An attempt that wants to vote begins again.
    pub fn pause_votes(&mut self, until: Time) {
        self.votes_paused_until = until;
    }

    /// Returns whether a slot that it leads has a vote whose end is not at all members.
    #[must_use]
    pub fn awaits_resolutions(&self, storage: &dyn Storage) -> bool {
        let led = self.replicas.iter().filter(|replica| replica.primary().is_some());
        led.filter_map(|it| newest(it, &FIRST_VOTE, storage)).any(|it| it.is_live || it.is_pending)
    }

    /// Marks the slots that it may read, and that have no open vote, pending or published.
    #[must_use]
    pub fn mark_slots(&self, now: Time, storage: &dyn Storage) -> Vec<Mark> {
        let marks = self
            .replicas
            .iter()
            .map(|it| (it.slot, it.epoch, it.pending.last().unwrap_or_default().max(it.commit)));
        marks.filter(|mark| self.is_whole(*mark, now, storage)).collect()
    }

    /// Returns whether it has been a member since a mark, and the slot has had no open vote.
    #[must_use]
    pub fn is_whole(&self, (slot, epoch, last): Mark, now: Time, storage: &dyn Storage) -> bool {
        let Some(replica) = self.replica(slot).filter(|it| it.epoch == epoch) else { return false };
        let vote = newest(replica, &FIRST_VOTE, storage).map(Newest::entry);
        let has_no_vote = vote.is_none_or(|vote| !vote.is_live)
            && Entry::version(vote, || storage.horizon(slot)) <= last;
        has_no_vote && !self.has_stopped() && self.may_read(slot, now).is_ok()
    }
}
