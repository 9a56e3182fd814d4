//! A slot's primary: it appends new records, sends them to its followers and commits them (R10).
//!
//! ```text
//! propose ──▶ append here (pending) ──▶ prepare to every live follower
//!                    │                            │
//!                 durable here            acknowledged by every member
//!                    └──────────── commit ────────┘   publish, reply, send the commit point
//! ```
//!
//! If no other server holds the slot, a write takes a shorter path: see `direct_commits`.

use super::log::pending_info;
use super::replica::SlotEpoch;
use super::session_state::Meaning;
use super::waiters::Waiter;
use crate::event::{OpId, Reply};
use crate::rules::{commits, safe_reads, whole_groups, withdrawals};
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Refused;
use crate::txn::steps::Edit;
use crate::types::{Bytes, Lsn, Record, Request, ServerId, SlotId};

/// The contents of a new record, which gets its lsn when it is proposed.
pub(crate) struct Proposal {
    pub(crate) key: Bytes,
    pub(crate) value: Option<Bytes>,
    pub(crate) expires_at_ms: Option<u64>,
    pub(crate) request: Option<Request>,
}

impl Proposal {
    /// Returns a record that changes no key, and only carries a request id.
    pub(crate) fn request_only(request: Request) -> Self {
        Self { key: Bytes::from([]), value: None, expires_at_ms: None, request: Some(request) }
    }

    pub(crate) fn into_record(self, lsn: Lsn) -> Record {
        let Self { key, value, expires_at_ms, request } = self;
        Record { lsn, key, value, expires_at_ms, request }
    }
}

impl From<Edit> for Proposal {
    fn from(Edit { key, value, expires_at_ms }: Edit) -> Self {
        Self { key, value, expires_at_ms, request: None }
    }
}

impl Server {
    /// Gives a write the slot's next lsn, appends it, and sends it to every live follower, in one
    /// step.
    ///
    /// # Errors
    /// `Full` or `Failed`. Nothing was done.
    pub(crate) fn propose(
        &mut self,
        slot: SlotId,
        proposal: Proposal,
        cx: &mut Context<'_>,
    ) -> Result<Lsn, Refused> {
        let Some(replica) = self.replica_mut(slot) else { return Err(Refused::Failed) };
        let epoch = replica.epoch;
        replica.keep_first_commit_point(cx.storage);
        let Some(primary) = replica.primary_mut() else { return Err(Refused::Failed) };
        let lsn = epoch.lsn(primary.next);
        let record = proposal.into_record(lsn);
        let position = cx.storage.append(slot, &record)?;
        primary.next += 1;
        replica.pending.insert(pending_info(&record), position);
        self.disk.await_sync(slot, position);
        self.replicate(SlotEpoch { slot, epoch }, std::slice::from_ref(&record), lsn, cx);
        Ok(lsn)
    }

    /// Sends the new records of one lsn to every live follower.
    pub(super) fn replicate(
        &mut self,
        at: SlotEpoch,
        records: &[Record],
        lsn: Lsn,
        cx: &mut Context<'_>,
    ) {
        // A list of the followers would cost each write an allocation.
        let mut last = None;
        while let Some(id) = self.next_live_follower(at.slot, last) {
            self.send_prepared(id, at, records, lsn, cx);
            last = Some(id);
        }
        self.touched.insert(at.slot);
    }

    /// Returns the next live follower after `last`, by id.
    fn next_live_follower(&self, slot: SlotId, last: Option<ServerId>) -> Option<ServerId> {
        let followers = &self.replica(slot)?.primary()?.followers;
        let live = followers.iter().filter(|(_, follower)| follower.is_live());
        live.map(|(id, _)| *id).find(|id| last.is_none_or(|last| *id > last))
    }

