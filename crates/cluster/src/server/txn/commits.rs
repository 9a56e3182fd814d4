//! Decides the outcome of a transaction in one place, its *home slot*, so that all slots agree
//! whichever server fails. The home slot records the commit, and reports it to slots that ask (R41,
//! R43).
//!
//! The home slot notifies the other slots on its own initiative only after its record is committed.
//! Otherwise a failover could leave half of the transaction.

use super::ledger_records::{place_record, place_tombstone};
use super::lock_table::{Committed, Holder};
use super::overdue::{TELL_EVERY, announcement_delay};
use super::steps::{Outcome, reply_with_record, reply_without_record};
use crate::event::{Refusal, Reply, WriteOutcome};
use crate::request_id::RequestId;
use crate::server::replication::Proposal;
use crate::server::requests::ChangeSize;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::txn::codec::Wire as _;
use crate::txn::ledger;
use crate::txn::ledger::commit_key;
use crate::txn::steps::{Answer, Commit, Edit, Name};
use crate::types::SlotId;
use crate::update::Purpose;

impl Server {
    /// Commits an attempt, unless it has lost its locks or its request was executed before.
    pub(super) fn commit_attempt(
        &mut self,
        slot: SlotId,
        mut commit: Commit,
        purpose: Purpose,
        cx: &mut Context<'_>,
    ) -> Result<Outcome, Refusal> {
        self.may_write(slot)?;
        let name = commit.name;
        if self.transactions.tables.get(&slot).is_some_and(|table| table.has_committed(name)) {
            return Ok(Outcome::Reports(Answer::Yes));
        }
        if let Some(answer) = self.why_not_commit(slot, &commit, cx.storage)? {
            self.release_unvoted_locks(slot, name);
            return Ok(Outcome::Reports(answer));
        }

        // Claim the disk space, and add the record that answers a repetition (R47).
        self.claim_for_commit(slot, &commit, purpose, cx.storage)?;
        if let Some(request) = commit.request
            && let Some((reply, until_ms)) = &commit.reply
        {
            commit.edits.push((slot, ledger::reply_record(request.into(), reply, *until_ms)));
        }

        // Write the decision. A standalone server without votes writes the changes of all slots at
        // once.
        let written = if self.has_votes_for(&commit) {
            self.commit_home(slot, commit, cx)
        } else {
            self.commit_all_slots(commit, cx)
        };
        let outcome = match written {
            // Some of the records may be in the log, and take effect after a restart. So the commit
            // must not be reported as refused (R11).
            Err(Refusal::Failed) if self.config.is_standalone => Outcome::Immediate(Reply::Unknown),
            written => written?,
        };
        self.release_unvoted_locks(slot, name);
        self.transactions.counts.commit_count += 1;
        Ok(outcome)
    }

    /// Ends an attempt's locks in its home slot. If the attempt has voted there (R193), the locks
    /// remain until that vote is resolved like any other.
    fn release_unvoted_locks(&mut self, home: SlotId, name: Name) {
        if self.transactions.tables.get(&home).is_none_or(|table| table.vote_of(name).is_none()) {
            self.release_locks(home, name);
        }
    }

    /// Answers a commit that must no longer take effect, but may already have done so (R177).
    pub(super) fn recall_attempt(
        &mut self,
        slot: SlotId,
        commit: Commit,
        cx: &mut Context<'_>,
    ) -> Result<Outcome, Refusal> {
        // First make sure that the attempt cannot commit: revoke its locks or, if it has voted in
        // this slot, its right to commit. `commit_attempt` then only reports whether it has
        // committed before.
        let table = self.transactions.tables.get_mut(&slot);
        match table.and_then(|table| table.vote_of_mut(commit.name)) {
            Some(open) => open.commit_right = None,
            None => self.revoke_locks(slot, commit.name),
        }
        self.commit_attempt(slot, commit, Purpose::Any, cx)
    }

    /// Returns whether the other slots of a commit have voted. In a cluster this is assumed. On a
    /// standalone server it is enough to check the first slot: either all have voted or none, and a
    /// vote is dropped only when its attempt can no longer commit.
    fn has_votes_for(&self, commit: &Commit) -> bool {
        let vote_in = |slot| self.transactions.tables.get(slot)?.vote_of(commit.name);
        !self.config.is_standalone || commit.others.first().and_then(vote_in).is_some()
    }

