//! Answers a repeated request with its first result, so that the request is executed only once
//! (R24, R47).
//!
//! A slot remembers each client's last request, with its outcome, in a request entry. An update's
//! reply is packed into that entry, or is kept in a record of its own. The record for a `GETEX` may
//! hold only the head of its string, whose page is then read again.
//!
//! If a client has two entries, the entry with the higher lsn wins. Entries count as memory of
//! keys, and a client can release its own with `forget`.

use record_names::SinglePage;

use super::operation::ClientOperation;
use super::packed_reply;
use crate::event::{Ask, Refusal, Reply, WriteOutcome};
use crate::message::RequestEntry;
use crate::request_id::RequestId;
use crate::rules::old_messages;
use crate::server::replication::Proposal;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::txn::ledger;
use crate::types::{Bytes, Lsn, SlotId};
use crate::update::Compute;

/// The result of a request that the slot has seen before.
pub(super) struct KnownOutcome {
    pub(super) reply: Reply,
    /// The record that must be committed before the reply is sent.
    pub(super) pending: Option<Lsn>,
}

impl Server {
    /// Returns a client's last request, including pending ones (R24).
    pub(crate) fn newest_request(
        &self,
        slot: SlotId,
        client: u64,
        storage: &dyn Storage,
    ) -> Option<RequestEntry> {
        let pending = self.local_slot(slot).and_then(|local| local.pending.request(client));
        let published = storage.request(slot, client);
        let last = pending.into_iter().chain(published).max_by_key(|entry| entry.lsn);
        old_messages::remembered(last)
    }

    /// Returns whether a request must not be executed, because the slot has seen it or a later one
    /// of its client.
    pub(crate) fn is_repeated(
        &self,
        slot: SlotId,
        request: RequestId,
        storage: &dyn Storage,
    ) -> bool {
        self.known_outcome(slot, request, storage).is_some()
    }

    /// Returns the result of a request according to its client's entry in the slot; `None` if the
    /// request is new. If the slot has seen a later request of the client, the result is `Unknown`.
    pub(super) fn known_outcome(
        &self,
        slot: SlotId,
        request: RequestId,
        storage: &dyn Storage,
    ) -> Option<KnownOutcome> {
        let local = self.local_slot(slot)?;
        let last = self.newest_request(slot, request.client, storage)?;
        let entry = packed_reply::unpack(last.request).entry;
        let outcome = WriteOutcome::from_code(entry.outcome)?;
        if entry.number > request.number {
            // The outcome is unknown: the request may have been executed, and its entry replaced by
            // the later request's.
            return Some(KnownOutcome { reply: Reply::Unknown, pending: None });
        }
        if entry.number < request.number {
            return None;
        }
        let reply = outcome.reply(last.lsn)?;
        let is_pending =
            local.pending.request(entry.client).is_some_and(|pending| pending.lsn == last.lsn);
        Some(KnownOutcome { reply, pending: is_pending.then_some(last.lsn) })
    }

    /// Returns the result of a repeated update, if the slot has its reply or knows that it did
    /// nothing.
    pub(super) fn outcome_of_repeated_update(
        &mut self,
        slot: SlotId,
        operation: &ClientOperation,
        cx: &mut Context<'_>,
    ) -> Option<KnownOutcome> {
        let Ask::Update { update, .. } = &operation.ask else { return None };
        let request = operation.request()?;
        let pending = self.local_slot(slot)?.pending.last();
        if let Some(kept) =
            self.reply_to_repeat(slot, &operation.key, request, &*update.0, cx.storage)
        {
            let reply = Reply::Updated { reply: kept[..].into(), has_written: true };
            return Some(KnownOutcome { reply, pending });
        }
        if update.0.is_retry() && self.is_fenced_off(slot, request, cx.storage) {
            // No try with this number has done anything, or ever will. This refusal reports that to
            // the router, which then sends the request with a new number (R46).
            self.divert(operation);
            return Some(KnownOutcome { reply: Reply::Refused(Refusal::NeedsLocks), pending });
        }
        None
    }

    /// Returns whether an earlier try of this request has left a *fence* as the client's last
    /// entry. A fence bars all further tries with this number. That try changed nothing, and its
    /// reply was lost (R24).
    fn is_fenced_off(&self, slot: SlotId, request: RequestId, storage: &dyn Storage) -> bool {
        let last = self.newest_request(slot, request.client, storage);
        last.is_some_and(|last| last.request == request.fence())
    }

    /// Returns the reply to an update that was executed before, from its request entry or its
    /// record (R47).
    fn reply_to_repeat(
        &self,
        slot: SlotId,
        key: &[u8],
        request: RequestId,
        compute: &dyn Compute,
        storage: &mut dyn Storage,
    ) -> Option<Bytes> {
        let last = self.newest_request(slot, request.client, storage)?;
        let last = packed_reply::unpack(last.request);
        if last.entry.number == request.number
            && let Some(code) = last.code
        {
            return Some(compute.reply_of(code).into());
        }
        let kept = self.kept_reply(slot, request, storage).ok()??;
        let Some(mut page) = SinglePage::in_head(&kept) else { return Some(kept) };
        if mutant!("a repeated GETEX reads the present string") {
            let present = self.read_ledger(slot, key, storage).ok()?.unwrap_or_default();
            match SinglePage::in_head(&present) {
                Some(present_page) => page = present_page,
                None => return Some(compute.reply_with_string(&present).into()),
            }
        }
        // The page never changes. It is gone only if the string was replaced and swept since.
        let stored = self.read_ledger(slot, &page.name(), storage).ok()??;
        Some(compute.reply_with_string(page.string_in(&stored)?).into())
    }

    /// Returns the reply that was recorded with a request's changes (R47).
    ///
    /// # Errors
    /// `Broken`, if its record cannot be read.
    pub(crate) fn kept_reply(
        &self,
        slot: SlotId,
        request: RequestId,
        storage: &mut dyn Storage,
    ) -> Result<Option<Bytes>, Refusal> {
        let value = self.read_ledger(slot, &ledger::reply_key(request), storage)?;
        Ok(value.and_then(|value| ledger::reply_in(&value, request.number).map(Bytes::from)))
    }

    /// Overwrites a client's remembered request with a blank entry, because the client will not
    /// repeat it (R24).
    pub(crate) fn forget_client(&mut self, slot: SlotId, client: u64, cx: &mut Context<'_>) {
        let is_known = self.newest_request(slot, client, cx.storage).is_some();
        if !is_known || self.may_write(slot).is_err() {
            return;
        }
        let proposal = Proposal::request_only(RequestId::blank_entry(client));
        // If the disk is full, the entry stays until it is old enough to be forgotten.
        self.propose(slot, proposal, cx).ok();
    }
}
