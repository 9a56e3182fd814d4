//! A client's operation, and how it begins once nothing holds it back.

use crate::event::{Ask, OpId, Reply};
use crate::request_id::RequestId;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Bytes, SlotId};
use crate::write::Write;

/// A client's operation that has not begun.
#[derive(Debug)]
pub(crate) struct ClientOperation {
    pub(crate) op: OpId,
    pub(crate) key: Bytes,
    pub(crate) ask: Ask,
}

/// How an operation that was not refused goes on.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Begun {
    /// It has ended, and this reply must be sent.
    Answered(Reply),
    /// It waits for a value, a commit, a lock or a lease. Whatever ends the wait sends the reply.
    Waits,
}

impl ClientOperation {
    /// Returns the operation as a write that is executed now, if its effect does not depend on a
    /// computation.
    pub(super) fn write(&self, storage: &dyn Storage) -> Option<Write<'_>> {
        let key = &*self.key;
        match self.ask {
            Ask::Put { ref value, expires_at_ms, condition, request } => {
                Some(Write { key, value: Some(value), expires_at_ms, condition, request })
            }
            Ask::TimedPut { ref value, ttl_ms, condition, request } => {
                let put =
                    Write { key, value: Some(value), expires_at_ms: None, condition, request };
                Some(put.with_ttl(ttl_ms, storage))
            }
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
            | Ask::Delete { request }
            | Ask::Update { request, .. } => request.map(RequestId::from),
        }
    }

    /// Returns whether it is a script or a transaction, which may use any keys of its slot.
    pub(super) fn may_run_long(&self) -> bool {
        matches!(&self.ask, Ask::Update { update, .. } if update.0.may_run_long())
    }

    /// Returns the bytes of its key and its value.
    pub(super) fn byte_len(&self) -> usize {
        let value_len = match &self.ask {
            Ask::Put { value, .. } | Ask::TimedPut { value, .. } => value.len(),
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
        asked: ClientOperation,
        cx: &mut Context<'_>,
    ) {
        let op = asked.op;
        let begun = match asked.ask {
            Ask::Get => self.begin_read(op, slot, asked.key, cx),
            Ask::Put { .. } | Ask::TimedPut { .. } | Ask::Delete { .. } | Ask::Update { .. } => {
                self.begin_write(slot, asked, cx)
            }
            Ask::Step(step) => self.take_step(slot, op, *step, cx),
        };
        if begun.is_ok()
            && let Some(replica) = self.replica_mut(slot)
        {
            replica.count_operation();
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
