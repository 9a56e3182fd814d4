//! Answers gets that have found no value. The value may have expired just while a write that
//! extends it was in flight, and a client must not see a key vanish and come back (R76).
//!
//! | the key's published record is | the get |
//! |---|---|
//! | none, a tombstone, or a value that expired long ago | finds nothing |
//! | a live value, published after the host's read | finds that value |
//! | a value that has just expired, at a replica | is refused: the renewal may not have arrived |
//! | the same at the primary, and a vote writes the key | waits for the vote, and begins again |
//! | the same, and the key has a pending record | finds that record's value, once it is committed |
//! | the same, and no write is in flight | finds nothing: later writes see the expiry too |

use super::operation::ClientOperation;
use crate::event::{Ask, ReadTicket, Refusal, Reply};
use crate::rules::expiry;
use crate::server::server_machine::{Context, Server};
use crate::server::txn::{Awaited, Intent};
use crate::storage::Storage;
use crate::types::{Bytes, Lsn, Record, SlotId};

/// Returns whether a key's published value has expired so recently that it may still be renewed.
pub(crate) fn has_just_expired(slot: SlotId, key: &[u8], storage: &dyn Storage) -> bool {
    let deadline = storage.expires_at_ms(slot, key);
    deadline.is_some_and(|at_ms| expiry::has_just_expired(at_ms, storage.now_ms()))
}

fn value_of(record: Record) -> Option<(Bytes, Lsn)> {
    Some((record.value?, record.lsn))
}

impl Server {
    /// Replies to a get for which the host has found no value. The caller has checked that the slot
    /// may be read.
    pub(super) fn finish_miss(&mut self, ticket: ReadTicket, cx: &mut Context<'_>) {
        let ReadTicket { op, slot, ref key, .. } = ticket;
        let Some(published) = cx.storage.newest(slot, key) else {
            return cx.reply(op, Reply::Value(None));
        };
        if published.is_live && !mutant!("an expiry told after the renewal is published") {
            return match cx.storage.read(slot, key) {
                Some(record) => cx.reply(op, Reply::Value(value_of(record))),
                None => self.handle_read_failure(ticket, cx),
            };
        }
        if !has_just_expired(slot, key, cx.storage) {
            return cx.reply(op, Reply::Value(None));
        }
        if self.primary(slot).is_none() && !mutant!("an expiry told by a replica") {
            return cx.refuse(op, Refusal::NotResponsible);
        }
        if self.is_locked(slot, key, Intent::Read)
            && !mutant!("an expiry told before a pending vote")
        {
            return self.take_operation(slot, ClientOperation::new(op, ticket.key, Ask::Get), cx);
        }
        self.reply_with_pending_value(ticket, cx);
    }

    /// Replies to a get of a key whose pending record may have been acknowledged already, as a
    /// relaxed write (R141). If the pending value has expired and an open vote writes the key, the
    /// vote may renew it, so the get waits for the vote (R76).
    pub(super) fn read_acknowledged_value(&mut self, ticket: ReadTicket, cx: &mut Context<'_>) {
        let ReadTicket { op, slot, ref key, .. } = ticket;
        let pending = self.local_slot(slot).and_then(|local| local.pending.newest(key));
        let deadline = pending.and_then(|item| item.info.expires_at_ms);
        if expiry::has_expired(deadline, cx.storage.now_ms())
            && self.is_locked(slot, key, Intent::Read)
            && !mutant!("an expiry told before a pending vote")
        {
            let awaited = Awaited::new(slot, key.clone(), Intent::Read);
            return self.requests.block(ClientOperation::new(op, ticket.key, Ask::Get), awaited);
        }
        self.reply_with_pending_value(ticket, cx);
    }

    /// Replies with a key's pending value once its record may be reported. If the key has no
    /// pending record, replies at once that there is no value.
    fn reply_with_pending_value(&mut self, ticket: ReadTicket, cx: &mut Context<'_>) {
        let ReadTicket { op, slot, ref key, .. } = ticket;
        let local = self.local_slot(slot).filter(|local| local.primary().is_some());
        let pending = local.and_then(|local| local.pending.newest(key));
        let Some(item) = pending.filter(|_| !mutant!("an expiry told before a pending renewal"))
        else {
            return cx.reply(op, Reply::Value(None));
        };
        if self.disk.has_failed() {
            // A failed disk never commits the record, yet it may take effect after a restart (R11).
            // So neither the old state nor the new one can be reported.
            return cx.refuse(op, Refusal::Broken);
        }
        let lsn = item.info.lsn;
        let mut value = None;
        if item.info.is_live_at(cx.storage.now_ms()) {
            let Some(record) = cx.storage.read_pending(slot, lsn, key) else {
                return self.handle_read_failure(ticket, cx);
            };
            value = value_of(record);
        }
        self.reply_after_commit(slot, lsn, op, Reply::Value(value));
    }
}
