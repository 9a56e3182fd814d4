//! Executes updates: commands, transactions and scripts. An update's changes are known only after
//! it has run, and they decide how it is committed.
//!
//! | it changes | no other server has the slot | the slot has replicas |
//! |---|---|---|
//! | nothing | replied at once | replied when what it read is committed, and with leases (R13) |
//! | one key | one record, committed when written | joins the slot's open batch, which is replicated (R197) |
//! | several keys | one atomic batch, committed when written | the same |
//!
//! Only a standalone server lets an update use keys of other slots. In a cluster such an update is
//! refused, as is one that takes too long, and its router then runs it as a transaction. An update
//! that meets a locked key waits, and runs again.

use record_names::SinglePage;
use records::budget::Exit;

use super::open_batch::{OpenBatch, OpenChange};
use super::operation::{Begun, ClientOperation};
use super::packed_reply;
use super::sealing::Sharing;
use crate::event::{OpId, Refusal, Reply};
use crate::execution_paths::short_write::{KeyChange, PerChange, RunResult, outcome_of};
use crate::request_id::RequestId;
use crate::rules::old_messages;
use crate::server::replication::Proposal;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::storage_types::Refused;
use crate::txn::ledger;
use crate::txn::ledger::REPLY_LEN_MAX;
use crate::txn::steps::{CHANGES_LEN_MAX, Edit};
use crate::types::{Bytes, Request, SlotId};
use crate::update::Compute;
use crate::write::Write;

/// What a slot keeps to answer a repetition of an update (R24, R47).
#[derive(Default)]
struct RequestRecords {
    entry: Option<Request>,
    /// The record that keeps the reply, if one is written. A small number fits into `entry`
    /// instead.
    reply: Option<Edit>,
}

impl Server {
    /// Returns how many short writes have left for another execution path for the reason `why`.
    #[must_use]
    pub fn exit_count(&self, why: Exit) -> u64 {
        self.requests.exit_counts.get(&why).copied().unwrap_or(0)
    }

    /// Counts the exit of a short write, and returns the refusal that reports it to the router.
    pub(crate) fn count_exit(&mut self, why: Exit) -> Refusal {
        *self.requests.exit_counts.entry(why).or_default() += 1;
        Refusal::Left(why)
    }

    pub(crate) fn is_standalone(&self) -> bool {
        self.config.is_standalone
    }

    pub(crate) fn has_failed_disk(&self) -> bool {
        self.disk.has_failed()
    }

    /// Executes an update on the short path, where writing a record also commits it, as
    /// [`write_alone`](Self::write_alone) does with a write. Returns `None` if nothing was written,
    /// and the update must take the replicated path. This method takes no turn, so the host must
    /// limit the scripts that it runs in a row, or leases would expire.
    pub fn update_alone(
        &mut self,
        slot: SlotId,
        key: &[u8],
        compute: &dyn Compute,
        request: Option<(u64, u64)>,
        storage: &mut dyn Storage,
    ) -> Option<Reply> {
        // Leave the update to the replicated path if its request id may have to be stored with an
        // atomic batch, or without any change. Only that path can do so.
        let needs_id = request.is_some() && (compute.may_run_long() || compute.is_retry());
        if needs_id {
            return None;
        }
        self.unreplicated_slot(slot, request.map(RequestId::from), storage)?;

        // Run the update. Whatever needs the replicated path returns `None` before anything is
        // written.
        let ran = match self.run_update(slot, key, compute, storage) {
            Ok(ran) if ran.locked.is_some() => return None,
            // The same applies if a command for one string turns out to write an atomic batch,
            // because the string has pages (R91).
            Ok(ran) if request.is_some() && ran.changes.len() > 1 => return None,
            // The update will be tried again, so the client's later writes must be refused too
            // (R46). Only the replicated path does that, by their request ids.
            Err(Refusal::NeedsLocks | Refusal::Left(_) | Refusal::Stopped) if request.is_some() => {
                return None;
            }
            Ok(ran) => ran,
            Err(refusal) => {
                self.divert_request(request.map(RequestId::from));
                return Some(Reply::Refused(refusal));
            }
        };
        if storage.is_full()
            && let Err(refusal) =
                self.claim_for_update(slot, key, request.map(RequestId::from), &ran, storage)
        {
            return Some(Reply::Refused(refusal));
        }

        // Write the changes, which commits them.
        match &ran.changes[..] {
            [] => {}
            [one] if one.slot == slot => {
                let write = Write { request, ..one.as_write(key) };
                self.local_slot_mut(slot)?.commit_write(
                    &write,
                    outcome_of(&ran.changes),
                    storage,
                )?;
            }
            several => {
                let mut writes = PerChange::new();
                writes.extend(several.iter().map(|change| (change.slot, change.as_write(key))));
                match self.commit_alone(self.ticked_at.unwrap_or_default(), &writes, storage)? {
                    Ok(()) => {}
                    Err(Refused::Full) => return Some(Reply::Refused(Refusal::Full)),
                    // Some of the changes may be in the log, and take effect after a restart. So
                    // the update must not be reported as refused (R11).
                    Err(Refused::Failed) => return Some(Reply::Unknown),
                }
            }
        }
        for (slot, events) in &ran.events {
            self.events.add(*slot, events);
        }
        Some(Reply::Updated { reply: ran.reply.into(), has_written: !ran.changes.is_empty() })
    }

