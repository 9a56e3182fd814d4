//! The primary's write path. It puts a slot's writes in one order, and answers each write only when
//! every member has it (R10). The primary appends a new record, sends it to its secondaries, and
//! commits it when all members have it on disk.
//!
//! ```text
//! propose ──▶ append here (pending) ──▶ prepare to every live secondary
//!                    │                            │
//!                 durable here            acknowledged by every member
//!                    └──────────── commit ────────┘   publish, reply, send the commit point
//! ```
//!
//! A secondary is *live* once it has reported what it holds, and is sent every new record.
//!
//! If no other server holds the slot, a write may take a shorter path: see `direct_commits`. A
//! relaxed write is answered before its commit: see `early_replies`.

use super::local_slot::SlotEpoch;
use super::log::pending_info;
use super::session_state::Milestone;
use super::waiters::{Awaiting, Waiter};
use crate::event::{OpId, Reply};
use crate::rules::{commits, safe_reads, withdrawals};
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
    /// Gives a write the slot's next lsn, appends it, and sends it to every live secondary, in one
    /// step.
    ///
    /// # Errors
    /// `Full` or `Failed` if the storage refuses the record, and `Failed` if this server is not the
    /// slot's primary. The record is then neither appended nor sent.
    pub(crate) fn propose(
        &mut self,
        slot: SlotId,
        proposal: Proposal,
        cx: &mut Context<'_>,
    ) -> Result<Lsn, Refused> {
        assert!(self.open_batch(slot).is_none(), "an open batch is sealed before any other write");
        let Some(local) = self.local_slot_mut(slot) else { return Err(Refused::Failed) };
        let epoch = local.epoch;
        local.keep_first_commit_point(cx.storage);
        let Some(primary) = local.primary_mut() else { return Err(Refused::Failed) };
        let lsn = epoch.lsn(primary.next_counter);
        let record = proposal.into_record(lsn);
        let position = cx.storage.append(slot, &record)?;
        primary.next_counter += 1;
        local.pending.insert(pending_info(&record), position);
        self.disk.await_sync(slot, position);
        self.replicate(SlotEpoch { slot, epoch }, std::slice::from_ref(&record), lsn, cx);
        Ok(lsn)
    }

    /// Sends the new records of one lsn to every live secondary.
    pub(super) fn replicate(
        &mut self,
        at: SlotEpoch,
        records: &[Record],
        lsn: Lsn,
        cx: &mut Context<'_>,
    ) {
        // Iterate by id, because collecting the secondaries into a list would cost each write an
        // allocation.
        let mut last = None;
        while let Some(id) = self.next_live_secondary(at.slot, last) {
            self.send_prepared(id, at, records, lsn, cx);
            last = Some(id);
        }
        self.touched.insert(at.slot);
    }

    /// Returns the next live secondary after `last`, by id.
    fn next_live_secondary(&self, slot: SlotId, last: Option<ServerId>) -> Option<ServerId> {
        let secondaries = &self.local_slot(slot)?.primary()?.secondaries;
        let live = secondaries.iter().filter(|(_, secondary)| secondary.is_live());
        live.map(|(id, _)| *id).find(|id| last.is_none_or(|last| *id > last))
    }

    /// Sends records of one lsn to a secondary. When the secondary acknowledges them, everything in
    /// the log up to `upto` is durable there.
    pub(super) fn send_prepared(
        &mut self,
        to: ServerId,
        at: SlotEpoch,
        records: &[Record],
        upto: Lsn,
        cx: &mut Context<'_>,
    ) {
        let Some(local) = self.local_slot(at.slot) else { return };
        let secondary = local.primary().and_then(|primary| primary.secondaries.get(&to));
        // A secondary's first commit point must come with the floors, in a `Commit` message. Only
        // later commit points are sent along with records.
        let knows_commit = secondary
            .is_some_and(|secondary| secondary.is_complete && secondary.sent_commit.is_some());
        let commit = knows_commit.then_some(local.commit);
        if self.send_records(to, at, commit, records, cx) {
            self.await_ack(to, at.slot, Milestone::LogUpto(upto), cx);
        }
    }

    /// Commits the records that are durable at every member (R10), and sends the replies that
    /// waited for them.
    pub(crate) fn commit(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        // Commits pause while a backup takes a snapshot: the commit points of all slots at one
        // instant (R128).
        if self.history.is_paused() {
            self.history.defer_commit(slot);
        } else if let Some(upto) = self.publish_durable(slot, cx) {
            self.answer_waiters(slot, upto, Awaiting::ReplyPoint, cx);
            self.replication.unsent_commits.insert(slot);
        }
        self.reply_early(slot, cx);
    }

    /// Publishes the records that are durable at every member. Returns the new commit point, if it
    /// has risen.
    fn publish_durable(&mut self, slot: SlotId, cx: &mut Context<'_>) -> Option<Lsn> {
        let durable = self.disk.durable();
        let local = self.local_slot(slot)?;
        let upto = local.committable(durable)?;
        self.events.commit(slot, upto);
        let local = self.local_slot_mut(slot)?;
        local.publish_upto(upto, cx.storage);
        if local.has_votes {
            withdrawals::before_voting(&self.permits, slot);
        }
        Some(upto)
    }

    /// Sends the replies that wait for records up to `upto`. Every member has these records.
    pub(super) fn answer_waiters(
        &mut self,
        slot: SlotId,
        upto: Lsn,
        awaiting: Awaiting,
        cx: &mut Context<'_>,
    ) {
        let Some(primary) = self.primary_mut(slot) else { return };
        let reports_state = primary.waiters_for(awaiting).has_reading_reply(upto);
        // Acknowledgements prove that the write is committed. They do not prove that this server
        // may still read (R13).
        let may_read = if safe_reads::needs_leases(reports_state) {
            self.may_read(slot, cx.now)
        } else {
            Ok(())
        };
        // The slot may have lost a copy since the write began.
        let lacks_copies = commits::is_on_too_few(self.lacks_copies(slot));
        let last_pending = self.local_slot(slot).and_then(|local| local.pending.last());
        let mut has_refused = false;
        let Some(primary) = self.primary_mut(slot) else { return };
        let waiters = primary.waiters_for(awaiting);
        while let Some(waiter) = waiters.pop_upto(upto) {
            let is_reading = waiter.reply.is_reading();
            // A read-only reply needs no leases once all members have a later record, because that
            // proves that this server was still the primary when it made the reply. So without
            // leases, the reply waits for a later record if one is pending. If the reply were
            // refused instead, the retry would run after that later write, out of the connection's
            // order (R30).
            let needs_leases = is_reading && upto <= waiter.newest;
            if needs_leases && let Err(refusal) = may_read {
                if let Some(later) = last_pending.filter(|lsn| *lsn > waiter.newest) {
                    waiters.push(later, waiter);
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
    }

    /// Replies to an operation when the record with this lsn is committed, or when the reply point
    /// reaches the record first (R140).
    pub(crate) fn reply_after_commit(&mut self, slot: SlotId, lsn: Lsn, op: OpId, reply: Reply) {
        self.add_waiter(slot, lsn, Awaiting::ReplyPoint, op, reply);
        if self.local_slot(slot).is_some_and(|local| local.reply_point() >= lsn) {
            self.touched.insert(slot);
        }
    }

    /// Queues `replies` until the commit of the batch that was just appended with `lsn`, or until
    /// the reply point reaches that batch first.
    pub(crate) fn reply_after_batch(
        &mut self,
        slot: SlotId,
        lsn: Lsn,
        replies: Vec<(OpId, Reply)>,
    ) {
        let Some(primary) = self.primary_mut(slot) else { return };
        primary.last_batch = lsn;
        // The batch was appended after its replies were made. So its commit proves that this server
        // was the primary at that time, and a read-only reply needs no leases (R13).
        let newest = Lsn(lsn.0 - 1);
        for (op, reply) in replies {
            primary.waiters.push(lsn, Waiter { op, reply, newest });
        }
    }

    /// Replies to an operation when the record with this lsn is committed, and never earlier.
    pub(crate) fn reply_only_after_commit(
        &mut self,
        slot: SlotId,
        lsn: Lsn,
        op: OpId,
        reply: Reply,
    ) {
        let has_relaxed = self.primary(slot).is_some_and(|it| it.early_replies.is_active());
        let awaiting = if has_relaxed { Awaiting::Commit } else { Awaiting::ReplyPoint };
        self.add_waiter(slot, lsn, awaiting, op, reply);
    }

    fn add_waiter(&mut self, slot: SlotId, lsn: Lsn, awaiting: Awaiting, op: OpId, reply: Reply) {
        let Some(local) = self.local_slot_mut(slot) else { return };
        let newest = local.pending.last().unwrap_or(lsn);
        if let Some(primary) = local.primary_mut() {
            primary.waiters_for(awaiting).push(lsn, Waiter { op, reply, newest });
        }
    }

    /// Replies to all operations that wait for a record of the slot. A write's outcome is reported
    /// as unknown, and an operation that wrote nothing is refused.
    pub(super) fn drop_waiters(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(primary) = self.primary_mut(slot) else { return };
        for awaiting in [Awaiting::ReplyPoint, Awaiting::Commit] {
            for waiter in std::mem::take(primary.waiters_for(awaiting)).into_all() {
                cx.reply(waiter.op, waiter.reply.given_up());
            }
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
