//! Begins clients' writes at a slot's primary. A reply must stay true after a failover, even if it
//! depends on a record that is not committed yet (R11, R13).
//!
//! A condition is checked against the key's newest record, even if that is pending. If the reply
//! depends on a pending record (a failed condition, nothing to delete), it waits until that record
//! is committed. If it depends on a committed record, the reply is a kind of read and needs the
//! same leases.

use records::budget::Budget;

use super::open_batch::OpenChange;
use super::operation::{Begun, ClientOperation};
use super::sealing::Sharing;
use crate::event::{Ask, OpId, Refusal, Reply, WriteOutcome};
use crate::rules::{reconciliation, safe_reads};
use crate::server::replication::{Phase, Proposal};
use crate::server::server_machine::{Context, Server};
use crate::server::txn::{Awaited, Intent};
use crate::types::{Lsn, SlotId, Time};
use crate::write::Effect;

impl Server {
    /// Begins a put, a delete or an update, unless it was executed before.
    pub(super) fn begin_write(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        sharing: Sharing,
        cx: &mut Context<'_>,
    ) -> Result<Begun, Refusal> {
        let writable = self.may_write(slot);
        // An update that turns out to change nothing is a read. So it may run although the slot has
        // too few copies or its only disk has failed.
        let may_only_read = matches!(writable, Err(Refusal::FewCopies | Refusal::Broken));
        if !may_only_read || operation.write(cx.storage).is_some() {
            writable?;
        }

        // A repeated request gets its first result (R24).
        if let Some(request) = operation.request()
            && let Some(known) = self.known_outcome(slot, request, cx.storage)
        {
            writable?;
            let known = self.outcome_of_repeated_update(slot, &operation, cx).unwrap_or(known);
            return Ok(self.reply_after(slot, known.pending, operation.op, known.reply));
        }

        // A write must not overtake one that will be tried again (R30).
        if self.is_behind_refused_update(slot, cx.now)
            || self.is_behind_diverted(operation.request())
        {
            return Err(Refusal::Stopped);
        }
        let request = operation.request();
        let Ask::Update { update, .. } = &operation.ask else {
            self.check_placement(&operation.key).inspect_err(|_| self.divert_request(request))?;
            return self.put_or_delete(slot, operation, sharing, cx);
        };
        let update = update.clone();
        let begun = self.update(slot, operation, &*update.0, writable, sharing, cx);
        if begun.as_ref().is_err_and(|refusal| !refusal.is_transient()) {
            // Refuse the later writes of this round too, so that the router can decide which of
            // them may still be executed (R183).
            self.divert_request(request);
        }
        if begun == Err(Refusal::Stopped) {
            self.note_refused_update(slot, cx.now);
            if self.map.placements().closed.is_some() {
                // The database is closed for a change of its placement, so refuse the later writes
                // of this round too. Otherwise it could reopen before the next write arrives, which
                // would then overtake this write (R30).
                self.divert_request(request);
            }
        }
        begun
    }

    fn put_or_delete(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        sharing: Sharing,
        cx: &mut Context<'_>,
    ) -> Result<Begun, Refusal> {
        // A transaction that has locked the key goes first.
        if self.is_locked(slot, &operation.key, Intent::Write) {
            let awaited = Awaited::new(slot, operation.key.clone(), Intent::Write);
            self.requests.block(operation, awaited);
            return Ok(Begun::Waits);
        }
        if sharing == Sharing::Shared {
            self.add_blind_put(slot, &operation, cx);
            return Ok(Begun::Waits);
        }

        // Decide by the newest record, which may still be pending.
        let Some(local) = self.local_slot(slot) else { return Err(Refusal::NotResponsible) };
        let newest = local.newest_now(&operation.key, cx.storage);
        let Some(write) = operation.write(cx.storage) else {
            unreachable!("reads do not come here")
        };
        if write.value.is_some() && self.has_full_disk(slot, cx.storage) {
            let refusal = self.refusal_of_growth();
            if refusal.is_transient() {
                self.divert(&operation);
            }
            return Err(refusal);
        }
        let live = newest.filter(|newest| newest.is_live).map(|newest| newest.lsn);
        let outcome = match write.effect(live) {
            Effect::Writes(outcome) => outcome,
            Effect::Reports(reply) => {
                let pending = newest.filter(|newest| newest.is_pending).map(|newest| newest.lsn);
                return self.report_state_or_wait(slot, operation, pending, reply, cx.now);
            }
        };

        // Propose the record. The reply and the events wait for its commit.
        let request = write.request_id().map(|request| request.entry(outcome));
        let expires_at_ms = write.expires_at_ms;
        let events = self.events_of_write(slot, &write, cx.storage);
        let value = match operation.ask {
            Ask::Put { value, .. } | Ask::TimedPut { value, .. } | Ask::BlindPut { value, .. } => {
                Some(value)
            }
            Ask::Get | Ask::Delete { .. } | Ask::Update { .. } | Ask::Step(_) => None,
        };
        let lsn =
            self.propose(slot, Proposal { key: operation.key, value, expires_at_ms, request }, cx)?;
        self.relax(slot, lsn, operation.durability);
        self.events.hold(slot, lsn, events);
        let reply = outcome.reply(lsn).unwrap_or(Reply::Unknown);
        self.reply_after_commit(slot, lsn, operation.op, reply);
        Ok(Begun::Waits)
    }

