//! Executes the steps that a transaction's coordinator sends to a slot's primary, and answers each
//! only when a failover cannot make the answer untrue (R40, R41, R43).
//!
//! | step | it appends, as one atomic batch |
//! |---|---|
//! | stage | pages that no head refers to yet |
//! | vote | the vote, or a part of it |
//! | commit | the home slot's changes, the commit record and the request id |
//! | resolve | the vote's changes if it is committed, and the vote's end |
//!
//! An answer that reports what is stored, without appending a record, waits until all pending
//! records of the slot are committed, and needs the leases (R13). Answers that promise nothing
//! durable, such as a grant of locks or a refused vote, wait for neither.

use super::listing_locks::HolderId;
use super::vote_resolution::Decision;
use crate::event::{Ask, OpId, Refusal, Reply};
use crate::server::requests::{Begun, ClientOperation};
use crate::server::server_machine::{Context, Server};
use crate::txn::ledger::Vote;
use crate::txn::steps::{Answer, Step, VotePart};
use crate::types::{Bytes, Lsn, SlotId, Time};
use crate::update::Purpose;
use crate::write::Durability;

/// How a step has ended.
pub(super) enum Outcome {
    /// The step has a reply that is sent at once.
    Immediate(Reply),
    /// The step has an answer that reports what is stored, and so needs the leases.
    Reports(Answer),
    /// The step has appended records. The answer is yes when they are committed.
    Written(Lsn),
    /// The step waits for a locked key, or for its locks to be granted.
    Waits,
}

/// Returns the reply to a step that has written nothing.
pub(super) fn reply_without_record(answer: Answer) -> Reply {
    Reply::Answered { answer: Box::new(answer), has_written: false }
}

/// Returns the reply to a step whose records are committed.
pub(super) fn reply_with_record() -> Reply {
    Reply::Answered { answer: Box::new(Answer::Yes), has_written: true }
}

impl Server {
    /// Begins a step, and returns its reply unless that must wait.
    pub(crate) fn take_step(
        &mut self,
        slot: SlotId,
        op: OpId,
        step: Step,
        cx: &mut Context<'_>,
    ) -> Result<Begun, Refusal> {
        self.may_take_steps(slot)?;
        let retry = match step {
            // No sender would repeat these steps soon after a refusal. So if leases are briefly
            // missing, the steps wait and run again.
            Step::Decide(_) | Step::Resolve(_, true) => Some(step.clone()),
            _ => None,
        };

        // Execute the step. Its outcome decides when it is answered.
        match self.execute_step(slot, op, step, Purpose::Any, cx)? {
            Outcome::Immediate(reply) => Ok(Begun::Answered(reply)),
            Outcome::Reports(answer) => self.tell(slot, op, answer, retry, cx.now),
            Outcome::Written(_) if self.config.is_standalone => {
                Ok(Begun::Answered(reply_with_record()))
            }
            Outcome::Written(_) if mutant!("a step answered before its record is committed") => {
                Ok(Begun::Answered(reply_with_record()))
            }
            Outcome::Written(lsn) => {
                self.reply_after_commit(slot, lsn, op, reply_with_record());
                Ok(Begun::Waits)
            }
            Outcome::Waits => Ok(Begun::Waits),
        }
    }