    /// Executes an update, and adds its changes to the slot's open batch. `writable` is the
    /// refusal, if any, that applies should the update need a record.
    pub(super) fn update(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        compute: &dyn Compute,
        writable: Result<(), Refusal>,
        sharing: Sharing,
        cx: &mut Context<'_>,
    ) -> Result<Begun, Refusal> {
        // A retry that changes nothing still appends a *fence*: a record after which all tries with
        // its request number are too old to run. Otherwise the first try could arrive later and
        // change something (R24).
        let fenced =
            if old_messages::must_fence(compute.is_retry()) { operation.request() } else { None };
        let ran = match self.run_update(slot, &operation.key, compute, cx.storage) {
            Ok(ran) => ran,
            Err(left) if left.needs_batch() => {
                // The update will run as a batch with a new request number. An earlier try with the
                // old number must be fenced off first, or the update could run twice (R46).
                self.divert(&operation);
                let fenced = fenced.filter(|_| !mutant!("a retry sent away without a fence"));
                let Some(request) = fenced else { return Err(left) };
                writable?;
                return self.reply_after_fence(
                    slot,
                    request,
                    operation.op,
                    Reply::Refused(left),
                    cx,
                );
            }
            Err(refusal) => return Err(refusal),
        };

        // An update that has met a locked key runs again later.
        if let Some(awaited) = ran.locked {
            self.requests.block(operation, awaited);
            return Ok(Begun::Waits);
        }
        if !ran.changes.is_empty() {
            writable?;
            return self.add_changes(slot, &operation, compute, ran, sharing, cx);
        }

        // The update has changed nothing, so its reply is a kind of read.
        let reply = Reply::Updated { reply: ran.reply.into(), has_written: false };
        if ran.has_read_open_batch && !mutant!("a read of an open batch answered at once") {
            self.change_open_batch(slot, |batch| batch.add_reply(operation.op, reply));
            self.seal_unless_shared(slot, sharing, compute.budget(), cx);
            return Ok(Begun::Waits);
        }
        let Some(request) = fenced else {
            // After a disk failure, refuse instead of waiting, because the pending record will
            // never be committed.
            if ran.pending.is_some() && self.disk.has_failed() {
                writable?;
            }
            if let Some(lsn) = ran.pending
                && ran.needs_commit
                && !mutant!("a sweep answered early")
            {
                self.reply_only_after_commit(slot, lsn, operation.op, reply);
                return Ok(Begun::Waits);
            }
            return self.report_state_or_wait(slot, operation, ran.pending, reply, cx.now);
        };
        writable?;
        // The reply reports what is stored, so it needs the leases (R13). Check them before
        // appending the fence, which would bar the update from running again after a wait.
        if self.may_read(slot, cx.now).is_err() {
            return self.report_state_or_wait(slot, operation, None, reply, cx.now);
        }
        self.reply_after_fence(slot, request, operation.op, reply, cx)
    }

    /// Appends the fence that bars all tries of a request, and replies when the fence is committed.
    fn reply_after_fence(
        &mut self,
        slot: SlotId,
        request: RequestId,
        op: OpId,
        reply: Reply,
        cx: &mut Context<'_>,
    ) -> Result<Begun, Refusal> {
        let lsn = self.propose(slot, Proposal::request_only(request.fence()), cx)?;
        self.reply_after_commit(slot, lsn, op, reply);
        Ok(Begun::Waits)
    }