    /// Sends records of one lsn to a follower. When the follower acknowledges them, everything in
    /// the log up to `upto` is durable there.
    pub(super) fn send_prepared(
        &mut self,
        to: ServerId,
        at: SlotEpoch,
        records: &[Record],
        upto: Lsn,
        cx: &mut Context<'_>,
    ) {
        let Some(replica) = self.replica(at.slot) else { return };
        let follower = replica.primary().and_then(|primary| primary.followers.get(&to));
        // The first commit point is sent together with the floors.
        let knows_commit =
            follower.is_some_and(|follower| follower.is_complete && follower.sent_commit.is_some());
        let commit = knows_commit.then_some(replica.commit);
        if self.send_records(to, at, commit, records, cx) {
            self.mark(to, at.slot, Meaning::Upto(upto), cx);
        }
    }

    /// Commits the records that are durable at every member, and sends the replies (R10).
    pub(crate) fn commit(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        // A moment needs the commit points of one instant (R128).
        if self.history.is_paused() {
            return self.history.defer_commit(slot);
        }
        let durable = self.disk.durable();
        let Some(replica) = self.replica_mut(slot) else { return };
        let Some(upto) = replica.committable(durable) else { return };
        let has_batch =
            replica.primary().is_some_and(|primary| primary.last_batch > replica.commit);
        self.events.commit(slot, upto);
        if has_batch {
            whole_groups::before_publishing(&self.permits, slot);
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        replica.publish_upto(upto, cx.storage);
        let reports_state =
            replica.primary().is_some_and(|primary| primary.waiters.has_reading_reply(upto));
        if replica.has_votes {
            withdrawals::before_voting(&self.permits, slot);
        }
        // Acknowledgements prove that the write is committed. They do not prove that this server
        // may still read (R13).
        let may_read = if safe_reads::needs_leases(reports_state) {
            self.may_read(slot, cx.now)
        } else {
            Ok(())
        };
        // The slot may have lost a copy since the write began.
        let lacks_copies = commits::is_on_too_few(self.lacks_copies(slot));
        let last_pending = self.replica(slot).and_then(|replica| replica.pending.last());
        let mut has_refused = false;
        let Some(primary) = self.primary_mut(slot) else { return };
        while let Some(waiter) = primary.waiters.pop_upto(upto) {
            let is_reading = waiter.reply.is_reading();
            // The commit of a later record proves that this server was still the primary when it
            // made the reply. A refusal could not be tried again behind that write (R30).
            let needs_leases = is_reading && upto <= waiter.newest;
            if needs_leases && let Err(refusal) = may_read {
                if let Some(later) = last_pending.filter(|lsn| *lsn > waiter.newest) {
                    primary.waiters.push(later, waiter);
                } else {
                    has_refused = true;
                    cx.refuse(waiter.op, refusal);
                }
            } else if !is_reading && lacks_copies {
                cx.reply(waiter.op, waiter.reply.given_up());
            } else {
                cx.reply(waiter.op, waiter.reply);
            }
        }
        if has_refused {
            self.note_refused_update(slot, cx.now);
        }
        self.replication.unsent_commits.insert(slot);
    }

    /// Replies to an operation when the record with this lsn is committed.
    pub(crate) fn reply_after_commit(&mut self, slot: SlotId, lsn: Lsn, op: OpId, reply: Reply) {
        let Some(replica) = self.replica_mut(slot) else { return };
        let newest = replica.pending.last().unwrap_or(lsn);
        if let Some(primary) = replica.primary_mut() {
            primary.waiters.push(lsn, Waiter { op, reply, newest });
        }
    }

    /// Replies to all operations that wait for a record of the slot. Their outcome is unknown here.
    pub(super) fn drop_waiters(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(primary) = self.primary_mut(slot) else { return };
        for waiter in std::mem::take(&mut primary.waiters).into_all() {
            cx.reply(waiter.op, waiter.reply.given_up());
        }
    }

    /// Replies to the operations that wait for a record in any slot, because nothing more will be
    /// committed.
    pub(crate) fn drop_all_waiters(&mut self, cx: &mut Context<'_>) {
        for slot in self.all_slots() {
            self.drop_waiters(slot, cx);
        }
    }
}
