//! The requests from one read of a client's socket, on their way to the machine.
//!
//! If no other server holds the slots, the machine carries out writes at once. Such requests are not copied, but
//! refer to the bytes that were read. The first request that must wait, and all after it, are copied into a [`Batch`].

use std::borrow::Cow;
use std::sync::Arc;

use bitcask::{Intent, Store};
use cluster::{Ask, Bytes, Condition, Reply as MachineReply, SlotId, Update, Write};
use hashring::Token;
use protocol::Dialect;

use super::machine::Core;
use super::operations::{BATCH_COUNT_MAX, Batch, Kind, Operation, ReplyContext, encode};
use super::storage::engine_slot;
use crate::failed_requests;
use crate::redis::call::Call;
use crate::redis::strings::as_put;

/// Longest record that is read ahead of a write. The engine's cache keeps no longer ones.
const CACHED_LEN_MAX: usize = 4096;

/// A request for one key. It refers to the line that was read.
#[derive(Debug)]
pub(super) struct ClientRequest<'a> {
    pub(super) kind: Kind,
    pub(super) slot: SlotId,
    pub(super) key: Cow<'a, [u8]>,
    pub(super) value: Option<Cow<'a, [u8]>>,
    pub(super) expires_at_ms: Option<u64>,
    pub(super) condition: Option<Condition>,
    pub(super) request: Option<(u64, u64)>,
    /// The value that a delete removes, if the dialect shows it.
    pub(super) old: Option<Vec<u8>>,
    /// A change that depends on the key's present value.
    pub(super) update: Option<Call<'a>>,
}

/// Requests that the machine does not have yet.
#[derive(Debug, Default)]
pub(super) struct ClientRequests<'a> {
    requests: Vec<ClientRequest<'a>>,
    /// The keys of the writes.
    pub(super) write_tokens: Vec<Token>,
    /// The keys of the reads.
    pub(super) read_tokens: Vec<Token>,
    /// Replies to the first requests, which the machine carried out at once.
    replies: Vec<MachineReply>,
}

impl<'a> ClientRequest<'a> {
    /// Returns a read.
    pub(super) fn read(kind: Kind, slot: SlotId, key: Cow<'a, [u8]>) -> Self {
        let (value, expires_at_ms, condition) = (None, None, None);
        let (request, old, update) = (None, None, None);
        Self { kind, slot, key, value, expires_at_ms, condition, request, old, update }
    }

    /// Returns a write of a Redis client as a put, if it does not depend on the present value.
    pub(super) fn redis_put(slot: SlotId, call: &Call<'a>) -> Option<Self> {
        let ((value, expires_at_ms), key) = (as_put(call)?, call.args.get(1)?.clone());
        Some(Self { value: Some(value), expires_at_ms, ..Self::read(Kind::RedisSet, slot, key) })
    }

    /// Returns a write of a Redis client.
    pub(super) fn redis(slot: SlotId, call: Call<'a>, request: Option<(u64, u64)>) -> Self {
        if let Some(put) = Self::redis_put(slot, &call) {
            return Self { request, ..put };
        }
        let key = call.args.get(1).cloned().unwrap_or_default();
        Self { request, update: Some(call), ..Self::read(Kind::RedisUpdate, slot, key) }
    }

    fn is_read(&self) -> bool {
        matches!(self.kind, Kind::Get | Kind::Read)
    }

    fn write(&self) -> Write<'_> {
        let Self { key, value, expires_at_ms, condition, request, .. } = self;
        let (expires_at_ms, condition, request) = (*expires_at_ms, *condition, *request);
        Write { key, value: value.as_deref(), expires_at_ms, condition, request }
    }

    /// Returns the value that the dialect repeats in the reply: the one that was put or deleted.
    fn echo(&self, dialect: Dialect) -> Option<&[u8]> {
        let shown = self.value.as_deref().or(self.old.as_deref());
        shown.filter(|_| dialect == Dialect::Toronto)
    }

    fn copy(&self, dialect: Dialect) -> (ReplyContext, Operation) {
        let Self { kind, slot, expires_at_ms, condition, request, .. } = *self;
        let key = Bytes::from(&*self.key);
        let value = self.value.as_deref().map(Bytes::from);
        let echo = match &value {
            Some(value) => self.echo(dialect).map(|_| Bytes::clone(value)),
            None => self.echo(dialect).map(Bytes::from),
        };
        let update = self.update.as_ref().map(|call| Update(Arc::new(call.to_owned())));
        let ask = match (update, value) {
            _ if self.is_read() => Ask::Get,
            (Some(update), _) => Ask::Update { update, request },
            (None, Some(value)) => Ask::Put { value, expires_at_ms, condition, request },
            (None, None) => Ask::Delete { request },
        };
        (ReplyContext { kind, key: Bytes::clone(&key), echo }, Operation { slot, key, ask })
    }
}

