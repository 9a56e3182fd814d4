//! Writes to slots that no other server holds. Such a record is committed as soon as it is written, so nothing is pending.
//!
//! This applies only if written data counts as durable ([`Config::is_durable_when_written`](crate::Config)). Special cases, such as
//! a full disk, a repeated request or a slot that changes hands, are handled like all other writes.

use std::hint::black_box;

use crate::event::{Ask, Outcome, Reply};
use crate::rules::commits;
use crate::server::replica::{Phase, Replica};
use crate::server::requests::packed_reply;
use crate::server::requests::wait_queue::Operation;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::storage_types::Refused;
use crate::types::{Lsn, SlotId, Time};
use crate::write::Write;

impl Server {
    /// Makes the processor fetch the state of slots that are written next. It waits for all of them at once here, and would wait for
    /// one after the other later.
    pub fn prefetch(&self, slots: impl Iterator<Item = SlotId> + Clone) {
        let replicas = slots.filter_map(|slot| self.replica(slot));
        for replica in replicas.clone() {
            black_box((replica.primary().is_some(), replica.pending.count(), replica.epoch));
        }
        // These reads depend on the first ones, and would hold them up.
        for replica in replicas {
            let next = replica.primary().map(|primary| primary.next);
            black_box((replica.is_alone(), replica.commit, replica.slot, next));
        }
    }

    /// Executes a write or an update if this also commits it.
    pub(in crate::server) fn execute_alone(
        &mut self,
        slot: SlotId,
        asked: &Operation,
        cx: &mut Context<'_>,
    ) -> Option<Reply> {
        match &asked.ask {
            Ask::Update { update, request } => {
                self.update_alone(slot, &asked.key, &*update.0, *request, cx.storage)
            }
            _ => asked.write().and_then(|write| self.write_alone(slot, &write, cx.storage)),
        }
    }

    /// Carries out a write if this also commits it. The host sends the returned reply after writing what [`Storage::commit`]
    /// accepted. `None`: nothing was done, and the host must send the write as an event.
    pub fn write_alone(
        &mut self,
        slot: SlotId,
        write: &Write<'_>,
        storage: &mut dyn Storage,
    ) -> Option<Reply> {
        let has_room = write.value.is_none() || !storage.is_full();
        let is_free = has_room && !self.is_locked(slot, write.key, true);
        let replica = self.replica_alone(slot, write.request, storage).filter(|_| is_free)?;
        let newest = storage.newest(slot, write.key).filter(|newest| newest.is_live);
        match write.outcome(newest.map(|newest| newest.lsn)) {
            Ok(outcome) => outcome.reply(replica.commit_write(write, outcome, storage)?),
            Err(reply) => Some(reply),
        }
    }

    /// Executes a put without a condition as [`write_alone`](Self::write_alone) does, but does not look
    /// whether the key has a value. The reply says that it has.
    pub fn put_alone(
        &mut self,
        slot: SlotId,
        write: &Write<'_>,
        storage: &mut dyn Storage,
    ) -> Option<Reply> {
        let is_free = !storage.is_full() && !self.is_locked(slot, write.key, true);
        let replica = self.replica_alone(slot, write.request, storage).filter(|_| is_free)?;
        Outcome::Replaced.reply(replica.commit_write(write, Outcome::Replaced, storage)?)
    }

    /// Writes an atomic batch if this also commits it. `None`: it does not, and nothing was done.
    pub(in crate::server) fn commit_alone(
        &mut self,
        now: Time,
        writes: &[(SlotId, Write<'_>)],
        storage: &mut dyn Storage,
    ) -> Option<Result<(), Refused>> {
        let has_put = writes.iter().any(|(_, write)| write.value.is_some());
        let mut slots = writes.iter().map(|(slot, _)| *slot);
        let are_alone = slots.all(|slot| self.replica_alone(slot, None, storage).is_some());
        if !are_alone || has_put && storage.is_full() {
            return None;
        }
        let mut placed = Vec::with_capacity(writes.len());
        for (slot, write) in writes {
            let replica = self.replica_mut(*slot)?;
            let epoch = replica.epoch;
            let primary = replica.primary_mut()?;
            placed.push((*slot, epoch.lsn(primary.next), *write));
            primary.next += 1;
            // The records become visible one after the other, and nobody may read between them.
            self.permits.withdraw(*slot);
        }
        let done = storage.commit_group(&placed);
        for (slot, lsn, _) in placed {
            if let Some(replica) = self.replica_mut(slot).filter(|_| done.is_ok()) {
                (replica.commit, replica.held) = (lsn, lsn);
                replica.op_count += 1;
            }
            self.permit(slot, now);
        }
        Some(done)
    }

    /// Returns the slot's replica if a write commits at once there, and `request` is no repetition.
    pub(in crate::server) fn replica_alone(
        &mut self,
        slot: SlotId,
        request: Option<(u64, u64)>,
        storage: &dyn Storage,
    ) -> Option<&mut Replica> {
        let is_usual = self.config.is_durable_when_written
            && !self.has_failed
            && !self.has_stopped()
            && self.resigning.is_empty()
            && self.deferred.is_empty()
            && (self.credit_queue.count() == 0 || self.is_admitted)
            && self.ecs.min_copies <= 1;
        let replica = self.replica_mut(slot).filter(|replica| is_usual && replica.is_alone())?;
        let last = request.and_then(|(client, _)| storage.request(slot, client));
        let last = last.map(|last| packed_reply::unpack(last.request).0.number);
        let is_known = last.is_some() && last >= request.map(|(_, number)| number);
        (!is_known).then_some(replica)
    }
}

impl Replica {
    /// Returns whether this server serves the slot, no other server holds any part of it, and nothing of it is pending.
    pub(in crate::server) fn is_alone(&self) -> bool {
        self.pending.is_empty()
            && self.primary().is_some_and(|primary| {
                matches!(primary.phase, Phase::Serving)
                    && commits::needs_nobody_else(!primary.followers.is_empty())
            })
    }

    /// Writes a record, which also commits it, since no other server holds the slot.
    pub(in crate::server) fn commit_write(
        &mut self,
        write: &Write<'_>,
        outcome: Outcome,
        storage: &mut dyn Storage,
    ) -> Option<Lsn> {
        let lsn = self.epoch.lsn(self.primary()?.next);
        let request = write.request.map(|request| outcome.request(request));
        storage.commit(self.slot, lsn, write, request).ok()?;
        (self.commit, self.held) = (lsn, lsn);
        self.op_count += 1;
        self.primary_mut()?.next += 1;
        Some(lsn)
    }
}
