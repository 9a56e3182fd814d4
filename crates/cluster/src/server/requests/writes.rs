//! Reads and writes of clients (R11, R13, R14, R24).
//!
//! **Reads.** If this server may read the slot, the host fetches the value without holding a lock. The value is returned only if the server's role
//! and its leases still hold afterwards.
//!
//! **Writes.** A condition is checked against the key's newest record, even if that is pending. If the reply depends on a pending record (a
//! failed condition, nothing to delete), it waits until that record is committed. If it depends on a committed record, the
//! reply is a kind of read and needs the same leases.

use crate::event::{Action, Ask, OpId, Outcome, ReadTicket, Refusal, Reply};
use crate::message::RequestEntry;
use crate::rules::{hand_over, lease_terms, membership, old_messages, reconciliation, safe_reads};
use crate::server::membership::member_changes::requested_learner;
use crate::server::replica::{Phase, Primary, Replica, RoleState, Waiter};
use crate::server::replication::primary::Proposal;
use crate::server::requests::packed_reply;
use crate::server::requests::wait_queue::Operation;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::storage_types::Entry;
use crate::txn::ledger::{self, FIRST_VOTE};
use crate::types::{Bytes, Lsn, ServerId, SlotId, Time};
use crate::update::Compute;

/// The newest record of a key on its primary.
#[derive(Clone, Copy, Debug)]
pub(in crate::server) struct Newest {
    pub(in crate::server) lsn: Lsn,
    pub(in crate::server) is_live: bool,
    pub(in crate::server) is_pending: bool,
}

impl Newest {
    pub(in crate::server) fn entry(self) -> Entry {
        Entry { lsn: self.lsn, is_live: self.is_live }
    }
}

impl Server {
    /// Begins an operation, and replies if that also ends it.
    pub(in crate::server) fn start_operation(
        &mut self,
        slot: SlotId,
        asked: Operation,
        cx: &mut Context<'_>,
    ) {
        let Operation { op, key, ask } = asked;
        let done = match ask {
            Ask::Get => self.begin_read(op, slot, key, cx),
            Ask::Put { .. } | Ask::Delete { .. } | Ask::Update { .. } => {
                self.write(slot, Operation { op, key, ask }, cx)
            }
            Ask::Step(step) => self.take_step(slot, (op, *step), cx),
        };
        if let Some(replica) = self.replica_mut(slot).filter(|_| done.is_ok()) {
            replica.op_count += 1;
        }
        match done {
            Ok(None) => {}
            Ok(Some(reply)) => Self::reply(op, reply, cx),
            Err(refusal) => Self::reply(op, Reply::Refused(self.note_refusal(slot, refusal)), cx),
        }
    }

    fn begin_read(
        &mut self,
        op: OpId,
        slot: SlotId,
        key: Bytes,
        cx: &mut Context<'_>,
    ) -> Result<Option<Reply>, Refusal> {
        let Some(replica) = self.replica(slot) else { return Err(Refusal::NotResponsible) };
        let is_dirty = replica.pending.is_dirty(&key);
        let has_votes = || replica.has_votes || replica.pending.is_dirty(&FIRST_VOTE);
        if replica.as_follower().is_some()
            && (safe_reads::must_backup_refuse(is_dirty)
                || has_votes() && !mutant!("a replica reads over a vote"))
        {
            return Err(Refusal::NotResponsible);
        }
        self.may_read(slot, cx.now)?;
        let role_number = replica.role_number;
        if is_dirty && mutant!("dirty read at the primary") {
            let item = replica.pending.newest(&key);
            let record = item.and_then(|i| cx.storage.read_pending(slot, i.info.lsn, &key));
            let value = record.and_then(|r| Some((r.value?, r.lsn)));
            return Ok(Some(Reply::Value(value)));
        }
        let ticket = ReadTicket { op, slot, role_number, key: Bytes::clone(&key) };
        cx.actions.push(Action::Read { ticket, key });
        Ok(None)
    }

