//! A slot's primary: it appends new records, sends them to its followers and commits them (R10).
//!
//! ```text
//! propose ──▶ append here (pending) ──▶ prepare to every live follower
//!                    │                            │
//!                 durable here            acknowledged by every member
//!                    └──────────── commit ────────┘   publish, reply, send the commit point
//! ```
//!
//! If no other server holds the slot, a write takes a shorter path: see `unreplicated`.

use std::collections::BTreeMap;

use crate::event::{Action, Link, Outcome, Reply};
use crate::message::{CommitPoint, Message, SlotMessage};
use crate::rules::{commits, old_messages, safe_reads, whole_groups, withdrawals};
use crate::server::peer::{Mark, Meaning};
use crate::server::replica::{Phase, RequestedChange, Waiter};
use crate::server::replication::follower::info;
use crate::server::server_machine::{Context, Server};
use crate::storage_types::Refused;
use crate::types::{Bytes, Epoch, Lsn, Record, Request, ServerId, SlotId};

/// The contents of a new record, which gets its lsn when it is proposed.
pub(in crate::server) struct Proposal {
    pub(in crate::server) key: Bytes,
    pub(in crate::server) value: Option<Bytes>,
    pub(in crate::server) expires_at_ms: Option<u64>,
    pub(in crate::server) request: Option<Request>,
}

impl Server {
    /// Gives a write the slot's next lsn, appends it, and sends it to every live follower, in one step.
    ///
    /// # Errors
    /// `Full` or `Failed`. Nothing was done.
    pub(in crate::server) fn propose(
        &mut self,
        slot: SlotId,
        proposal: Proposal,
        cx: &mut Context<'_>,
    ) -> Result<Lsn, Refused> {
        let Some(replica) = self.replica_mut(slot) else { return Err(Refused::Failed) };
        let epoch = replica.epoch;
        let Some(primary) = replica.primary_mut() else { return Err(Refused::Failed) };
        let lsn = epoch.lsn(primary.next);
        let Proposal { key, value, expires_at_ms, request } = proposal;
        let record = Record { lsn, key, value, expires_at_ms, request };
        let position = cx.storage.append(slot, &record)?;
        if let Some(primary) = replica.primary_mut() {
            primary.next += 1;
        }
        replica.pending.insert(info(&record), position);
        self.await_sync(slot, position);
        let mut last = None;
        while let Some(id) = self.next_live_follower(slot, last) {
            self.send_prepared(id, (slot, epoch), std::slice::from_ref(&record), lsn, cx);
            last = Some(id);
        }
        self.touched.insert(slot);
        Ok(lsn)
    }

    /// Returns the next live follower after `last`, by id.
    pub(in crate::server) fn next_live_follower(
        &self,
        slot: SlotId,
        last: Option<ServerId>,
    ) -> Option<ServerId> {
        let followers = &self.replica(slot)?.primary()?.followers;
        let live = followers.iter().filter(|(_, follower)| follower.is_live());
        live.map(|(id, _)| *id).find(|id| last.is_none_or(|last| *id > last))
    }

    /// Sends records of one lsn to a follower. When the follower acknowledges them, everything in the log up to `upto` is durable
    /// there.
    pub(in crate::server) fn send_prepared(
        &mut self,
        to: ServerId,
        at: (SlotId, Epoch),
        records: &[Record],
        upto: Lsn,
        cx: &mut Context<'_>,
    ) {
        let Some(replica) = self.replica(at.0) else { return };
        let follower = replica.primary().and_then(|primary| primary.followers.get(&to));
        // The first commit point is sent together with the floors.
        let knows_commit = follower.is_some_and(|f| f.is_complete && f.sent_commit.is_some());
        let commit = knows_commit.then_some(replica.commit);
        if self.send_records(to, at, commit, records, cx) {
            self.mark(to, at.0, Meaning::Upto(upto), cx);
        }
    }

    /// Records what the acknowledgement of the last message to a follower will prove.
    pub(in crate::server) fn mark(
        &mut self,
        to: ServerId,
        slot: SlotId,
        meaning: Meaning,
        cx: &mut Context<'_>,
    ) {
        let Some(follower) = self.follower_mut(slot, to) else { return };
        follower.owes += 1;
        follower.owes_since.get_or_insert(cx.now);
        let life = follower.life;
        self.owed.insert(slot);
        let mark = Mark { slot, life, meaning };
        let outward = self.peers.get_mut(&to).and_then(|peer| peer.outward.as_mut());
        if outward.is_some_and(|outward| outward.mark(mark)) {
            self.mark_reached(to, mark, cx);
        }
    }

