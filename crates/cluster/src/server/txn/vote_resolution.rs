//! Resolves a vote when its attempt has ended: applies or drops its changes, and frees its place
//! and its keys (R41).
//!
//! A vote is resolved even on a full disk and below `--min-copies`. Otherwise one slot's trouble
//! would keep the keys of other slots locked.

use super::ledger_records::{place_record, place_tombstone};
use super::lock_table::LockTable;
use super::places::Places;
use super::steps::Outcome;
use crate::event::Refusal;
use crate::server::replication::Proposal;
use crate::server::server_machine::{Context, Server};
use crate::txn::ledger::vote_key;
use crate::txn::steps::{Answer, Edit, Name};
use crate::types::SlotId;

/// How an attempt has ended.
#[derive(Clone, Copy)]
pub(super) enum Decision {
    Committed,
    Aborted,
}

impl Server {
    /// Ends an attempt's locks and its vote in a slot. The answer is yes if the attempt had either.
    /// If the vote has several parts, only the next part is resolved, and the answer is `Undecided`
    /// while more remain (R69).
    pub(super) fn resolve(
        &mut self,
        slot: SlotId,
        name: Name,
        decision: Decision,
        cx: &mut Context<'_>,
    ) -> Result<Outcome, Refusal> {
        let Some(table) = self.transactions.tables.get_mut(&slot) else {
            return Ok(Outcome::Reports(Answer::No));
        };
        refuse_candidates(table, name, cx);
        let Some(open) = table.vote_of(name) else {
            let had_locks = self.release_locks(slot, name) || mutant!("lost locks called intact");
            return Ok(Outcome::Reports(if had_locks { Answer::Yes } else { Answer::No }));
        };
        let place = open.place;
        let is_last_part = open.part_count() == 1;
        let edits = match decision {
            Decision::Committed => &open.vote.edits[..],
            Decision::Aborted => &[],
        };
        let proposals = resolving_batch(edits, place, table.votes());
        let lsn = self.write_step(slot, proposals, cx)?;
        self.transactions.tables.get_or_add(slot).close(place, lsn);
        self.wake_lock_waiters(slot);
        Ok(if is_last_part { Outcome::Written(lsn) } else { Outcome::Reports(Answer::Undecided) })
    }
}

/// Refuses the requests for locks of an attempt that has ended.
fn refuse_candidates(table: &mut LockTable, name: Name, cx: &mut Context<'_>) {
    table.candidates.retain(|rank, candidate| {
        if rank.name == name {
            cx.refuse(candidate.op, Refusal::Stopped);
        }
        rank.name != name
    });
}

/// Returns the atomic batch that applies `edits` and frees a vote's place.
fn resolving_batch(edits: &[Edit], place: usize, votes: &Places<Name>) -> Vec<Proposal> {
    let deleted = votes.free_tail_without(place);
    let mut proposals = Vec::with_capacity(edits.len() + 1 + deleted.len());
    proposals.extend(edits.iter().cloned().map(Proposal::from));
    if !deleted.contains(&place) {
        // A later place is in use, so this one keeps an empty record and leaves no gap.
        proposals.push(place_record(vote_key(place), Vec::new()));
    }
    proposals.extend(deleted.map(vote_key).map(place_tombstone));
    proposals
}
