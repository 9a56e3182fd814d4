//! A client's operation, and how it begins once nothing holds it back. Reads, writes and steps of
//! transactions part ways here.

use crate::event::{Ask, Deadline, OpId, Reply};
use crate::request_id::RequestId;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Bytes, SlotId};
use crate::write::{Durability, Write};

/// A client's operation that has not begun.
#[derive(Debug)]
pub(crate) struct ClientOperation {
    pub(crate) op: OpId,
    pub(crate) key: Bytes,
    pub(crate) ask: Ask,
    pub(crate) durability: Durability,
}

/// The state of an operation that has begun without being refused.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Begun {
    /// The operation has ended, and this reply must be sent.
    Answered(Reply),
    /// The operation waits for a value, a commit, a lock or a lease. Whatever ends the wait sends
    /// the reply.
    Waits,
}

impl ClientOperation {
    /// Returns an operation whose writes, if it has any, wait for their syncs.
    pub(crate) fn new(op: OpId, key: Bytes, ask: Ask) -> Self {
        Self { op, key, ask, durability: Durability::Synced }
    }

    /// Returns a put or a delete as a write, whose time to live starts now. `None` for any other
    /// operation.
    pub(super) fn write<'o>(&'o self, storage: &dyn Storage) -> Option<Write<'o>> {
        let key = &*self.key;
        let put = |value: &'o [u8], expires_at_ms, condition, request| Write {
            key,
            value: Some(value),
            expires_at_ms,
            condition,
            request,
        };
        // A time to live becomes a deadline by the primary's clock.
        match self.ask {
            Ask::Put { ref value, expires_at_ms, condition, request } => {
                Some(put(value, expires_at_ms, condition, request))
            }
            Ask::TimedPut { ref value, ttl_ms, condition, request } => {
                Some(put(value, None, condition, request).with_ttl(ttl_ms, storage))
            }
            Ask::BlindPut { ref value, deadline, request } => Some(match deadline {
                None => put(value, None, None, request),
                Some(Deadline::At(at_ms)) => put(value, Some(at_ms), None, request),
                Some(Deadline::After(ms)) => put(value, None, None, request).with_ttl(ms, storage),
            }),
            Ask::Delete { request } => {
                Some(Write { key, value: None, expires_at_ms: None, condition: None, request })
            }
            Ask::Get | Ask::Update { .. } | Ask::Step(_) => None,
        }
    }

    /// Returns the client's id and number.
    pub(super) fn request(&self) -> Option<RequestId> {
        match &self.ask {
            Ask::Get | Ask::Step(_) => None,
            Ask::Put { request, .. }
            | Ask::TimedPut { request, .. }
            | Ask::BlindPut { request, .. }
            | Ask::Delete { request }
            | Ask::Update { request, .. } => request.map(RequestId::from),
        }
    }

    /// Returns whether the operation may hold the server's lock for long, as a script, a
    /// transaction or a command on a collection may. Such an operation needs a turn, and may use
    /// any keys of its slot.
    pub(super) fn may_run_long(&self) -> bool {
        matches!(&self.ask, Ask::Update { update, .. } if update.0.may_run_long())
    }

    /// Returns whether this is a blocking command whose client has gone. A retry is never
    /// abandoned, because the outcome of its earlier try must be found.
    pub(super) fn is_abandoned(&self) -> bool {
        let Ask::Update { update, .. } = &self.ask else { return false };
        !update.0.is_retry() && update.0.is_abandoned()
    }

    /// Returns the bytes of the operation's key and value.
    pub(super) fn byte_len(&self) -> usize {
        let value_len = match &self.ask {
            Ask::Put { value, .. } | Ask::TimedPut { value, .. } | Ask::BlindPut { value, .. } => {
                value.len()
            }
            Ask::Update { update, .. } => update.0.byte_len(),
            Ask::Step(step) => step.byte_len(),
            Ask::Get | Ask::Delete { .. } => 0,
        };
        self.key.len() + value_len
    }
}

impl Server {
    /// Begins an operation, and replies if that also ends it.
    pub(super) fn start_operation(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        cx: &mut Context<'_>,
    ) {
        let op = operation.op;
        let sharing = self.prepare_batch(slot, &operation, cx);
        let begun = match operation.ask {
            Ask::Get => self.begin_read(op, slot, operation.key, cx),
            Ask::Put { .. }
            | Ask::TimedPut { .. }
            | Ask::BlindPut { .. }
            | Ask::Delete { .. }
            | Ask::Update { .. } => self.begin_write(slot, operation, sharing, cx),
            Ask::Step(step) => self.take_step(slot, op, *step, cx),
        };

        // Count the operation for the load report, unless it was refused.
        if begun.is_ok()
            && let Some(local) = self.local_slot_mut(slot)
        {
            local.count_operation();
            self.membership.note_use(slot);
        }
        match begun {
            Ok(Begun::Waits) => {}
            Ok(Begun::Answered(reply)) => cx.reply(op, reply),
            Err(refusal) => {
                let refusal = self.note_refusal(slot, refusal, cx);
                cx.refuse(op, refusal);
            }
        }
    }
}
