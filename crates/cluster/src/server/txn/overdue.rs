//! Finishes transactions whose coordinator has gone silent (R41, R43).
//!
//! A slot with an old vote asks the home slot for the outcome, and a home slot with an old commit
//! sends the outcome to the other slots. So no coordinator has to come back.

use std::time::Duration;

use super::lock_table::LockTable;
use crate::event::Action;
use crate::server::replication::LocalSlot;
use crate::server::server_machine::{Context, Server};
use crate::txn::ledger::Vote;
use crate::txn::settlement::Settlement;
use crate::txn::steps::Edit;
use crate::types::{Lsn, SlotId, Time};

/// How often the home slot is asked about an old vote, and how often all tables are checked.
pub(super) const ASK_EVERY: Duration = Duration::from_millis(100);

/// How long the home slot waits for the coordinator to report that a commit is resolved everywhere.
/// After that the home slot resolves the other slots' votes itself (R43).
pub(super) const TELL_EVERY: Duration = Duration::from_secs(1);

/// The maximum number of votes that one check asks about, and the maximum bytes of their changes.
/// Resolutions wait for no credit, so the resolutions of a large transaction must not all come at
/// once (R62).
const ASKED_COUNT_MAX: usize = 512;
const ASKED_LEN_MAX: usize = 4 << 20;

/// Expired locks that no other request has taken are removed this long after their expiry.
const UNWANTED_FOR: Duration = Duration::from_secs(30);

impl Server {
    /// Settles old votes and commits, and removes the locks and tables that are no longer needed.
    pub(crate) fn settle_overdue_transactions(&mut self, cx: &mut Context<'_>) {
        if cx.now.since(self.transactions.checked_at) < ASK_EVERY {
            return;
        }
        self.transactions.checked_at = cx.now;
        self.forget_old_diversions();
        self.forget_old_waits(cx.now);
        self.ask_about_votes(cx);
        let mut untidy = Vec::new();
        for (slot, table) in self.transactions.tables.iter_mut() {
            let commit_point =
                self.local_slots.get(usize::from(slot.index())).map(LocalSlot::commit_point);
            table.resolving.retain(|vote| Some(vote.lsn) > commit_point);
            end_abandoned_locks(table, cx.now);
            announce_commits(slot, commit_point, table, cx);
            // Check the waiting requests again, because the locks that they wait for may have
            // expired.
            if !table.candidates.is_empty() {
                self.transactions.grants_due.insert(slot);
            }
            if table.tidy_at <= cx.now && !table.commits.free_tail().is_empty() {
                untidy.push(slot);
            }
        }
        for slot in untidy {
            self.delete_forgotten_commits(slot, cx);
        }
        self.forget_ended_listings();
        self.transactions.tables.remove_empty();
    }

    /// Asks the home slots about the open votes that have been due for longest.
    fn ask_about_votes(&mut self, cx: &mut Context<'_>) {
        let mut due = Vec::new();
        for (slot, table) in self.transactions.tables.iter_mut() {
            let votes = table.open_votes_mut().filter(|open| open.due_at <= cx.now);
            due.extend(votes.map(|open| (slot, open)));
        }
        due.sort_by_key(|(_, open)| open.due_at);
        let mut len = 0;
        for (slot, open) in due.into_iter().take(ASKED_COUNT_MAX) {
            open.due_at = cx.now + ASK_EVERY;
            let Vote { name, home, ref edits, .. } = open.vote;
            cx.actions.push(Action::Settle(Settlement::Decide { name, home, slot }));
            len += edits.iter().map(Edit::byte_len).sum::<usize>();
            if len >= ASKED_LEN_MAX {
                break;
            }
        }
    }
}

/// Returns how long a home slot waits before it sends a commit to all voters at once. The wait
/// grows with their number, so that many voters have time to ask by themselves, a few at a time.
pub(super) fn announcement_delay(voters: &[SlotId]) -> Duration {
    TELL_EVERY * u32::try_from(1 + voters.len() / ASKED_COUNT_MAX).unwrap_or(1)
}

/// Ends the locks that expired long ago, and that no request has wanted since.
fn end_abandoned_locks(table: &mut LockTable, now: Time) {
    let mut abandoned = Vec::new();
    for (name, holder) in table.holders() {
        if holder.open_vote.is_none() && holder.expires_at + UNWANTED_FOR <= now {
            abandoned.push(name);
        }
    }
    for name in abandoned {
        table.release(name);
    }
}

/// Asks the other slots to resolve their votes for the commits that are due.
fn announce_commits(
    home: SlotId,
    commit_point: Option<Lsn>,
    table: &mut LockTable,
    cx: &mut Context<'_>,
) {
    for commit in table.commits.iter_mut() {
        // Announce only a committed decision, because a failover may still undo a pending record
        // (R41).
        let is_decided =
            Some(commit.lsn) <= commit_point || mutant!("a pending commit told to the others");
        if is_decided && commit.due_at <= cx.now {
            commit.due_at = cx.now + announcement_delay(&commit.others);
            cx.actions.push(Action::Settle(Settlement::Resolve {
                name: commit.name,
                slots: commit.others.clone(),
                is_committed: true,
                home: Some(home),
            }));
        }
    }
}
