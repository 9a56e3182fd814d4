//! Keeps a cluster's backup from containing half of a transaction, by taking the backup at a time
//! without open votes (R49). A server first *marks* each slot by noting its epoch and last lsn, and
//! checks afterwards that the slot has had no vote since.
//!
//! | step, finished at all servers before the next | needed for |
//! |---|---|
//! | primaries grant no locks and take no votes, until the open ones are resolved | progress |
//! | each member *marks* the slots that it may read, and that have no open vote | safety |
//! | each server seals its files | |
//! | a copy is *whole* if it still may be read in the mark's epoch, and has had no vote since | safety |
//!
//! Only whole copies go into the backup. Suppose a whole copy contains changes of a transaction.
//! Then the transaction was committed before that copy was sealed, so its votes had reached all
//! members of their slots before the last step. A whole copy has had no vote since its mark. So in
//! every whole copy those votes are older than the mark, and resolved.
//!
//! A standalone server needs no pause, because its single copy contains the outcome of each of its
//! votes (R69).

use crate::server::replication::Newest;
use crate::server::server_machine::Server;
use crate::storage::Storage;
use crate::storage_types::Entry;
use crate::txn::ledger::FIRST_VOTE;
use crate::types::{Epoch, Lsn, SlotId, Time};

/// A slot without an open vote, with its epoch and the lsn of its last record.
pub type Mark = (SlotId, Epoch, Lsn);

impl Server {
    /// Grants no locks and accepts no votes before `until`. An attempt that asks to vote meanwhile
    /// must restart. Has no effect on a standalone server.
    pub fn pause_votes(&mut self, until: Time) {
        if !self.config.is_standalone {
            self.transactions.votes_paused_until = until;
        }
    }

    /// Returns whether a slot that this server leads has a vote that is open, or whose resolution
    /// is not committed yet. Always `false` on a standalone server.
    #[must_use]
    pub fn awaits_resolutions(&self, storage: &dyn Storage) -> bool {
        let led = self.local_slots.iter().filter(|local| local.primary().is_some());
        let mut first_votes = led.filter_map(|local| local.newest(&FIRST_VOTE, storage));
        !self.config.is_standalone && first_votes.any(|vote| vote.is_live || vote.is_pending)
    }

    /// Marks the slots that this server may read, and that have no open vote, pending or published.
    /// A standalone server also marks slots with votes.
    #[must_use]
    pub fn mark_slots(&self, now: Time, storage: &dyn Storage) -> Vec<Mark> {
        let mut marks = Vec::new();
        for local in &self.local_slots {
            let last = local.pending.last().unwrap_or_default().max(local.commit_point());
            let mark = (local.slot(), local.epoch(), last);
            if self.is_whole(mark, now, storage) {
                marks.push(mark);
            }
        }
        marks
    }

    /// Returns whether this server's copy of a marked slot may go into the backup: the epoch is
    /// unchanged, the server may read the slot now, and the slot has had no open vote since the
    /// mark. On a standalone server votes do not matter.
    #[must_use]
    pub fn is_whole(&self, mark: Mark, now: Time, storage: &dyn Storage) -> bool {
        let (slot, epoch, last) = mark;
        let Some(local) = self.local_slot(slot) else { return false };
        if local.epoch() != epoch {
            return false;
        }
        let vote = local.newest(&FIRST_VOTE, storage).map(Newest::entry);
        let has_no_vote = vote.is_none_or(|vote| !vote.is_live)
            && Entry::version(vote, || storage.horizon(slot)) <= last;
        (has_no_vote || self.config.is_standalone)
            && !self.has_stopped()
            && self.may_read(slot, now).is_ok()
    }
}