    fn execute_step(
        &mut self,
        slot: SlotId,
        op: OpId,
        step: Step,
        purpose: Purpose,
        cx: &mut Context<'_>,
    ) -> Result<Outcome, Refusal> {
        match step {
            // Reads and locks.
            Step::Look(read) => self.read_without_locks(slot, op, read, cx),
            Step::Lock(lock) => {
                self.ask_for_locks(slot, op, lock, None, cx.now);
                Ok(Outcome::Waits)
            }
            Step::LockListing(lock, listing) => {
                self.ask_for_locks(slot, op, lock, Some(listing), cx.now);
                Ok(Outcome::Waits)
            }
            Step::CheckListings(name) => self.check_listings(HolderId { slot, name }, cx.now),
            Step::Renew(name) => {
                if let Some(table) = self.transactions.tables.get_mut(&slot) {
                    table.renew(name, cx.now);
                    self.probe_secondaries(slot, cx);
                }
                Ok(Outcome::Reports(Answer::Yes))
            }
            Step::Prolong(name) => {
                if let Some(table) = self.transactions.tables.get_mut(&slot) {
                    table.prolong(name, cx.now);
                    self.transactions.prolonged_at = Some(cx.now);
                    self.probe_secondaries(slot, cx);
                }
                Ok(Outcome::Immediate(reply_without_record(Answer::Yes)))
            }
            // The writes of two-phase commit.
            Step::Stage(name, owner, pages) => self.stage(slot, name, &owner, pages, purpose, cx),
            Step::Vote(name, home, edits) => self.vote(slot, name, home, edits, purpose, cx),
            Step::VotePart(name, home, VotePart { read, edits }) => {
                self.vote_part(slot, Vote { name, home, read, edits }, purpose, cx)
            }
            Step::Commit(commit) => self.commit_attempt(slot, commit, purpose, cx),
            Step::Recall(commit) => self.recall_attempt(slot, commit, cx),
            // Steps that add a purpose, a time or a durability to another step.
            Step::Drain(step) => self.execute_step(slot, op, *step, Purpose::Drain, cx),
            Step::Timed(shown_us, purpose, step) => {
                // The next locks may be granted before this step's record is committed, so its time
                // is noted now (R89).
                self.note_shown_time(shown_us, cx.storage);
                self.execute_step(slot, op, *step, purpose, cx)
            }
            Step::RelaxedCommit(database, shown_us, purpose, commit) => {
                self.note_shown_time(shown_us.unwrap_or(0), cx.storage);
                let outcome = self.commit_attempt(slot, commit, purpose, cx)?;
                if let Outcome::Written(lsn) = outcome {
                    self.relax(slot, lsn, Durability::Relaxed(database));
                }
                Ok(outcome)
            }
            // Blocked clients.
            Step::Wait(report) => Ok(self.begin_wait(slot, report, cx.now)),
            Step::EndWait(report) => Ok(self.end_wait(slot, report)),
            // The end of an attempt.
            Step::Resolve(name, is_committed) => {
                let decision = if is_committed { Decision::Committed } else { Decision::Aborted };
                self.resolve(slot, name, decision, cx)
            }
            Step::Decide(name) => Ok(self.decide(slot, name, cx)),
            Step::Forget(name) => {
                self.forget_commit(slot, name);
                Ok(Outcome::Immediate(reply_without_record(Answer::Yes)))
            }
        }
    }

    /// Sends an answer that reports what is stored, once the slot's pending records are committed.
    /// If leases are briefly missing, `retry` is executed when they have arrived.
    fn tell(
        &mut self,
        slot: SlotId,
        op: OpId,
        answer: Answer,
        retry: Option<Step>,
        now: Time,
    ) -> Result<Begun, Refusal> {
        let pending = self.local_slot(slot).and_then(|local| local.pending.last());
        if pending.is_some() && self.disk.has_failed() {
            // A failed disk never commits the pending records, yet they may take effect after a
            // restart (R11). So what is stored cannot be reported.
            return Err(Refusal::Broken);
        }
        let reply = reply_without_record(answer);
        if mutant!("a step answered without commit and leases") {
            return Ok(Begun::Answered(reply));
        }
        let Some(step) = retry else { return self.report_state(op, slot, pending, reply, now) };
        let operation = ClientOperation::new(op, Bytes::default(), Ask::Step(Box::new(step)));
        self.report_state_or_wait(slot, operation, pending, reply, now)
    }

    /// Checks that this server serves the slot's transactions. It does so even if the slot accepts
    /// no new writes because it has too few copies, is busy, or its only disk has failed. An
    /// attempt must be able to end then, or it would keep its keys locked in other slots.
    pub(super) fn may_take_steps(&self, slot: SlotId) -> Result<(), Refusal> {
        match self.may_write(slot) {
            Err(Refusal::FewCopies | Refusal::Busy | Refusal::Broken) => Ok(()),
            other => other,
        }
    }
}