    /// Claims space on full disks for a commit's changes, its commit record and its reply (R65).
    /// Deletes without a commit record need no claim.
    fn claim_for_commit(
        &mut self,
        home: SlotId,
        commit: &Commit,
        purpose: Purpose,
        storage: &mut dyn Storage,
    ) -> Result<(), Refusal> {
        let has_record = !commit.others.is_empty() && self.has_votes_for(commit);
        let edits = commit.edits.iter().filter(|(_, edit)| edit.is_record());
        if !has_record && edits.clone().all(|(_, edit)| edit.value.is_none()) {
            return Ok(());
        }
        let record_len = Edit::HEAD_LEN + size_of_val(&commit.others[..]);
        let reply_len = commit.reply.as_ref().map_or(0, |(reply, _)| reply.len());
        let sizes = edits.map(|(slot, edit)| ChangeSize::of(*slot, edit));
        self.claim_space(home, sizes, record_len + reply_len, purpose, storage)
    }

    /// Returns the answer to an attempt that must not commit: `Repeated` if its request was
    /// executed before, or `No` if it fails the checks of `still_holds`. `None`: it may commit.
    fn why_not_commit(
        &self,
        home: SlotId,
        commit: &Commit,
        storage: &mut dyn Storage,
    ) -> Result<Option<Answer>, Refusal> {
        if let Some(request) = commit.request.map(RequestId::from) {
            let kept = if commit.reply.is_some() {
                self.kept_reply(home, request, storage)
            } else {
                Ok(None)
            };
            // A standalone server has no request entry, so only the reply's record shows a
            // repetition. If that record cannot be read, the commit is refused.
            let is_needed =
                self.config.is_standalone && !mutant!("an unreadable reply taken for none");
            let kept = if is_needed { kept? } else { kept.unwrap_or_default() };
            let is_repeated = self.is_repeated(home, request, storage) || kept.is_some();
            if is_repeated && !mutant!("a repeated request committed again") {
                return Ok(Some(Answer::Repeated(kept)));
            }
        }
        let home_vote = self.transactions.tables.get(&home).and_then(|it| it.vote_of(commit.name));
        if let Some(open) = home_vote {
            let has_right =
                open.commit_right.is_some() || mutant!("a home's vote commits after a no");
            return Ok(if has_right && commit.edits.is_empty() { None } else { Some(Answer::No) });
        }
        let holds =
            |slot: &SlotId| self.still_holds(*slot, commit.name, edits_in(commit, *slot), storage);
        // If the other slots have not voted, their locks are checked here.
        let unvoted = if self.has_votes_for(commit) { &[] } else { &commit.others[..] };
        if holds(&home) && unvoted.iter().all(holds) { Ok(None) } else { Ok(Some(Answer::No)) }
    }

    /// Appends the decision: the home slot's changes, and the record that the other slots may ask
    /// for.
    fn commit_home(
        &mut self,
        slot: SlotId,
        commit: Commit,
        cx: &mut Context<'_>,
    ) -> Result<Outcome, Refusal> {
        let Commit { name, request, others, edits, .. } = commit;
        // If there are no other slots, none will ask for the outcome, so no commit record is
        // needed.
        let place = if others.is_empty() { None } else { Some(self.place_for_commit(slot)?) };
        let mut proposals = Vec::with_capacity(edits.len() + 1);
        proposals.extend(edits.into_iter().map(|(_, edit)| Proposal::from(edit)));
        if let Some(place) = place
            && !mutant!("a commit kept in memory only")
        {
            proposals.push(place_record(commit_key(place), (name, others.clone()).to_bytes()));
        }
        let Some(first) = proposals.first_mut() else { return Ok(Outcome::Reports(Answer::Yes)) };
        first.request = request.map(|request| WriteOutcome::Replaced.request(request));
        let lsn = self.write_step(slot, proposals, cx)?;
        if let Some(place) = place {
            let due_at = cx.now + announcement_delay(&others);
            let table = self.transactions.tables.get_or_add(slot);
            table.commits.fill(place, Committed { name, others, lsn, due_at });
            table.tidy_at = cx.now + TELL_EVERY;
        }
        Ok(Outcome::Written(lsn))
    }