    /// Adds an update's changes to the slot's open batch. The reply waits for that batch's commit.
    fn add_changes(
        &mut self,
        slot: SlotId,
        operation: &ClientOperation,
        compute: &dyn Compute,
        ran: RunResult,
        sharing: Sharing,
        cx: &mut Context<'_>,
    ) -> Result<Begun, Refusal> {
        // Only the short path (`unreplicated`) can change keys of several slots.
        if ran.changes.iter().any(|change| change.slot != slot) {
            return Err(Refusal::Stopped);
        }
        self.claim_for_update(slot, &operation.key, operation.request(), &ran, cx.storage)?;
        let records = self.request_records(slot, operation, compute, &ran, cx.storage);
        self.add_to_batch(slot, operation.durability, |batch| {
            for KeyChange { key, state, .. } in ran.changes {
                let change = OpenChange::Computed(state);
                match key {
                    Some(key) => batch.set(&key, || Bytes::from(&*key), change),
                    None => batch.set(&operation.key, || operation.key.clone(), change),
                }
            }
            if let Some((request, entry)) = operation.request().zip(records.entry) {
                batch.remember(request, entry);
            }
            if let Some(record) = records.reply {
                batch.keep_reply(record);
            }
            for (_, events) in &ran.events {
                batch.events.merge(events);
            }
            let reply = Reply::Updated { reply: ran.reply.into(), has_written: true };
            batch.add_reply(operation.op, reply);
        });
        self.seal_unless_shared(slot, sharing, compute.budget(), cx);
        Ok(Begun::Waits)
    }

    /// Claims space for an update's changes and reply on the slot's full disks, if any (R65). An
    /// update that only deletes needs no claim.
    fn claim_for_update(
        &mut self,
        slot: SlotId,
        key: &[u8],
        request: Option<RequestId>,
        ran: &RunResult,
        storage: &mut dyn Storage,
    ) -> Result<(), Refusal> {
        if !ran.has_put() {
            return Ok(());
        }
        let reply_len = if request.is_some() { ran.reply.len().min(REPLY_LEN_MAX) } else { 0 };
        let claimed = self.claim_space(slot, ran.sizes(key), reply_len, ran.purpose, storage);
        if claimed.is_err() {
            self.divert_request(request);
        }
        claimed
    }

    /// Returns an update's request entry, and the record that keeps its reply for a repetition
    /// (R47). No record is needed if the reply fits into the entry, or need not be kept. The record
    /// is also left out if it could make the update fail, because it is too long or a full disk has
    /// no space for it.
    fn request_records(
        &mut self,
        slot: SlotId,
        operation: &ClientOperation,
        compute: &dyn Compute,
        ran: &RunResult,
        storage: &dyn Storage,
    ) -> RequestRecords {
        let Some(request) = operation.request() else { return RequestRecords::default() };
        let entry = request.entry(outcome_of(&ran.changes));
        let mut records = RequestRecords { entry: Some(entry), reply: None };
        if mutant!("a reply that is not recorded") {
            return records;
        }
        let Some(until_ms) = compute.reply_until_ms() else { return records };
        let kept = head_for_reply(compute, &ran.changes).unwrap_or(&ran.reply);
        let open_len = self.open_batch(slot).map_or(0, OpenBatch::byte_len);
        if let Some(code) = compute.code_of(&ran.reply)
            && let Some(packed) = packed_reply::pack(request, code)
        {
            records.entry = Some(packed);
        } else if kept.len() <= REPLY_LEN_MAX
            && open_len + kept.len() + ran.changes_len(&operation.key) <= CHANGES_LEN_MAX
            // If the update has a put, the reply's space was claimed with the changes.
            && (ran.has_put() || self.claim_spare_space(slot, Edit::HEAD_LEN + kept.len(), storage))
        {
            records.reply = Some(ledger::reply_record(request, kept, until_ms));
        }
        records
    }
}

/// If an update replies with a string that lies in a single page, returns the string's head, which
/// is kept instead of the reply.
fn head_for_reply<'c>(compute: &dyn Compute, changes: &'c [KeyChange]) -> Option<&'c [u8]> {
    if !compute.replies_with_string() {
        return None;
    }
    let (head, _) = changes.iter().find(|change| change.key.is_none())?.state.parts();
    head.filter(|head| SinglePage::in_head(head).is_some())
}
