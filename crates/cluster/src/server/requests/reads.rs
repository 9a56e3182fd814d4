//! Serves clients' reads only while this server is sure to have the newest value (R13, R14). It
//! also gives *permits*, with which other threads read a slot without the server's lock for as long
//! as the leases last.
//!
//! If this server may read the slot, the host fetches the value without holding a lock. The value
//! is returned only if the server's role and its leases still hold afterwards.

use super::operation::{Begun, ClientOperation};
use crate::event::{Action, Ask, OpId, ReadTicket, Refusal, Reply};
use crate::rules::{hand_over, reconciliation, safe_reads};
use crate::server::replication::{LocalSlot, Phase, RoleNumber, RoleState};
use crate::server::server_machine::{Context, Server};
use crate::types::{Bytes, Lsn, SlotId, Time};

impl Server {
    /// Asks the host for a key's value, if this server may read it.
    pub(super) fn begin_read(
        &mut self,
        op: OpId,
        slot: SlotId,
        key: Bytes,
        cx: &mut Context<'_>,
    ) -> Result<Begun, Refusal> {
        let Some(local) = self.local_slot(slot) else { return Err(Refusal::NotResponsible) };
        self.check_placement(&key)?;
        let is_dirty = local.pending.is_dirty(&key);
        // Only the primary knows whether a pending record is committed, and which keys a vote
        // writes (R14, R42).
        if local.as_secondary().is_some()
            && (safe_reads::must_backup_refuse(is_dirty)
                || local.may_have_votes() && !mutant!("a replica reads over a vote"))
        {
            return Err(Refusal::NotResponsible);
        }
        self.may_read(slot, cx.now)?;
        let RoleNumber(role_number) = local.role_number();
        if is_dirty && mutant!("dirty read at the primary") {
            let item = local.pending.newest(&key);
            let record = item.and_then(|item| cx.storage.read_pending(slot, item.info.lsn, &key));
            let value = record.and_then(|record| Some((record.value?, record.lsn)));
            return Ok(Begun::Answered(Reply::Value(value)));
        }
        let ticket = ReadTicket { op, slot, role_number, key: Bytes::clone(&key) };
        if is_dirty && local.has_early_replies() && !mutant!("a get that ignores the reply point") {
            self.read_acknowledged_value(ticket, cx);
        } else {
            cx.actions.push(Action::Read { ticket, key });
        }
        Ok(Begun::Waits)
    }

    /// Replies with the value that the host has read, if the role and the leases still hold (R13).
    pub(crate) fn finish_read(
        &mut self,
        ticket: ReadTicket,
        value: Option<(Bytes, Lsn)>,
        cx: &mut Context<'_>,
    ) {
        let role_number = self.local_slot(ticket.slot).map(LocalSlot::role_number);
        let is_same = role_number == Some(RoleNumber(ticket.role_number));
        self.permit_and_renew(ticket.slot, cx.now);
        let is_current = is_same && self.may_read(ticket.slot, cx.now).is_ok();
        if safe_reads::may_return(is_current) {
            return match value {
                Some(_) => cx.reply(ticket.op, Reply::Value(value)),
                None => self.finish_miss(ticket, cx),
            };
        }
        // The slot changed while the value was read, so the read begins again.
        let ReadTicket { op, slot, key, .. } = ticket;
        self.take_operation(slot, ClientOperation::new(op, key, Ask::Get), cx);
    }

    /// Checks that this server's role and leases let it read the slot now (R13, R14).
    pub(crate) fn may_read(&self, slot: SlotId, now: Time) -> Result<(), Refusal> {
        if now < self.reads_until(slot)? {
            Ok(())
        } else if self.primary(slot).is_some() {
            Err(Refusal::Stopped)
        } else {
            Err(Refusal::NotResponsible)
        }
    }