    /// Adds a *blind* put, whose reply does not depend on the key's old state, to its slot's open
    /// batch.
    fn add_blind_put(&mut self, slot: SlotId, operation: &ClientOperation, cx: &mut Context<'_>) {
        let ClientOperation { op, key, ask: Ask::BlindPut { value, .. }, .. } = operation else {
            unreachable!("no other put shares a batch")
        };
        let expires_at_ms = operation.write(cx.storage).and_then(|write| write.expires_at_ms);
        self.add_to_batch(slot, operation.durability, |batch| {
            batch.set(key, || key.clone(), OpenChange::Put { value: value.clone(), expires_at_ms });
            if let Some(request) = operation.request() {
                batch.remember(request, request.entry(WriteOutcome::Replaced));
            }
            batch.add_reply(*op, Reply::Replaced(batch.lsn));
        });
        self.seal_unless_shared(slot, Sharing::Shared, &Budget::USUAL, cx);
    }

    /// Checks that the database of a record's name is open, and has the placement (pinned or
    /// spread) for which the name was built. After a refusal the router builds the name again from
    /// its newest map, and retries (R106).
    #[inline]
    pub(crate) fn check_placement(&self, name: &[u8]) -> Result<(), Refusal> {
        if self.map.placements().admits(name) { Ok(()) } else { Err(Refusal::Stopped) }
    }

    /// Checks that this server is the slot's primary, and can accept a write to it now.
    pub(crate) fn may_write(&self, slot: SlotId) -> Result<(), Refusal> {
        let Some(local) = self.local_slot(slot) else { return Err(Refusal::NotResponsible) };
        let Some(primary) = local.primary() else { return Err(self.refusal_elsewhere()) };
        if self.disk.has_failed() {
            return Err(if self.is_only_member(slot) { Refusal::Broken } else { Refusal::Failed });
        }
        if self.membership.is_resigning(slot) || self.is_unverified(slot) {
            return Err(Refusal::Stopped);
        }
        match primary.phase() {
            Phase::Reconciling if reconciliation::comes_before_serving() => Err(Refusal::Stopped),
            Phase::HandingOver { .. } => Err(Refusal::WriteLock),
            Phase::Serving | Phase::Reconciling if self.lacks_copies(slot) => {
                Err(Refusal::FewCopies)
            }
            Phase::Serving | Phase::Reconciling => {
                let has_capacity = local.pending.write_count() < self.config.pending_count_max
                    && local.pending.byte_len() < self.config.pending_len_max;
                if has_capacity { Ok(()) } else { Err(Refusal::Busy) }
            }
        }
    }

    /// Returns how many complete copies a write needs (R150).
    ///
    /// The required number comes from the same map as the slot's members. Otherwise a primary could
    /// learn of a removal first, and acknowledge a write alone.
    pub(crate) fn min_copies(&self) -> usize {
        self.map.min_copies(self.membership.chosen_min_copies())
    }

    /// Returns whether a slot has fewer complete copies than a write needs.
    pub(crate) fn lacks_copies(&self, slot: SlotId) -> bool {
        self.map.slot(slot).members().count() < self.min_copies()
    }

    /// Like `report_state`, but if leases are missing and expected soon, the operation waits for
    /// them and then begins again.
    pub(crate) fn report_state_or_wait(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        pending: Option<Lsn>,
        reply: Reply,
        now: Time,
    ) -> Result<Begun, Refusal> {
        let reported = self.report_state(operation.op, slot, pending, reply, now);
        if reported.is_err() && self.defer_state_report(slot, operation, now) {
            return Ok(Begun::Waits);
        }
        reported
    }

    /// Replies to an operation that changes nothing, and so only reports what is stored. The reply
    /// needs the leases (R13), and waits for the `pending` record on which it depends, if any.
    pub(crate) fn report_state(
        &mut self,
        op: OpId,
        slot: SlotId,
        pending: Option<Lsn>,
        reply: Reply,
        now: Time,
    ) -> Result<Begun, Refusal> {
        if safe_reads::must_await_commit(pending.is_some()) {
            // The leases are checked at the commit.
            return Ok(self.reply_after(slot, pending, op, reply));
        }
        self.may_read(slot, now)?;
        Ok(Begun::Answered(reply))
    }

    /// Returns the reply, unless the operation must wait until the `pending` record is committed.
    fn reply_after(&mut self, slot: SlotId, pending: Option<Lsn>, op: OpId, reply: Reply) -> Begun {
        let Some(lsn) = pending else { return Begun::Answered(reply) };
        self.reply_after_commit(slot, lsn, op, reply);
        Begun::Waits
    }
}
