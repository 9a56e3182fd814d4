//! Executes the steps of transactions at a slot's primary (R40, R41, R43).
//!
//! | step | it appends, as one atomic batch |
//! |---|---|
//! | stage | pages to which no head leads yet |
//! | vote | the vote, or a part of it |
//! | commit | the home slot's changes, the commit record and the request id |
//! | resolve | the vote's changes if it is committed, and the vote's end |
//!
//! An answer without a record tells what is stored. So it waits until all pending records of the
//! slot are committed, and needs the leases (R13).

use super::vote_resolution::Decision;
use crate::event::{Ask, OpId, Refusal, Reply};
use crate::server::requests::{Begun, ClientOperation};
use crate::server::server_machine::{Context, Server};
use crate::txn::ledger::Vote;
use crate::txn::steps::{Answer, Step, VotePart};
use crate::types::{Bytes, Lsn, SlotId, Time};
use crate::update::Purpose;

/// How a step has ended.
pub(super) enum Done {
    /// With a reply that waits for nothing.
    Now(Reply),
    /// With an answer that tells what is stored.
    Told(Answer),
    /// With records, whose commit means yes.
    Written(Lsn),
    /// It waits for a key.
    Later,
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
            // Nobody sends these again soon, so they wait for leases that are on their way.
            Step::Decide(_) | Step::Resolve(_, true) => Some(step.clone()),
            _ => None,
        };
        match self.execute_step(slot, op, step, Purpose::Any, cx)? {
            Done::Now(reply) => Ok(Begun::Answered(reply)),
            Done::Told(answer) => self.tell(slot, op, answer, retry, cx.now),
            Done::Written(_) if self.config.is_standalone => {
                Ok(Begun::Answered(reply_with_record()))
            }
            Done::Written(_) if mutant!("a step answered before its record is committed") => {
                Ok(Begun::Answered(reply_with_record()))
            }
            Done::Written(lsn) => {
                self.reply_after_commit(slot, lsn, op, reply_with_record());
                Ok(Begun::Waits)
            }
            Done::Later => Ok(Begun::Waits),
        }
    }

    fn execute_step(
        &mut self,
        slot: SlotId,
        op: OpId,
        step: Step,
        purpose: Purpose,
        cx: &mut Context<'_>,
    ) -> Result<Done, Refusal> {
        match step {
            Step::Look(read) => self.read_without_locks(slot, op, read, cx),
            Step::Lock(lock) => {
                self.ask_for_locks(slot, op, lock, cx.now);
                Ok(Done::Later)
            }
            Step::Renew(name) => {
                if let Some(table) = self.transactions.tables.get_mut(&slot) {
                    table.renew(name, cx.now);
                    self.probe_followers(slot, cx);
                }
                Ok(Done::Told(Answer::Yes))
            }
            Step::Prolong(name) => {
                if let Some(table) = self.transactions.tables.get_mut(&slot) {
                    table.prolong(name, cx.now);
                    self.transactions.prolonged_at = Some(cx.now);
                    self.probe_followers(slot, cx);
                }
                Ok(Done::Now(reply_without_record(Answer::Yes)))
            }
            Step::Stage(name, owner, pages) => self.stage(slot, name, &owner, pages, purpose, cx),
            Step::Vote(name, home, edits) => self.vote(slot, name, home, edits, purpose, cx),
            Step::VotePart(name, home, VotePart { read, edits }) => {
                self.vote_part(slot, Vote { name, home, read, edits }, purpose, cx)
            }
            Step::Commit(commit) => self.commit_attempt(slot, commit, purpose, cx),
            Step::Drain(step) => self.execute_step(slot, op, *step, Purpose::Drain, cx),
            Step::Timed(shown_us, purpose, step) => {
                // The next grant may come before the commit, so the time counts from now on.
                self.note_shown_time(shown_us, cx.storage);
                self.execute_step(slot, op, *step, purpose, cx)
            }
            Step::Wait(report) => Ok(self.begin_wait(slot, report, cx.now)),
            Step::EndWait(report) => Ok(self.end_wait(slot, report)),
            Step::Resolve(name, is_committed) => {
                let decision = if is_committed { Decision::Committed } else { Decision::Aborted };
                self.resolve(slot, name, decision, cx)
            }
            Step::Decide(name) => Ok(self.decide(slot, name, cx)),
            Step::Forget(name) => {
                self.forget_commit(slot, name);
                Ok(Done::Now(reply_without_record(Answer::Yes)))
            }
        }
    }

    /// Gives an answer that tells what is stored, once the slot's pending records are committed. If
    /// leases are missing for a moment, `retry` is executed when they have come.
    fn tell(
        &mut self,
        slot: SlotId,
        op: OpId,
        answer: Answer,
        retry: Option<Step>,
        now: Time,
    ) -> Result<Begun, Refusal> {
        let pending = self.replica(slot).and_then(|replica| replica.pending.last());
        if pending.is_some() && self.disk.has_failed() {
            // Those records are never committed, and may count after a restart (R11).
            return Err(Refusal::Broken);
        }
        let reply = reply_without_record(answer);
        if mutant!("a step answered without commit and leases") {
            return Ok(Begun::Answered(reply));
        }
        let Some(step) = retry else { return self.report_state(op, slot, pending, reply, now) };
        let asked = ClientOperation { op, key: Bytes::default(), ask: Ask::Step(Box::new(step)) };
        self.report_state_or_wait(slot, asked, pending, reply, now)
    }

    /// Returns whether this server serves the slot's transactions. An attempt must be able to end
    /// when the slot takes no new writes, or it would keep its keys locked in other slots.
    pub(super) fn may_take_steps(&self, slot: SlotId) -> Result<(), Refusal> {
        match self.may_write(slot) {
            Err(Refusal::FewCopies | Refusal::Busy | Refusal::Broken) => Ok(()),
            other => other,
        }
    }
}
