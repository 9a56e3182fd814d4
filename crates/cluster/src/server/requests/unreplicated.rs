//! A short path for writes to slots that no other server holds. Such a record is committed as soon
//! as it is written, so it needs no pending state and no waiting reply.
//!
//! This applies only if written data counts as durable
//! ([`Config::is_durable_when_written`](crate::Config)). Special cases take the replicated path:
//! for example a put on a full disk, a repeated request, or a slot that is being handed over.

use super::operation::ClientOperation;
use super::packed_reply;
use crate::event::{Ask, Reply, WriteOutcome};
use crate::execution_paths::short_write::PerChange;
use crate::request_id::RequestId;
use crate::server::replication::LocalSlot;
use crate::server::server_machine::{Context, Server};
use crate::server::txn::Intent;
use crate::storage::Storage;
use crate::storage_types::Refused;
use crate::types::{SlotId, Time};
use crate::write::{Effect, Write};

impl Server {
    /// Executes a write or an update on the short path. Returns `None` if it must take the
    /// replicated path.
    pub(super) fn execute_alone(
        &mut self,
        slot: SlotId,
        operation: &ClientOperation,
        cx: &mut Context<'_>,
    ) -> Option<Reply> {
        match &operation.ask {
            Ask::Update { update, request } => {
                self.update_alone(slot, &operation.key, &*update.0, *request, cx.storage)
            }
            _ => self.write_alone(slot, &operation.write(cx.storage)?, cx.storage),
        }
    }

    /// Executes a write on the short path, where writing its record also commits it. The host must
    /// first write what [`Storage::commit`] has accepted, and then send the returned reply. Returns
    /// `None` if nothing was done, and the host must submit the write as an event.
    pub fn write_alone(
        &mut self,
        slot: SlotId,
        write: &Write<'_>,
        storage: &mut dyn Storage,
    ) -> Option<Reply> {
        let has_space = write.value.is_none() || !storage.is_full();
        if !has_space || !self.is_free_to_write(slot, write.key) {
            return None;
        }
        let events = self.events_of_write(slot, write, storage);
        let local = self.unreplicated_slot(slot, write.request_id(), storage)?;
        let live = storage.newest(slot, write.key).filter(|newest| newest.is_live);
        match write.effect(live.map(|newest| newest.lsn)) {
            Effect::Writes(outcome) => {
                let lsn = local.commit_write(write, outcome, storage)?;
                self.events.add(slot, &events);
                self.membership.note_use(slot);
                outcome.reply(lsn)
            }
            Effect::Reports(reply) => Some(reply),
        }
    }

    /// Executes a put without a condition as [`write_alone`](Self::write_alone) does, but does not
    /// check whether the key has a value. The reply always says that a value was replaced.
    pub fn put_alone(
        &mut self,
        slot: SlotId,
        write: &Write<'_>,
        storage: &mut dyn Storage,
    ) -> Option<Reply> {
        if storage.is_full() || !self.is_free_to_write(slot, write.key) {
            return None;
        }
        let events = self.events_of_write(slot, write, storage);
        let local = self.unreplicated_slot(slot, write.request_id(), storage)?;
        let lsn = local.commit_write(write, WriteOutcome::Replaced, storage)?;
        self.events.add(slot, &events);
        self.membership.note_use(slot);
        WriteOutcome::Replaced.reply(lsn)
    }

    #[inline]
    fn is_free_to_write(&self, slot: SlotId, key: &[u8]) -> bool {
        !self.is_locked(slot, key, Intent::Write) && self.check_placement(key).is_ok()
    }

    /// Writes an atomic batch on the short path, which also commits it. Returns `None`, and writes
    /// nothing, if one of its slots cannot commit at once. The caller has claimed the space.
    pub(crate) fn commit_alone(
        &mut self,
        now: Time,
        writes: &[(SlotId, Write<'_>)],
        storage: &mut dyn Storage,
    ) -> Option<Result<(), Refused>> {
        // A collection's head and pages are adjacent in `writes`, so their slot is checked once.
        let by_slot = writes.chunk_by(|one, next| one.0 == next.0);
        let slots = by_slot.filter_map(|of_slot| Some(of_slot.first()?.0));
        if !slots.clone().all(|slot| self.unreplicated_slot(slot, None, storage).is_some()) {
            return None;
        }
        let mut placed = PerChange::with_capacity(writes.len());
        for (slot, write) in writes {
            placed.push((*slot, self.local_slot_mut(*slot)?.take_lsn()?, *write));
        }
        // The records become visible one after the other. Withdraw the permits, so that no other
        // thread reads half of the batch.
        for slot in slots.clone() {
            self.permits.withdraw(slot);
        }
        let done = storage.commit_group(&placed);
        for &(slot, lsn, _) in &placed {
            if done.is_ok()
                && let Some(local) = self.local_slot_mut(slot)
            {
                local.note_direct_commit(lsn);
                self.membership.note_use(slot);
            }
        }
        for slot in slots {
            self.permit(slot, now);
        }
        Some(done)
    }

    /// Returns the slot's state if a write commits at once there, and `request` is not a
    /// repetition.
    pub(super) fn unreplicated_slot(
        &mut self,
        slot: SlotId,
        request: Option<RequestId>,
        storage: &dyn Storage,
    ) -> Option<&mut LocalSlot> {
        let is_usual = self.config.is_durable_when_written
            && !self.history.is_paused()
            && !self.disk.has_failed()
            && !self.has_stopped()
            && !self.membership.has_resignations()
            && self.open_batch(slot).is_none()
            && self.requests.deferred_writes.is_empty()
            && (self.requests.credit_queue.count() == 0 || self.requests.is_admitted)
            && !self.is_behind_diverted(request)
            && self.min_copies() == 1;
        let local = self.local_slot_mut(slot)?;
        if !is_usual || !local.is_alone() {
            return None;
        }
        if let Some(request) = request
            && let Some(last) = storage.request(slot, request.client)
            && packed_reply::unpack(last.request).entry.number >= request.number
        {
            return None;
        }
        Some(local)
    }
}
