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
//! votes had reached all members before their last step. In every whole copy they are therefore
//! older than the mark, and resolved.
//!
//! A standalone server needs no pause: its one copy has the outcome of each of its votes (R69).

use crate::server::replication::Newest;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::storage_types::Entry;
use crate::txn::ledger::FIRST_VOTE;
use crate::types::{Epoch, Lsn, SlotId, Time};

/// A slot without an open vote, with its epoch and the lsn of its last record.
pub type Mark = (SlotId, Epoch, Lsn);

impl Server {
    /// Grants no locks and takes no votes before `until`. An attempt that wants to vote begins
    /// again.
    pub fn pause_votes(&mut self, until: Time) {
        if !self.config.is_standalone {
            self.transactions.votes_paused_until = until;
        }
    }

    /// Returns whether a slot that it leads has a vote whose end is not at all members.
    #[must_use]
    pub fn awaits_resolutions(&self, storage: &dyn Storage) -> bool {
        let led = self.replicas.iter().filter(|replica| replica.primary().is_some());
        let mut first_votes = led.filter_map(|replica| replica.newest(&FIRST_VOTE, storage));
        !self.config.is_standalone && first_votes.any(|vote| vote.is_live || vote.is_pending)
    }

    /// Marks the slots that it may read, and that have no open vote, pending or published.
    #[must_use]
    pub fn mark_slots(&self, now: Time, storage: &dyn Storage) -> Vec<Mark> {
        let mut marks = Vec::new();
        for replica in &self.replicas {
            let last = replica.pending.last().unwrap_or_default().max(replica.commit_point());
            let mark = (replica.slot(), replica.epoch(), last);
            if self.is_whole(mark, now, storage) {
                marks.push(mark);
            }
        }
        marks
    }

    /// Returns whether it has been a member since a mark, and the slot has had no open vote.
    #[must_use]
    pub fn is_whole(&self, mark: Mark, now: Time, storage: &dyn Storage) -> bool {
        let (slot, epoch, last) = mark;
        let Some(replica) = self.replica(slot) else { return false };
        if replica.epoch() != epoch {
            return false;
        }
        let vote = replica.newest(&FIRST_VOTE, storage).map(Newest::entry);
        let has_no_vote = vote.is_none_or(|vote| !vote.is_live)
            && Entry::version(vote, || storage.horizon(slot)) <= last;
        (has_no_vote || self.config.is_standalone)
            && !self.has_stopped()
            && self.may_read(slot, now).is_ok()
    }
}