    /// Handles an acknowledgement: every message before the position is durable at the peer.
    pub(in crate::server) fn handle_acknowledgement(
        &mut self,
        from: ServerId,
        upto: u64,
        cx: &mut Context<'_>,
    ) {
        let outward = self.peers.get_mut(&from).and_then(|peer| peer.outward.as_mut());
        let Some(outward) = outward else { return };
        if upto > outward.sent {
            // This is invalid, because the message was never sent.
            let link = Link::Out(from, outward.session);
            return self.close(link, cx);
        }
        outward.acknowledge(upto);
        outward.window.acknowledge(cx.now, upto);
        self.has_new_credit = true;
        let next = |server: &mut Self| server.peers.get_mut(&from)?.outward.as_mut()?.pop_mark();
        while let Some(mark) = next(self) {
            self.mark_reached(from, mark, cx);
        }
    }

    fn mark_reached(&mut self, from: ServerId, mark: Mark, cx: &mut Context<'_>) {
        let Some(follower) = self.follower_mut(mark.slot, from) else { return };
        if !old_messages::counts_acknowledgement(follower.life, mark.life) {
            return;
        }
        follower.owes = follower.owes.saturating_sub(1);
        follower.owes_since = (follower.owes > 0).then_some(cx.now);
        match mark.meaning {
            Meaning::Upto(lsn) => follower.acked = follower.acked.max(lsn),
            Meaning::Complete => follower.knows_complete = true,
            Meaning::Chunk | Meaning::LastChunk(_) => {
                self.continue_transfer(from, mark.slot, mark.meaning, cx);
            }
        }
        self.touched.insert(mark.slot);
    }

    /// Takes the next step for a slot after an event.
    pub(in crate::server) fn progress(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        match self.primary(slot).map(|primary| primary.phase) {
            None => self.note_surplus(slot),
            Some(Phase::Reconciling) => self.reconcile(slot, cx),
            Some(Phase::Serving) => {
                self.commit(slot, cx);
                self.complete_learner(slot, cx);
                self.take_next_move(slot, cx);
            }
            Some(Phase::HandingOver { to, .. }) => {
                self.commit(slot, cx);
                self.hand_over_when_drained(slot, to);
            }
        }
        self.resume(slot, cx);
    }

    /// Commits the records that are durable at every member, and sends the replies (R10).
    fn commit(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let durable = self.durable;
        let Some(replica) = self.replica_mut(slot) else { return };
        let Some(upto) = replica.committable(durable) else { return };
        let has_group = replica.primary().is_some_and(|p| p.last_group > replica.commit);
        if has_group {
            whole_groups::before_publishing(&self.permits, slot);
        }
        let Some(replica) = self.replica_mut(slot) else { return };
        replica.publish_upto(upto, cx.storage);
        let reports_state = replica.primary().is_some_and(|p| p.waiters.report_state(upto));
        if replica.has_votes {
            withdrawals::before_voting(&self.permits, slot);
        }
        // Acknowledgements prove that the write is committed. They do not prove that this server may still read (R13).
        let reads = match safe_reads::needs_leases(reports_state) {
            true => self.may_read(slot, cx.now),
            false => Ok(()),
        };
        // The slot may have lost a copy since the write began.
        let is_short = commits::is_on_too_few(self.lacks_copies(slot));
        let Some(primary) = self.primary_mut(slot) else { return };
        while let Some(waiter) = primary.waiters.pop_upto(upto) {
            cx.actions.push(match reads {
                _ if is_short && !waiter.reply.is_reading() => {
                    Action::Reply(waiter.op, waiter.reply.given_up())
                }
                Err(refusal) if waiter.reply.is_reading() => {
                    Action::Reply(waiter.op, Reply::Refused(refusal))
                }
                Ok(()) | Err(_) => Action::Reply(waiter.op, waiter.reply),
            });
        }
        self.unsent_commits.insert(slot);
    }