    pub(in crate::server) fn finish_read(
        &mut self,
        ticket: ReadTicket,
        value: Option<(Bytes, Lsn)>,
        cx: &mut Context<'_>,
    ) {
        let role_number = self.replica(ticket.slot).map(|replica| replica.role_number);
        let is_same = role_number == Some(ticket.role_number);
        self.permit_and_renew(ticket.slot, cx.now);
        let is_current = is_same && self.may_read(ticket.slot, cx.now).is_ok();
        if safe_reads::may_return(is_current) {
            return Self::reply(ticket.op, Reply::Value(value), cx);
        }
        // The slot changed while the value was read, so the read begins again.
        let ReadTicket { op, slot, key, .. } = ticket;
        self.take_operation(slot, Operation { op, key, ask: Ask::Get }, cx);
    }

    /// Returns whether the slot may be read now, or why not (R13, R14).
    pub(in crate::server) fn may_read(&self, slot: SlotId, now: Time) -> Result<(), Refusal> {
        let until = self.reads_until(slot)?;
        match self.replica(slot).map(|replica| &replica.state) {
            _ if now < until => Ok(()),
            Some(RoleState::Primary(_)) => Err(Refusal::Stopped),
            _ => Err(Refusal::NotResponsible),
        }
    }

    /// Lets other threads read the slot while its leases last, unless it has an open vote, or this is a backup with a pending record.
    pub(in crate::server) fn permit(&self, slot: SlotId, now: Time) {
        let is_dirty = |replica: &Replica| {
            replica.as_follower().is_some() && !replica.pending.is_empty()
                || replica.has_votes && !mutant!("a permit given over a vote")
        };
        if let Ok(until) = self.reads_until(slot)
            && now < until
            && !self.replica(slot).is_none_or(is_dirty)
        {
            self.permits.grant(slot, until);
        }
    }

    /// Gives a permit if it can, and has it renewed while it is in use.
    pub(in crate::server) fn permit_and_renew(&mut self, slot: SlotId, now: Time) {
        self.permits_used.note(slot, now);
        self.permit(slot, now);
    }

    /// Renews permits that are in use and end soon.
    pub(in crate::server) fn renew_permits(&mut self, now: Time) {
        let mut used = std::mem::take(&mut self.permits_used);
        used.check_next(&self.permits, now, self.config.beacon_every);
        for slot in used.ending(&self.permits, now, self.config.lease / 2) {
            self.permit(slot, now);
        }
        self.permits_used = used;
    }

    /// Returns the time until which the slot may be read, or why it may not be read (R13, R14).
    fn reads_until(&self, slot: SlotId) -> Result<Time, Refusal> {
        let Some(replica) = self.replica(slot) else { return Err(Refusal::NotResponsible) };
        // A server with a failed disk has asked to be removed, and its successor does not wait for its leases. If no other server
        // has the slot, this one may continue to read, because committed records are durable (P8).
        if self.has_failed && !self.is_sole(slot) {
            return Err(Refusal::Failed);
        }
        if self.resigning.contains_key(&slot) {
            return Err(match replica.primary() {
                Some(_) => Refusal::Stopped,
                None => Refusal::NotResponsible,
            });
        }
        match &replica.state {
            RoleState::None => Err(self.refusal_elsewhere()),
            RoleState::Primary(primary) => match primary.phase {
                Phase::Reconciling if reconciliation::comes_before_serving() => {
                    Err(Refusal::Stopped)
                }
                Phase::HandingOver { .. } => Err(Refusal::Stopped),
                Phase::Serving | Phase::Reconciling => {
                    let until = safe_reads::primary_until(self.leases_until(slot, primary));
                    until.ok_or(Refusal::Stopped)
                }
            },
            RoleState::Follower(role) => {
                let until = self.read_lease_until(slot, role.primary);
                let until = hand_over::reads_until(role.was_primary, until);
                let until = until.filter(|_| !role.is_learner && role.has_reads);
                until.ok_or(Refusal::NotResponsible)
            }
        }
    }