    /// Returns a free *place* (a numbered record, see `places`) for a commit.
    fn place_for_commit(&self, slot: SlotId) -> Result<usize, Refusal> {
        self.transactions.tables.get(&slot).map_or(Ok(0), |table| table.commits.first_free())
    }

    /// Writes the changes of a standalone server as one atomic batch, and ends the locks in the
    /// other slots. No votes are needed.
    fn commit_all_slots(
        &mut self,
        commit: Commit,
        cx: &mut Context<'_>,
    ) -> Result<Outcome, Refusal> {
        let Commit { name, others, edits, .. } = commit;
        let all: Vec<_> = edits.into_iter().map(|(slot, edit)| (slot, edit.into())).collect();
        let written = self.write_standalone(all.iter().map(|(slot, it)| (*slot, it)), cx);
        if matches!(written, Ok(()) | Err(Refusal::Failed)) {
            for slot in others {
                self.release_locks(slot, name);
            }
        }
        written.map(|()| Outcome::Immediate(reply_with_record()))
    }

    /// Answers a slot that asks whether an attempt is committed. The answer is `Undecided` while
    /// the attempt may still commit. Before answering `No`, the home slot ends the attempt's locks,
    /// so that no late commit can follow (R41).
    pub(super) fn decide(&mut self, slot: SlotId, name: Name, cx: &Context<'_>) -> Outcome {
        let Some(table) = self.transactions.tables.get_mut(&slot) else {
            return Outcome::Reports(Answer::No);
        };
        if table.has_committed(name) {
            return Outcome::Reports(Answer::Yes);
        }
        if mutant!("a no that leaves the locks standing") {
            return Outcome::Reports(Answer::No);
        }
        if let Some(open) = table.vote_of_mut(name) {
            if open.commit_right > Some(cx.now) {
                return Outcome::Immediate(reply_without_record(Answer::Undecided));
            }
            open.commit_right = None;
            return Outcome::Reports(Answer::No);
        }
        // On a standalone server the coordinator is in this process, so expired locks do not mean
        // that it is gone. It may be late because of a slow sync.
        let may_commit = |holder: &Holder| self.config.is_standalone || !holder.has_expired(cx.now);
        if table.holder(name).is_some_and(may_commit) {
            return Outcome::Immediate(reply_without_record(Answer::Undecided));
        }
        self.revoke_locks(slot, name);
        Outcome::Reports(Answer::No)
    }

    /// Returns the attempts whose commit records are committed and not yet forgotten (R129).
    pub(crate) fn committed_attempts(&self) -> Vec<Name> {
        let mut names = Vec::new();
        for (slot, table) in self.transactions.tables.iter() {
            let Some(local) = self.local_slot(slot) else { continue };
            let commits = table.commits.iter().filter(|it| it.lsn <= local.commit_point());
            names.extend(commits.map(|commit| commit.name));
        }
        names
    }

    /// Frees the place of a commit that all other slots have recorded (R43).
    pub(super) fn forget_commit(&mut self, slot: SlotId, name: Name) {
        let Some(table) = self.transactions.tables.get_mut(&slot) else { return };
        while let Some(place) = table.commits.position(|commit| commit.name == name) {
            table.commits.free(place);
        }
    }

    /// Deletes the records of forgotten commits, but only those after the last place in use,
    /// because places must have no gap.
    pub(super) fn delete_forgotten_commits(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(table) = self.transactions.tables.get(&slot) else { return };
        if self.may_write(slot).is_err() {
            return;
        }
        let tombstones = table.commits.free_tail().map(commit_key).map(place_tombstone).collect();
        if self.write_step(slot, tombstones, cx).is_ok() {
            self.transactions.tables.get_or_add(slot).commits.drop_free_tail();
        }
    }
}

/// Returns a commit's changes in one slot. They are sorted by slot.
fn edits_in(commit: &Commit, slot: SlotId) -> impl Iterator<Item = &Edit> {
    let first = commit.edits.partition_point(|(of, _)| *of < slot);
    commit.edits.iter().skip(first).take_while(move |(of, _)| *of == slot).map(|(_, edit)| edit)
}
