//! The reads and writes from one read of a client's socket: submits them to the node, and encodes
//! their replies.
//!
//! The requests borrow from the input buffer. If any outcome is still missing or unsynced when the
//! node returns, the keys are copied, and the thread that delivers the last outcome sends the
//! replies.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bitcask::Intent;
use client_memory::HeldValue;
use cluster::{Condition, Refusal, Reply as MachineReply, SlotId, Write};
use hashring::Token;
use net::Replies;
use node::{BATCH_COUNT_MAX, Node, Operation, OperationOutcome, Outcomes, Task, failed_requests};
use protocol::{Dialect, Reply};

use crate::recycle::recycle;

/// The kind of a request, in as much detail as its reply needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Get,
    /// A get that also returns the version.
    Read,
    Put,
    Delete,
}

/// A request for one key.
#[derive(Debug)]
pub(super) struct ClientRequest<'a> {
    pub(super) kind: Kind,
    pub(super) slot: SlotId,
    pub(super) key: Cow<'a, [u8]>,
    pub(super) value: Option<Cow<'a, [u8]>>,
    pub(super) ttl_ms: Option<u64>,
    pub(super) condition: Option<Condition>,
    pub(super) request: Option<(u64, u64)>,
    /// The value that a delete removes, if the dialect shows it.
    pub(super) old: Option<Vec<u8>>,
}

/// Requests that have not been submitted to the node yet.
#[derive(Debug, Default)]
pub(super) struct ClientRequests<'a> {
    requests: Vec<ClientRequest<'a>>,
    /// The tokens of the keys that are written.
    pub(super) write_tokens: Vec<Token>,
    /// The tokens of the keys that are read.
    pub(super) read_tokens: Vec<Token>,
    /// The memory reservations for the large values among the writes.
    pub(super) held: Vec<HeldValue>,
}

/// Tracks whether a put or a delete of the current *pipeline* has failed (R183). A pipeline
/// consists of the requests that the client has sent without waiting for replies. Any thread may
/// report an outcome.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteFailures {
    /// The number of the current pipeline.
    number: u64,
    /// The number of the last pipeline with a failure, plus one.
    failed_upto: Arc<AtomicU64>,
}

impl WriteFailures {
    pub(super) fn note_failure(&self) {
        self.failed_upto.fetch_max(self.number + 1, Ordering::Release);
    }

    fn note(&self, kind: Kind, outcome: &OperationOutcome) {
        let is_failure = matches!(
            outcome,
            OperationOutcome::Failed(_)
                | OperationOutcome::Replied(MachineReply::Refused(_) | MachineReply::Unknown)
        );
        if is_failure && matches!(kind, Kind::Put | Kind::Delete) {
            self.note_failure();
        }
    }

    pub(super) fn has_any(&self) -> bool {
        self.failed_upto.load(Ordering::Acquire) > self.number
    }

    pub(super) fn begin_next_pipeline(&mut self) {
        self.number += 1;
    }
}

/// The parts of a request that its reply echoes: the kind, the key's name, and in some dialects the
/// value.
type Echo<'a> = (Kind, &'a [u8], Option<&'a [u8]>);

impl<'a> ClientRequest<'a> {
    /// Returns a read.
    pub(super) fn read(kind: Kind, slot: SlotId, key: Cow<'a, [u8]>) -> Self {
        let (value, ttl_ms, condition, request, old) = Default::default();
        Self { kind, slot, key, value, ttl_ms, condition, request, old }
    }

    fn task(&self) -> Task<'_> {
        let Self { kind, ref key, ref value, ttl_ms, condition, request, .. } = *self;
        let write = Write { key, value: value.as_deref(), expires_at_ms: None, condition, request };
        match (kind, ttl_ms) {
            (Kind::Get | Kind::Read, _) => Task::Get(key),
            (Kind::Put, Some(ttl_ms)) => Task::Timed { write, ttl_ms, is_blind: false },
            (Kind::Put | Kind::Delete, _) => Task::Write(write),
        }
    }

    fn echo(&self, dialect: Dialect) -> Echo<'_> {
        let shown = self.value.as_deref().or(self.old.as_deref());
        (self.kind, &self.key, shown.filter(|_| dialect == Dialect::Toronto))
    }
}

