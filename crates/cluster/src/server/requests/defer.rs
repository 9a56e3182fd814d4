//! Lets operations wait for a short time when their slot cannot be served, instead of refusing
//! them.
//!
//! A slot accepts no writes while it is handed over (R23) or while its new primary reconciles
//! (R18). That takes a few milliseconds, but a refused client would wait longer before it tries
//! again. So the write waits here and then begins as if it had just arrived. If the slot has moved,
//! the client learns which server is responsible.
//!
//! An operation is refused if the queue is full, or if the slot is still not served [`DEFER_MAX`]
//! after the interruption began. The wait is limited because a waiting operation blocks its
//! connection, and a hand-over may need the ECS. Servers must answer while the ECS is down (P4).
//!
//! Reads wait too, also when a missing lease is expected within milliseconds (see `lease_waits`).
//! So does a write that changes nothing and only reports what is stored, such as a failed
//! condition. Later writes of the slot wait behind it to keep their order. Reads and writes have
//! separate queues.

use super::credit::QueueAt;
use super::credit_queue::Waiting;
use super::operation::ClientOperation;
use super::wait_queue::{DEFER_MAX, Waits};
use crate::event::{Ask, Refusal};
use crate::server::replication::Phase;
use crate::server::server_machine::{Context, Server};
use crate::types::{SlotId, Time};

impl Server {
    /// Begins an operation, or lets it wait if its slot will soon be served, here or elsewhere.
    pub(crate) fn take_operation(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        cx: &mut Context<'_>,
    ) {
        let may_run_long = operation.may_run_long();
        let may_run = !may_run_long || self.requests.has_turn;
        if may_run && let Some(reply) = self.execute_alone(slot, &operation, cx) {
            if may_run_long {
                self.requests.end_turn();
            }
            return cx.reply(operation.op, reply);
        }
        // Earlier operations go first.
        self.resume(slot, cx);
        if let Some(operation) = self.defer(slot, operation, cx.now) {
            let sender = self.requests.credit_queue.sender;
            self.admit(
                Waiting { sender, ..Waiting::new(slot, operation, cx.now) },
                QueueAt::Back,
                cx,
            );
        }
    }

    /// Lets an operation wait for its slot. Returns the operation if it need not wait, or if the
    /// queue is full.
    fn defer(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        now: Time,
    ) -> Option<ClientOperation> {
        let is_read = matches!(operation.ask, Ask::Get);
        if is_read && self.must_read_wait(slot, &operation.key, now) {
            self.requests.deferred_reads.push(slot, operation, now).err()
        } else if !is_read && self.must_write_wait(slot, now) {
            self.requests.deferred_writes.push(slot, operation, now).err()
        } else {
            Some(operation)
        }
    }

    /// Returns whether writes of a slot must wait for its new primary, or for an earlier write that
    /// waits for leases.
    fn must_write_wait(&mut self, slot: SlotId, now: Time) -> bool {
        if self.is_switching(slot, now) {
            return true;
        }
        if !self.requests.deferred_writes.slots_awaiting_leases.contains(&slot) {
            return false;
        }
        let Some(key) = self.requests.deferred_writes.first(slot).cloned() else { return false };
        self.must_read_wait(slot, &key, now)
    }

    /// Lets a write that only reports what is stored wait for leases, if they are on their way.
    /// Returns whether it waits.
    pub(super) fn defer_state_report(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        now: Time,
    ) -> bool {
        self.must_read_wait(slot, &operation.key, now)
            && self.requests.deferred_writes.push_awaiting_leases(slot, operation, now).is_ok()
    }

    /// Returns whether this server, the slot's primary, accepts no writes now, but some server soon
    /// will.
    fn is_switching(&self, slot: SlotId, now: Time) -> bool {
        let Some(local) = self.local_slot(slot) else { return false };
        let since = match local.primary().map(|primary| primary.phase()) {
            None => return false,
            Some(Phase::HandingOver { since, .. }) => since,
            Some(Phase::Reconciling | Phase::Serving) => local.listed_at(),
        };
        // Do not wait if this server has asked to drop its damaged copy, because it will not serve
        // the slot soon. The client is refused, and finds the new primary.
        let is_soon_over = now.since(since) < DEFER_MAX && !self.membership.is_resigning(slot);
        is_soon_over && matches!(self.may_write(slot), Err(Refusal::WriteLock | Refusal::Stopped))
    }

    /// Resumes the slot's waiting operations if they no longer need to wait.
    pub(crate) fn resume(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        while self.requests.deferred_writes.slots.contains_key(&slot)
            && !self.must_write_wait(slot, cx.now)
        {
            // A write that waited for leases has already passed flow control (see `credit`). Writes
            // that are queued there arrived later, so this one goes first.
            let was_admitted = self.requests.deferred_writes.slots_awaiting_leases.contains(&slot);
            let end = if was_admitted { QueueAt::Front } else { QueueAt::Back };
            let Some(operation) = self.requests.deferred_writes.pop(slot, cx.now) else { break };
            self.admit(Waiting::new(slot, operation, cx.now), end, cx);
        }
        while let Some(key) = self.requests.deferred_reads.first(slot).cloned()
            && !self.must_read_wait(slot, &key, cx.now)
            && let Some(operation) = self.requests.deferred_reads.pop(slot, cx.now)
        {
            self.start_delayed_read(slot, operation, cx);
        }
    }

    /// Resumes all operations whose wait is over. An operation that has timed out starts too, and
    /// is refused if its slot is still not served.
    pub(crate) fn end_waits(&mut self, cx: &mut Context<'_>) {
        for slot in
            [self.requests.deferred_writes.slots(), self.requests.deferred_reads.slots()].concat()
        {
            self.resume(slot, cx);
        }
    }

    /// Returns how long writes have waited for a hand-over or a new primary.
    #[must_use]
    pub fn waits(&self) -> Waits {
        self.requests.deferred_writes.waits()
    }

    /// Returns how long reads have waited for their slots to be served.
    #[must_use]
    pub fn read_waits(&self) -> Waits {
        self.requests.deferred_reads.waits()
    }

    /// Refuses all waiting operations, because this server stops.
    pub(crate) fn refuse_deferred(&mut self, cx: &mut Context<'_>) {
        for queue in [&mut self.requests.deferred_writes, &mut self.requests.deferred_reads] {
            for (_, operation) in std::mem::take(queue).slots.into_values().flatten() {
                cx.refuse(operation.op, Refusal::Stopped);
            }
        }
        while let Some(write) = self.requests.credit_queue.remove(0) {
            cx.refuse(write.operation.op, Refusal::Stopped);
        }
    }
}