impl<'a> ClientRequests<'a> {
    /// Most requests of a batch.
    pub(super) const COUNT_MAX: usize = BATCH_COUNT_MAX;

    /// Takes the replies to the first requests, which the machine carried out at once.
    pub(super) fn take_replies(&mut self) -> Vec<MachineReply> {
        std::mem::take(&mut self.replies)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Returns whether the batch is full.
    pub(super) fn is_full(&self) -> bool {
        self.requests.len() >= BATCH_COUNT_MAX
    }

    pub(super) fn push(&mut self, request: ClientRequest<'a>) {
        self.requests.push(request);
    }

    /// Fetches what the requests need, so that the machine's lock is not held while memory or a file is read.
    pub(super) fn prefetch(&self, store: &Store) {
        let keys = self.requests.iter().map(|request| (engine_slot(request.slot), &*request.key));
        store.prefetch(keys, Intent::Write);
        let mut buf = Vec::new();
        for ClientRequest { slot, key, update, expires_at_ms, .. } in &self.requests {
            let slot = engine_slot(*slot);
            // Only its record tells whether a value has expired. Puts without a time to live seldom meet a value with one.
            let has_expiry = || store.entry(slot, key).is_some_and(|entry| entry.has_expiry);
            if update.is_some() || expires_at_ms.is_some() && has_expiry() {
                // An error shows when the value is needed.
                drop(store.get_up_to(slot, key, CACHED_LEN_MAX, &mut buf));
            }
        }
    }

    /// Takes the commands of Redis clients out of the requests.
    pub(super) fn take_updates(&mut self) -> impl Iterator<Item = Call<'a>> {
        self.requests.iter_mut().filter_map(|request| request.update.take())
    }

    /// Lets the machine carry out as many of the first requests as it can at once.
    pub(super) fn commit_first(&mut self, core: &mut Core) {
        core.machine.prefetch(self.requests.iter().map(|request| request.slot));
        for request in &self.requests {
            if request.is_read() {
                return;
            }
            let done = match &request.update {
                Some(call) => core.update_now(request.slot, &request.key, call, request.request),
                None => core.commit_now(request.slot, &request.write()),
            };
            match done {
                Some(reply) => self.replies.push(reply),
                None => return,
            }
        }
    }

    /// Copies the remaining requests for a batch, which may reuse `old`.
    pub(super) fn copy_rest(&self, dialect: Dialect, old: &mut Arc<Batch>) -> Vec<Operation> {
        let rest = self.requests.get(self.replies.len()..).unwrap_or_default();
        let (ops, operations): (Vec<ReplyContext>, Vec<Operation>) =
            rest.iter().map(|request| request.copy(dialect)).unzip();
        if !ops.is_empty() {
            match Arc::get_mut(old) {
                Some(batch) => batch.begin(ops.into_iter()),
                None => *old = Batch::of(dialect, ops.into_iter()),
            }
        }
        operations
    }

    /// Called when the requests that were carried out could not be written.
    pub(super) fn give_up(&mut self) {
        for reply in &mut self.replies {
            *reply = std::mem::replace(reply, MachineReply::Unknown).given_up();
        }
    }

    /// Appends the replies to the requests that were carried out at once.
    pub(super) fn encode(&self, dialect: Dialect, out: &mut Vec<u8>) {
        self.replies.iter().for_each(failed_requests::note);
        self.encode_uncounted(dialect, out);
    }

    /// Gives up the requests and appends these replies, for the case that their sync fails. Returns how many are then unknown.
    pub(super) fn encode_given_up(&mut self, dialect: Dialect, out: &mut Vec<u8>) -> usize {
        self.give_up();
        self.encode_uncounted(dialect, out);
        self.replies.iter().filter(|reply| matches!(reply, MachineReply::Unknown)).count()
    }

    fn encode_uncounted(&self, dialect: Dialect, out: &mut Vec<u8>) {
        for (request, reply) in self.requests.iter().zip(&self.replies) {
            encode(request.kind, &request.key, request.echo(dialect), reply, dialect, out);
        }
    }

    /// Returns whether any request was carried out at once.
    pub(super) fn has_replies(&self) -> bool {
        !self.replies.is_empty()
    }

    /// Drops all operations, and keeps the memory for other lines.
    pub(super) fn into_empty<'b>(mut self) -> ClientRequests<'b> {
        self.clear();
        let Self { requests, write_tokens, read_tokens, replies } = self;
        ClientRequests { requests: recycle(requests), write_tokens, read_tokens, replies }
    }

    /// Drops all operations.
    pub(super) fn clear(&mut self) {
        self.requests.clear();
        self.replies.clear();
        self.write_tokens.clear();
        self.read_tokens.clear();
    }
}

/// Returns an empty list with the memory of `list`. `T` and `U` differ only in their lifetimes.
pub(super) fn recycle<T, U>(mut list: Vec<T>) -> Vec<U> {
    list.clear();
    list.into_iter().map(|_| unreachable!("there is none")).collect()
}