impl<'a> ClientRequests<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.requests.len() >= BATCH_COUNT_MAX
    }

    pub(super) fn push(&mut self, request: ClientRequest<'a>) {
        self.requests.push(request);
    }

    /// Submits the requests to the node. Returns `true` if they are already answered.
    pub(super) fn submit(
        &mut self,
        (node, dialect): (&Arc<Node>, Dialect),
        (batch, number): (&mut Arc<Outcomes>, u64),
        failures: &WriteFailures,
        replies: &mut Replies,
    ) -> bool {
        node.prefetch(self.requests.iter().map(|it| (it.slot, &*it.key)), Intent::Write);
        Outcomes::renew(batch, self.requests.len(), number);
        self.held.drain(..).for_each(|value| batch.keep(value));
        let all = self.requests.iter().enumerate();
        node.submit(all.map(|(index, it)| Operation::new(index, it.slot, it.task())), batch);
        if batch.wait(Duration::ZERO) && batch.unsynced().is_none_or(|it| node.is_synced(it)) {
            batch.take(|index, outcome| {
                let Some(request) = self.requests.get(index) else { return };
                failures.note(request.kind, &outcome);
                answer(node, request.echo(dialect), &outcome, dialect, replies.buffer());
            });
            return true;
        }
        // Copy all keys and values into one buffer, and keep their lengths.
        let (mut bytes, node) = (Vec::new(), Arc::clone(node));
        let copy = |request: &ClientRequest<'_>| {
            let (kind, key, value) = request.echo(dialect);
            bytes.extend_from_slice(key);
            bytes.extend_from_slice(value.unwrap_or_default());
            (kind, key.len(), value.map_or(0, <[u8]>::len))
        };
        let (lens, ticket): (Vec<_>, _) =
            (self.requests.iter().map(copy).collect(), replies.reserve());
        let failures = failures.clone();
        batch.then(Box::new(move |outcomes, unsynced| {
            Arc::clone(&node).when_synced(unsynced, move |is_synced| {
                let (mut out, mut rest) = (Vec::new(), &bytes[..]);
                for ((kind, key_len, value_len), mut outcome) in lens.into_iter().zip(outcomes) {
                    let (key, value) = (rest.split_off(..key_len), rest.split_off(..value_len));
                    if !is_synced {
                        outcome.give_up();
                    }
                    failures.note(kind, &outcome);
                    answer(
                        &node,
                        (kind, key.unwrap_or_default(), value),
                        &outcome,
                        dialect,
                        &mut out,
                    );
                }
                ticket.complete(out);
            });
        }));
        false
    }

    /// Drops all requests, and keeps the allocations for later input.
    pub(super) fn into_empty<'b>(mut self) -> ClientRequests<'b> {
        self.clear();
        let Self { requests, write_tokens, read_tokens, held } = self;
        ClientRequests { requests: recycle(requests), write_tokens, read_tokens, held }
    }

    /// Drops all requests.
    pub(super) fn clear(&mut self) {
        self.requests.clear();
        self.write_tokens.clear();
        self.read_tokens.clear();
        self.held.clear();
    }
}

/// Appends the reply for an outcome, and counts failures.
pub(super) fn answer(
    node: &Node,
    (kind, name, value): Echo<'_>,
    outcome: &OperationOutcome,
    dialect: Dialect,
    out: &mut Vec<u8>,
) {
    let key = record_names::key_of(name);
    match outcome {
        OperationOutcome::Replied(MachineReply::Refused(Refusal::NotResponsible)) => {
            let ranges = (dialect == Dialect::Toronto).then(|| node.ranges(false));
            Reply::NotResponsible { ranges: ranges.as_deref().unwrap_or("").into() }
                .encode_into(dialect, out);
        }
        OperationOutcome::Replied(reply) => {
            failed_requests::note(reply);
            encode(kind, key, value, reply, dialect, out);
        }
        OperationOutcome::Failed(reason) => {
            failed_requests::note_refused();
            refuse(kind, key, reason, dialect, out);
        }
        OperationOutcome::Large(_) | OperationOutcome::Forwarded(_) => {
            unreachable!("these requests are not routed")
        }
    }
}