    /// Returns the refusal for a slot that this server does not hold.
    fn refusal_elsewhere(&self) -> Refusal {
        match self.ecs.incarnation {
            Some(_) => Refusal::NotResponsible,
            None => Refusal::Stopped,
        }
    }

    /// Returns the time until which the primary may read: when the first lease from a backup, or from a learner that is about to
    /// join, ends (R13, R22).
    fn leases_until(&self, slot: SlotId, primary: &Primary) -> Option<Time> {
        let joiner = membership::counted_for_reads(requested_learner(primary));
        let members = primary.followers.iter().filter(|(_, follower)| !follower.is_learner);
        let mut members = members.map(|(id, _)| *id).chain(joiner);
        members.try_fold(Time::FOR_EVER, |until, id| Some(until.min(self.lease_until(slot, id)?)))
    }

    /// Returns whether this server has a primary lease from `from` that counts for the slot.
    pub(in crate::server) fn has_lease(&self, slot: SlotId, from: ServerId, now: Time) -> bool {
        self.lease_until(slot, from).is_some_and(|until| now < until)
    }

    fn lease_until(&self, slot: SlotId, from: ServerId) -> Option<Time> {
        let changed = self.map.slot(slot).changed;
        let lease = lease_terms::primary_lease(&self.config);
        self.peers.get(&from)?.lease.primary_until(lease, changed, self.version())
    }

    fn read_lease_until(&self, slot: SlotId, primary: ServerId) -> Option<Time> {
        let listed = self.map.slot(slot);
        let backups = lease_terms::primary_needs(&listed.backups);
        let at = (listed.changed, self.version());
        self.peers.get(&primary)?.lease.read_until(self.config.read_lease, at, backups)
    }

    fn write(
        &mut self,
        slot: SlotId,
        asked: Operation,
        cx: &mut Context<'_>,
    ) -> Result<Option<Reply>, Refusal> {
        let writable = self.may_write(slot);
        // An update that turns out to change nothing is a read.
        let may_only_read = matches!(writable, Err(Refusal::FewCopies | Refusal::Broken));
        if !may_only_read || asked.write().is_some() {
            writable?;
        }
        let Some(replica) = self.replica(slot) else { return Err(Refusal::NotResponsible) };
        let op = asked.op;
        if let Some(request) = asked.request()
            && let Some(mut known) = self.known(slot, request, cx.storage)
        {
            writable?;
            if let Ask::Update { update, .. } = &asked.ask
                && let Some(kept) = self.reply_to_repeat(slot, request, &*update.0, cx.storage)
            {
                let reply = Reply::Updated { reply: kept[..].into(), has_written: true };
                known = (replica.pending.last(), reply);
            } else if self.is_fenced_off(slot, &asked, cx.storage) {
                // No try with this number has done anything, or ever will. This refusal tells the
                // router so, and it sends the request with a new number (R46).
                known = (replica.pending.last(), Reply::Refused(Refusal::NeedsLocks));
                self.divert(&asked, cx.now);
            }
            return Ok(self.reply_after(slot, known.0, Waiter { op, reply: known.1 }));
        }
        if self.is_behind_refused_update(slot, cx.now) || self.is_diverted(asked.request()) {
            return Err(Refusal::Stopped);
        }
        if let Ask::Update { update, .. } = &asked.ask {
            let update = update.clone();
            let done = self.update(slot, asked, (&*update.0, writable), cx);
            if done == Err(Refusal::Stopped) {
                self.updates_refused_at.insert(slot, cx.now);
            }
            return done;
        }
        if self.is_locked(slot, &asked.key, true) {
            let key = asked.key.clone();
            self.block(asked, slot, key, true);
            return Ok(None);
        }
        let newest = newest(replica, &asked.key, cx.storage);
        let Some(write) = asked.write() else { unreachable!("reads do not come here") };
        self.check_room(slot, write.value.is_some(), cx.storage)?;
        let live = newest.filter(|newest| newest.is_live).map(|newest| newest.lsn);
        let outcome = match write.outcome(live) {
            Ok(outcome) => outcome,
            Err(reply) => {
                let pending = newest.filter(|newest| newest.is_pending).map(|newest| newest.lsn);
                return self.report_state_or_wait(slot, asked, pending, reply, cx.now);
            }
        };
        let request = write.request.map(|request| outcome.request(request));
        let expires_at_ms = write.expires_at_ms;
        let value = match asked.ask {
            Ask::Put { value, .. } => Some(value),
            Ask::Get | Ask::Delete { .. } | Ask::Update { .. } | Ask::Step(_) => None,
        };
        let proposal = Proposal { key: asked.key, value, expires_at_ms, request };
        let lsn = self.propose(slot, proposal, cx).map_err(Refusal::from)?;
        let reply = outcome.reply(lsn).unwrap_or(Reply::Unknown);
        self.wait(slot, lsn, Waiter { op, reply });
        Ok(None)
    }

