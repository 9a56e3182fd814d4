//! Lets operations wait for a short time when their slot cannot be served, instead of refusing them.
//!
//! A slot accepts no writes while it is handed over (R23) or while its new primary reconciles (R18). That takes a few milliseconds,
//! but a refused client would wait longer before it tries again. So the write waits here and then begins as if it had just arrived.
//! If the slot has moved, the client learns which server is responsible.
//!
//! An operation is refused if there is no room for it, or if it has waited for [`DEFER_MAX`]. The hand-over may need the ECS, which may be down,
//! and a waiting operation blocks its whole connection (P4).
//!
//! Reads wait too, also for leases that are on their way (see `lease_waits`). So does a write that changes nothing and only reports what is
//! stored, such as a failed condition. Later writes of the slot wait behind it to keep their order. Reads and writes have separate queues.

use crate::event::{Ask, Refusal, Reply};
use crate::server::replica::Phase;
use crate::server::requests::credit_queue::Waiting;
use crate::server::requests::wait_queue::{DEFER_MAX, Operation, Waits};
use crate::server::server_machine::{Context, Server};
use crate::types::{SlotId, Time};

impl Server {
    /// Begins an operation, or lets it wait if its slot will soon be served, here or elsewhere.
    pub(in crate::server) fn take_operation(
        &mut self,
        slot: SlotId,
        asked: Operation,
        cx: &mut Context<'_>,
    ) {
        let is_read = matches!(asked.ask, Ask::Get);
        let is_script = matches!(&asked.ask, Ask::Update { update, .. } if update.0.is_script());
        let reply =
            (!is_script || self.has_turn).then(|| self.execute_alone(slot, &asked, cx)).flatten();
        self.has_turn &= reply.is_none() || !is_script;
        if let Some(reply) = reply {
            return Self::reply(asked.op, reply, cx);
        }
        // Earlier operations go first.
        self.resume(slot, cx);
        let must_wait = match is_read {
            true => self.is_read_soon(slot, &asked.key, cx.now),
            false => self.is_write_waiting(slot, cx.now),
        };
        let line = if is_read { &mut self.deferred_reads } else { &mut self.deferred };
        let refused = if must_wait { line.push(slot, asked, cx.now).err() } else { Some(asked) };
        if let Some(asked) = refused {
            self.admit(
                Waiting { sender: self.credit_queue.sender, ..Waiting::new(slot, asked, cx.now) },
                false,
                cx,
            );
        }
    }

    /// Returns whether writes of a slot must wait for its new primary, or for an earlier write that waits for leases.
    fn is_write_waiting(&mut self, slot: SlotId, now: Time) -> bool {
        let unleased = self.deferred.first(slot).filter(|_| self.deferred.unleased.contains(&slot));
        let unleased = unleased.cloned();
        self.is_switching(slot, now)
            || unleased.is_some_and(|key| self.is_read_soon(slot, &key, now))
    }

    /// Lets a write that only reports what is stored wait for leases, if they are on their way. Returns whether it waits.
    pub(in crate::server) fn defer_state_report(
        &mut self,
        slot: SlotId,
        asked: Operation,
        now: Time,
    ) -> bool {
        self.is_read_soon(slot, &asked.key, now)
            && self.deferred.push_unleased(slot, asked, now).is_ok()
    }

    /// Returns whether a write must be refused because an update before it was, for lack of leases.
    /// If it overtook that update, the update could not be tried again (R30).
    pub(in crate::server) fn is_behind_refused_update(&self, slot: SlotId, now: Time) -> bool {
        self.updates_refused_at.get(&slot).is_some_and(|at| now.since(*at) < DEFER_MAX)
            && self.may_read(slot, now).is_err()
    }

    /// Returns whether this server, the slot's primary, accepts no writes now, but some server soon will.
    fn is_switching(&self, slot: SlotId, now: Time) -> bool {
        let Some(replica) = self.replica(slot) else { return false };
        let since = match replica.primary().map(|primary| primary.phase) {
            None => return false,
            Some(Phase::HandingOver { since, .. }) => since,
            Some(Phase::Reconciling | Phase::Serving) => replica.listed_at,
        };
        // While this server resigns from a slot, it will not serve the slot soon. The client finds the new primary.
        let is_soon_over = now.since(since) < DEFER_MAX && !self.resigning.contains_key(&slot);
        is_soon_over && matches!(self.may_write(slot), Err(Refusal::WriteLock | Refusal::Stopped))
    }

    /// Resumes the slot's waiting operations if they no longer need to wait.
    pub(in crate::server) fn resume(&mut self, slot: SlotId, cx: &mut Context<'_>) {
        while self.deferred.slots.contains_key(&slot) && !self.is_write_waiting(slot, cx.now) {
            // One that waited for leases has had its turn, and later ones may be waiting for credit.
            let was_admitted = self.deferred.unleased.contains(&slot);
            let Some(asked) = self.deferred.pop(slot, cx.now) else { break };
            self.admit(Waiting::new(slot, asked, cx.now), was_admitted, cx);
        }
        while let Some(key) = self.deferred_reads.first(slot).cloned()
            && !self.is_read_soon(slot, &key, cx.now)
            && let Some(asked) = self.deferred_reads.pop(slot, cx.now)
        {
            self.start_delayed_read(slot, asked, cx);
        }
    }

    /// Resumes all operations that no longer need to wait. Those that have waited too long are refused.
    pub(in crate::server) fn end_waits(&mut self, cx: &mut Context<'_>) {
        for slot in [self.deferred.slots(), self.deferred_reads.slots()].concat() {
            self.resume(slot, cx);
        }
    }

    /// Returns how long writes have waited for a hand-over or a new primary.
    #[must_use]
    pub fn waits(&self) -> Waits {
        self.deferred.waits()
    }

    /// Returns how long reads have waited for their slots to be served.
    #[must_use]
    pub fn read_waits(&self) -> Waits {
        self.deferred_reads.waits()
    }

    /// Refuses all waiting operations, because this server stops.
    pub(in crate::server) fn refuse_deferred(&mut self, cx: &mut Context<'_>) {
        for line in [&mut self.deferred, &mut self.deferred_reads] {
            for (_, asked) in std::mem::take(line).slots.into_values().flatten() {
                Self::reply(asked.op, Reply::Refused(Refusal::Stopped), cx);
            }
        }
        while let Some(write) = self.credit_queue.remove(0) {
            Self::reply(write.asked.op, Reply::Refused(Refusal::Stopped), cx);
        }
    }
}