/// Appends the reply to an operation.
fn encode(
    kind: Kind,
    key: &[u8],
    echo: Option<&[u8]>,
    machine_reply: &MachineReply,
    dialect: Dialect,
    out: &mut Vec<u8>,
) {
    let name = || key.into();
    let echo = echo.unwrap_or_default().into();
    let reply = match machine_reply {
        // The string was split into pages while the read waited. A retry reads it from those pages.
        MachineReply::Value(Some((value, _))) if record_names::is_paged_string(value) => {
            Reply::Stopped
        }
        MachineReply::Value(Some((value, _))) if record_names::is_head(value) => {
            return refuse(kind, key, protocol::COLLECTION_REASON, dialect, out);
        }
        MachineReply::Value(Some((value, lsn))) => {
            match kind {
                Kind::Read => {
                    Reply::ReadSuccess { key: name(), version: lsn.0, value: (&**value).into() }
                }
                _ => Reply::GetSuccess { key: name(), value: (&**value).into() },
            }
            .encode_into(dialect, out);
            return;
        }
        MachineReply::Value(None) if kind == Kind::Read => Reply::ReadNotFound { key: name() },
        MachineReply::Value(None) => Reply::GetNotFound { key: name() },
        MachineReply::Stored(_) => Reply::PutSuccess { key: name(), value: echo },
        MachineReply::Replaced(_) => Reply::PutUpdate { key: name(), value: echo },
        MachineReply::Deleted => Reply::DeleteSuccess { key: name(), value: echo },
        MachineReply::Missing => Reply::DeleteNotFound { key: name() },
        MachineReply::ConditionFailed(found) => {
            Reply::ConditionFailed { key: name(), found: found.map(|lsn| lsn.0) }
        }
        MachineReply::Unknown => {
            let reason = "the servers changed while it was under way".into();
            match kind {
                Kind::Delete => Reply::DeleteUnknown { key: name(), reason },
                _ => Reply::PutUnknown { key: name(), reason },
            }
        }
        MachineReply::Updated { .. } | MachineReply::Answered { .. } => {
            unreachable!("it is no update")
        }
        MachineReply::Refused(refusal) => {
            return encode_refusal(kind, key, refusal, dialect, out);
        }
    };
    reply.encode_into(dialect, out);
}

/// Why a value is not read or stored while the server's memory is short (R78).
pub(super) const NO_MEMORY_REASON: &str = "the value needs more memory than --max-memory leaves";

/// Appends the reply to a request that the state machine refused.
fn encode_refusal(kind: Kind, key: &[u8], refusal: &Refusal, dialect: Dialect, out: &mut Vec<u8>) {
    let reason = match refusal {
        Refusal::NotResponsible => unreachable!("the caller knows the ranges"),
        Refusal::WriteLock => {
            Reply::WriteLock.encode_into(dialect, out);
            return;
        }
        // The other members replace a server with a failed disk within two seconds, so a client
        // that retries reaches another server.
        Refusal::Stopped | Refusal::Failed | Refusal::Locked | Refusal::Occupied => {
            Reply::Stopped.encode_into(dialect, out);
            return;
        }
        Refusal::Broken => match kind {
            Kind::Get | Kind::Read => "the disk cannot be read; the log says where",
            _ => "the disk failed; restart the server, which reads back what is there",
        },
        Refusal::Busy => "too many writes wait; try again",
        Refusal::FewCopies => Refusal::FEW_COPIES_REASON,
        Refusal::Full => "disk full or memory full at a server that has the key; deletes go on",
        Refusal::NoMemory => NO_MEMORY_REASON,
        Refusal::TooLarge => "the values have too many bytes together",
        Refusal::NeedsLocks
        | Refusal::Left(_)
        | Refusal::CrossSlot
        | Refusal::TooMuchUsed
        | Refusal::SlotOverflow => {
            unreachable!("it has one key")
        }
        Refusal::AfterFailure => Refusal::AFTER_FAILURE_REASON,
        Refusal::OldRequest => "a later request of this client was done",
    };
    refuse(kind, key, reason, dialect, out);
}

/// Appends a refusal with its reason. A refused request has had no effect.
pub(super) fn refuse(kind: Kind, key: &[u8], reason: &str, dialect: Dialect, out: &mut Vec<u8>) {
    let (key, reason) = (key.into(), reason.into());
    let reply = match kind {
        Kind::Get => Reply::GetError { key, reason },
        Kind::Read => Reply::ReadError { key, reason },
        Kind::Delete => Reply::DeleteError { key, reason },
        _ => Reply::PutError { key, reason },
    };
    reply.encode_into(dialect, out);
}