    pub(in crate::server) fn may_write(&self, slot: SlotId) -> Result<(), Refusal> {
        let Some(replica) = self.replica(slot) else { return Err(Refusal::NotResponsible) };
        let Some(primary) = replica.primary() else { return Err(self.refusal_elsewhere()) };
        if self.has_failed {
            return Err(if self.is_sole(slot) { Refusal::Broken } else { Refusal::Failed });
        }
        if self.resigning.contains_key(&slot) {
            return Err(Refusal::Stopped);
        }
        match primary.phase {
            Phase::Reconciling if reconciliation::comes_before_serving() => Err(Refusal::Stopped),
            Phase::HandingOver { .. } => Err(Refusal::WriteLock),
            Phase::Serving | Phase::Reconciling if self.lacks_copies(slot) => {
                Err(Refusal::FewCopies)
            }
            Phase::Serving | Phase::Reconciling => {
                let has_room = replica.pending.write_count() < self.config.pending_count_max
                    && replica.pending.byte_len() < self.config.pending_len_max;
                if has_room { Ok(()) } else { Err(Refusal::Busy) }
            }
        }
    }

    /// Returns whether a slot has fewer complete copies than `--min-copies` requires.
    pub(in crate::server) fn lacks_copies(&self, slot: SlotId) -> bool {
        self.map.slot(slot).members().count() < self.ecs.min_copies
    }

    /// Refuses puts while the disk of any member is full. Deletes still work (R8).
    pub(in crate::server) fn check_room(
        &self,
        slot: SlotId,
        is_put: bool,
        storage: &dyn Storage,
    ) -> Result<(), Refusal> {
        let primary = self.primary(slot);
        let mut followers = primary.into_iter().flat_map(|primary| primary.followers.keys());
        let is_any_full = storage.is_full()
            || followers.any(|id| self.peers.get(id).is_some_and(|peer| peer.is_full));
        if is_put && is_any_full { Err(Refusal::Full) } else { Ok(()) }
    }

    /// Replies to a write that changes nothing with what is stored, now or when the leases for that are there.
    pub(in crate::server) fn report_state_or_wait(
        &mut self,
        slot: SlotId,
        asked: Operation,
        pending: Option<Lsn>,
        reply: Reply,
        now: Time,
    ) -> Result<Option<Reply>, Refusal> {
        let reported = self.report_state(asked.op, slot, pending, reply, now);
        let waits = reported.is_err() && self.defer_state_report(slot, asked, now);
        if waits { Ok(None) } else { reported }
    }

    /// Replies to a write that changes nothing with what is stored.
    pub(in crate::server) fn report_state(
        &mut self,
        op: OpId,
        slot: SlotId,
        pending: Option<Lsn>,
        reply: Reply,
        now: Time,
    ) -> Result<Option<Reply>, Refusal> {
        let pending = pending.filter(|_| safe_reads::must_await_commit(pending.is_some()));
        if pending.is_none() {
            self.may_read(slot, now)?;
        }
        Ok(self.reply_after(slot, pending, Waiter { op, reply }))
    }