    /// Gives other threads a permit to read the slot while its leases last. They see only published
    /// records. So there is no permit if the slot has an open vote, or if this is a replica with a
    /// pending vote or clearing.
    pub(super) fn permit(&self, slot: SlotId, now: Time) {
        let Some(local) = self.local_slot(slot) else { return };
        let is_replica = local.as_secondary().is_some();
        let may_hide_changes = if is_replica {
            local.may_have_votes() || local.pending.has_clearing()
        } else {
            local.has_votes() && !mutant!("a permit given over a vote")
        };
        if let Ok(until) = self.reads_until(slot)
            && now < until
            && !may_hide_changes
        {
            let excludes = safe_reads::excludes_pending_keys(is_replica, local.has_early_replies());
            self.permits.exclude_pending_keys(slot, excludes);
            self.permits.grant(slot, until);
        }
    }

    /// Gives a permit for the slot if possible, and keeps renewing it while it is in use.
    pub(crate) fn permit_and_renew(&mut self, slot: SlotId, now: Time) {
        self.requests.permits_used.note(slot, now);
        self.permit(slot, now);
    }

    /// Returns the slots whose permits are in use.
    pub(crate) fn slots_read_lately(&self) -> impl Iterator<Item = SlotId> {
        self.requests.permits_used.slots()
    }

    /// Renews permits that are in use and end soon.
    pub(crate) fn renew_permits(&mut self, now: Time) {
        let mut used = std::mem::take(&mut self.requests.permits_used);
        used.check_next(&self.permits, now, self.config.beacon_every);
        for slot in used.ending(&self.permits, now, self.config.lease / 2) {
            self.permit(slot, now);
        }
        self.requests.permits_used = used;
    }

    /// Returns the time until which the slot may be read, or why it may not be read (R13, R14).
    fn reads_until(&self, slot: SlotId) -> Result<Time, Refusal> {
        let Some(local) = self.local_slot(slot) else { return Err(Refusal::NotResponsible) };
        // A server with a failed disk has asked to be removed, and its successor does not wait for
        // its leases. If no other server has the slot, this server may continue to read, because
        // committed records are durable (P8).
        if self.disk.has_failed() && !self.is_only_member(slot) {
            return Err(Refusal::Failed);
        }

        // A copy serves nothing while this server has asked to drop it as damaged. Nor does it
        // serve while it may lack records, and awaits a comparison with another member's copy.
        let is_unverified = self.is_unverified(slot) && !mutant!("an unverified replica reads");
        if self.membership.is_resigning(slot) || is_unverified {
            return Err(match local.primary() {
                Some(_) => Refusal::Stopped,
                None => Refusal::NotResponsible,
            });
        }

        // A primary needs a lease from every replica, and a replica needs one from its primary.
        match local.role() {
            RoleState::None => Err(self.refusal_elsewhere()),
            RoleState::Primary(primary) => match primary.phase() {
                Phase::Reconciling if reconciliation::comes_before_serving() => {
                    Err(Refusal::Stopped)
                }
                Phase::HandingOver { .. } => Err(Refusal::Stopped),
                Phase::Serving | Phase::Reconciling => {
                    let until = safe_reads::primary_until(self.primary_reads_until(slot, primary));
                    until.ok_or(Refusal::Stopped)
                }
            },
            RoleState::Secondary(role) if role.is_learner || !role.has_reads => {
                Err(Refusal::NotResponsible)
            }
            RoleState::Secondary(role) => {
                let until = self.read_lease_until(slot, role.primary);
                let until = hand_over::reads_until(role.was_primary, until);
                until.ok_or(Refusal::NotResponsible)
            }
        }
    }

    /// Returns the refusal for a slot in which this server lacks the needed role. Until the server
    /// is registered with the ECS, it cannot say that another one is responsible.
    pub(super) fn refusal_elsewhere(&self) -> Refusal {
        if self.membership.is_registered() { Refusal::NotResponsible } else { Refusal::Stopped }
    }
}