    /// Lets an operation wait until a record is committed.
    pub(in crate::server) fn wait(&mut self, slot: SlotId, lsn: Lsn, waiter: Waiter) {
        if let Some(primary) = self.primary_mut(slot) {
            primary.waiters.push(lsn, waiter);
        }
    }

    /// Sends followers the new commit points since the last tick, and whether they may serve reads.
    ///
    /// With evenly distributed keys nearly every write is in another slot, and each would need its own message. So commit points
    /// that need no other information are sent together.
    pub(in crate::server) fn send_commit_points(&mut self, cx: &mut Context<'_>) {
        let mut brief: BTreeMap<ServerId, Vec<CommitPoint>> = BTreeMap::new();
        while let Some(slot) = self.unsent_commits.pop_first() {
            self.collect_commit_point(slot, &mut brief);
            self.send_commit_point(slot, cx);
        }
        for (id, points) in brief {
            self.send(id, Message::Commits(points), cx);
        }
    }

    /// Collects a slot's commit point for the followers that already know the rest.
    fn collect_commit_point(
        &mut self,
        slot: SlotId,
        brief: &mut BTreeMap<ServerId, Vec<CommitPoint>>,
    ) {
        let Some(replica) = self.replica_mut(slot) else { return };
        let (commit, epoch) = (replica.commit, replica.epoch);
        let primary = replica.primary_mut().filter(|p| p.phase != Phase::Reconciling);
        let Some(primary) = primary else { return };
        let leaving_backup = primary.leaving_backup;
        for (id, follower) in primary.followers.iter_mut() {
            let has_reads = !follower.is_learner && leaving_backup != Some(*id);
            let knows_rest = has_reads && follower.sent_has_reads && follower.sent_commit.is_some();
            if knows_rest && follower.sent_commit.replace(commit) != Some(commit) {
                brief.entry(*id).or_default().push(CommitPoint { slot, epoch, commit });
            }
        }
    }

    /// Sends followers the commit point with the floors, and whether they may serve reads, unless they know all of this.
    pub(in crate::server) fn send_commit_point(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        let Some(replica) = self.replica_mut(slot) else { return };
        let (commit, at) = (replica.commit, (slot, replica.epoch));
        let request_floor = replica.request_floor;
        let Some(primary) = replica.primary_mut() else { return };
        if primary.phase == Phase::Reconciling {
            return;
        }
        let leaving_backup = primary.leaving_backup;
        let mut receivers = Vec::new();
        for (id, follower) in primary.followers.iter_mut() {
            let has_reads = !follower.is_learner && leaving_backup != Some(*id);
            let is_news =
                follower.sent_commit != Some(commit) || follower.sent_has_reads != has_reads;
            if follower.is_complete && is_news {
                follower.sent_commit = Some(commit);
                follower.sent_has_reads = has_reads;
                receivers.push((*id, has_reads));
            }
        }
        if receivers.is_empty() {
            return;
        }
        let floor = cx.storage.tombstone_floor(slot);
        for (id, has_reads) in receivers {
            let body = SlotMessage::Commit { commit, floor, request_floor, has_reads };
            self.send_slot(id, at, body, cx);
        }
    }

    /// Replaces the remembered request of a client that no longer needs it (R24).
    pub(in crate::server) fn forget_client(
        &mut self,
        slot: SlotId,
        client: u64,
        cx: &mut Context<'_>,
    ) {
        let is_known = self.newest_request(slot, client, cx.storage).is_some();
        if !is_known || self.may_write(slot).is_err() {
            return;
        }
        let request = Some(Outcome::Void.request((client, 0)));
        let key = Bytes::from([]);
        let proposal = Proposal { key, value: None, expires_at_ms: None, request };
        // If the disk is full, the entry stays until it is old enough to be forgotten.
        self.propose(slot, proposal, cx).ok();
    }

    /// Requests a change of the slot from the ECS. The request is sent when the step ends.
    pub(in crate::server) fn request_change(
        &mut self,
        slot: SlotId,
        change: crate::message::Change,
    ) {
        withdrawals::before_asking(&self.permits, slot);
        if let Some(primary) = self.primary_mut(slot) {
            primary.requested_change = Some(RequestedChange { change, number: None });
            self.unsent.insert(slot);
        }
    }

    pub(in crate::server) fn reply(op: crate::event::OpId, reply: Reply, cx: &mut Context<'_>) {
        cx.actions.push(Action::Reply(op, reply));
    }
}