    /// Returns a client's last request, including pending ones (R24).
    pub(in crate::server) fn newest_request(
        &self,
        slot: SlotId,
        client: u64,
        storage: &dyn Storage,
    ) -> Option<RequestEntry> {
        let pending = self.replica(slot).and_then(|replica| replica.pending.request(client));
        let published = storage.request(slot, client);
        let last = pending.into_iter().chain(published).max_by_key(|entry| entry.lsn);
        old_messages::remembered(last)
    }

    /// Returns the reply to a request that was executed before, and the lsn of its record if that is pending.
    pub(in crate::server) fn known(
        &self,
        slot: SlotId,
        (client, number): (u64, u64),
        storage: &dyn Storage,
    ) -> Option<(Option<Lsn>, Reply)> {
        known_request(self.replica(slot)?, self.newest_request(slot, client, storage)?, number)
    }

    /// Returns whether an update meets the fence of its own earlier try, whose reply was lost (R24).
    fn is_fenced_off(&self, slot: SlotId, asked: &Operation, storage: &dyn Storage) -> bool {
        let Ask::Update { update, request: Some((client, number)) } = &asked.ask else {
            return false;
        };
        let fence = Outcome::Void.request((*client, number.saturating_add(1)));
        update.0.is_retry()
            && self.map.has_transactions()
            && self.newest_request(slot, *client, storage).is_some_and(|last| last.request == fence)
    }

    /// Returns the reply to an update that was executed before, from its request entry or its record (R47).
    fn reply_to_repeat(
        &self,
        slot: SlotId,
        request: (u64, u64),
        compute: &dyn Compute,
        storage: &mut dyn Storage,
    ) -> Option<Bytes> {
        match packed_reply::unpack(self.newest_request(slot, request.0, storage)?.request) {
            (last, Some(code)) if last.number == request.1 => Some(compute.reply_of(code).into()),
            _ => self.kept_reply(slot, request, storage),
        }
    }

    /// Returns the reply that was recorded with a request's changes (R47).
    pub(in crate::server) fn kept_reply(
        &self,
        slot: SlotId,
        request: (u64, u64),
        storage: &mut dyn Storage,
    ) -> Option<Bytes> {
        let found = self.find(slot, &ledger::reply_key(request), (true, 0), storage).ok()?;
        ledger::reply_in(&found.value?, request.1).map(Bytes::from)
    }

    /// Returns the reply, unless the operation must wait until the `pending` record is committed.
    fn reply_after(&mut self, slot: SlotId, pending: Option<Lsn>, waiter: Waiter) -> Option<Reply> {
        let Some(lsn) = pending else { return Some(waiter.reply) };
        self.wait(slot, lsn, waiter);
        None
    }
}

/// Returns the reply to a repeated request, and the lsn of its record if that is still pending.
fn known_request(
    replica: &Replica,
    last: RequestEntry,
    number: u64,
) -> Option<(Option<Lsn>, Reply)> {
    let last = RequestEntry { request: packed_reply::unpack(last.request).0, ..last };
    let outcome = Outcome::from_code(last.request.outcome)?;
    if last.request.number > number {
        // The request may have been done before the later one, whose outcome has replaced it.
        return Some((None, Reply::Unknown));
    }
    if last.request.number < number {
        return None;
    }
    let reply = outcome.reply(last.lsn)?;
    let is_pending =
        replica.pending.request(last.request.client).is_some_and(|p| p.lsn == last.lsn);
    Some((is_pending.then_some(last.lsn), reply))
}

pub(in crate::server) fn newest(
    replica: &Replica,
    key: &[u8],
    storage: &dyn Storage,
) -> Option<Newest> {
    let new = |lsn, is_live, is_pending| Newest { lsn, is_live, is_pending };
    let published = storage.newest(replica.slot, key);
    let published = published.map(|entry| new(entry.lsn, entry.is_live, false));
    let pending = replica.pending.newest(key);
    let pending = pending.map(|item| new(item.info.lsn, item.info.is_live, true));
    pending.into_iter().chain(published).max_by_key(|newest| newest.lsn)
}
