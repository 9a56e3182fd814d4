//! Clients' operations on their way through the machine, and the replies to them.
//!
//! ```text
//! lines ──▶ Batch ──one place in Ops──▶ machine (one lock) ──▶ Answers, from any thread ──▶ one write when all are complete
//!             ▲                                                   │
//!             └── operation i ◀── OpId: place, i ─────────────────┘
//! ```
//!
//! The machine gets all operations of a batch together, and they are answered together: the replies are in the order
//! of the requests, in one write by the thread that adds the last outcome. If all outcomes are known when the
//! connection's own thread returns, that thread answers without a place in the outbox.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};

use cluster::{Ask, Bytes, OpId, Refusal, Reply as MachineReply, SlotId};
use net::{Replies, Ticket};
use protocol::{Dialect, Reply};

use super::patience::Patience;
use super::redis;
use crate::failed_requests;

/// Most operations in a batch. Each has a bit.
pub(super) const BATCH_COUNT_MAX: usize = u128::BITS as usize;

/// Bits of an operation's number for its index in the batch.
const INDEX_BITS: u32 = BATCH_COUNT_MAX.trailing_zeros();

/// Bits for the batch's place.
const PLACE_BITS: u32 = 32 - INDEX_BITS;

/// The kind of a request, as far as the reply needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Get,
    /// A get that also returns the version.
    Read,
    Put,
    Delete,
    /// A `SET` of a Redis client that does not depend on the present value.
    RedisSet,
    /// Another write of a Redis client, which computes its own reply.
    RedisUpdate,
}

impl Kind {
    /// Returns whether the reply goes to a Redis client.
    fn is_redis(self) -> bool {
        matches!(self, Self::RedisSet | Self::RedisUpdate)
    }
}

/// The facts about an operation that its reply needs.
#[derive(Debug)]
pub(super) struct ReplyContext {
    pub(super) kind: Kind,
    pub(super) key: Bytes,
    /// The value that the dialect repeats in the reply: the one that was put or deleted.
    pub(super) echo: Option<Bytes>,
}

/// An operation on its way to the machine.
#[derive(Debug)]
pub(super) struct Operation {
    pub(super) slot: SlotId,
    pub(super) key: Bytes,
    pub(super) ask: Ask,
}

impl Operation {
    /// Returns the length of its key and value.
    pub(super) fn len(&self) -> usize {
        let value_len = match &self.ask {
            Ask::Put { value, .. } => value.len(),
            Ask::Update { update, .. } => update.0.byte_len(),
            Ask::Get | Ask::Delete { .. } => 0,
        };
        self.key.len() + value_len
    }
}

/// The outcome of an operation.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The machine's reply.
    Replied(MachineReply),
    /// A read failed, so the machine has no reply.
    Failed(String),
}

/// Operations of one connection that are answered together.
#[derive(Debug)]
pub(super) struct Batch {
    dialect: Dialect,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    ops: Vec<(ReplyContext, Option<Outcome>)>,
    left_count: usize,
    ticket: Option<Ticket>,
    /// The thread that waits for all outcomes.
    waiter: Option<Thread>,
}

impl Batch {
    /// Returns a batch of these operations.
    pub(super) fn of(dialect: Dialect, ops: impl Iterator<Item = ReplyContext>) -> Arc<Self> {
        let mut batch = Self { dialect, state: Mutex::default() };
        batch.begin(ops);
        Arc::new(batch)
    }

    /// Reuses the batch for these operations.
    pub(super) fn begin(&mut self, ops: impl Iterator<Item = ReplyContext>) {
        let state = self.state.get_mut().unwrap_or_else(PoisonError::into_inner);
        state.ops.clear();
        state.ops.extend(ops.map(|op| (op, None)));
        state.left_count = state.ops.len();
    }

    /// Answers the batch if every outcome is known. Otherwise it reserves a place in the outbox for the thread that
    /// adds the last one. Returns whether the batch is answered.
    pub(super) fn answer(&self, replies: &mut Replies, ranges: impl Fn() -> String) -> bool {
        {
            let mut state = self.lock();
            if state.left_count == 0 {
                state.encode(self.dialect, ranges, replies.buffer());
                return true;
            }
        }
        // Do this without the lock, because it may wait for outcomes that other threads add.
        let ticket = replies.reserve();
        let mut state = self.lock();
        state.ticket = Some(ticket);
        self.complete(state, ranges);
        false
    }

    /// Waits for all outcomes, and returns them.
    pub(super) fn wait(&self) -> Vec<(Kind, Outcome)> {
        let ended = |(kind, outcome): (Kind, Option<Outcome>)| Some((kind, outcome?));
        self.wait_with(None).into_iter().filter_map(ended).collect()
    }

    /// Waits for the outcomes as long as `patience` lasts, and returns those that are there.
    pub(super) fn wait_with(&self, patience: Option<Patience<'_>>) -> Vec<(Kind, Option<Outcome>)> {
        let mut state = self.lock();
        while state.left_count > 0 {
            let left = patience.map(|patience| patience.left());
            if left.is_some_and(|left| left.is_zero()) {
                break;
            }
            state.waiter = Some(thread::current());
            drop(state);
            left.map_or_else(thread::park, thread::park_timeout);
            state = self.lock();
        }
        state.waiter = None;
        state.ops.drain(..).map(|(op, outcome)| (op.kind, outcome)).collect()
    }

    /// Adds outcomes. The thread that adds the last one sends the replies.
    fn take(&self, outcomes: impl Iterator<Item = (usize, Outcome)>, ranges: impl Fn() -> String) {
        let mut state = self.lock();
        for (index, outcome) in outcomes {
            if let Some((_, place)) = state.ops.get_mut(index) {
                *place = Some(outcome);
                state.left_count -= 1;
            }
        }
        self.complete(state, ranges);
    }

    fn complete(&self, mut state: MutexGuard<'_, State>, ranges: impl Fn() -> String) {
        if state.left_count == 0
            && let Some(waiter) = state.waiter.take()
        {
            waiter.unpark();
        } else if state.left_count == 0
            && let Some(ticket) = state.ticket.take()
        {
            let mut all = Vec::new();
            state.encode(self.dialect, ranges, &mut all);
            drop(state);
            ticket.complete(all);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Appends the replies and drops the operations. `ranges` returns the key ranges, for dialects that show them.
    fn encode(&mut self, dialect: Dialect, ranges: impl Fn() -> String, out: &mut Vec<u8>) {
        for (ReplyContext { kind, key, echo }, outcome) in self.ops.drain(..) {
            match outcome {
                Some(Outcome::Replied(MachineReply::Refused(Refusal::NotResponsible)))
                    if !kind.is_redis() =>
                {
                    let is_shown = dialect == Dialect::Toronto;
                    let ranges = if is_shown { ranges() } else { String::new() };
                    Reply::NotResponsible { ranges: ranges.into() }.encode_into(dialect, out);
                }
                Some(Outcome::Replied(machine_reply)) => {
                    failed_requests::note(&machine_reply);
                    encode(kind, &key, echo.as_deref(), &machine_reply, dialect, out);
                }
                Some(Outcome::Failed(reason)) => {
                    failed_requests::note_refused();
                    refuse(kind, &key, &reason, dialect, out);
                }
                None => unreachable!("every outcome is there"),
            }
        }
    }
}

/// Batches that the machine is working on, with their operations that have no outcome yet.
#[derive(Debug, Default)]
pub(super) struct OpenOperations {
    places: Vec<Place>,
    free: Vec<u32>,
    submitted_count: u64,
    open_count: usize,
}

#[derive(Debug, Default)]
struct Place {
    /// How often the place was used, so that no number is reused.
    turn: u32,
    batch: Option<Arc<Batch>>,
    /// A bit for each operation without an outcome.
    open: u128,
}

/// Outcomes that are not added to their batches yet.
#[derive(Debug, Default)]
pub(super) struct Answers {
    /// Each outcome with its operation's index in the batch.
    outcomes: Vec<(usize, Outcome)>,
    /// Their batches in the same order, with the number of outcomes.
    batches: Vec<(Arc<Batch>, usize)>,
}

impl OpenOperations {
    /// Registers the operations of a batch, and returns the number of the first. The others follow.
    pub(super) fn add(&mut self, batch: &Arc<Batch>, count: usize) -> OpId {
        assert!((1..=BATCH_COUNT_MAX).contains(&count), "a batch has a bit for each operation");
        self.submitted_count += count as u64;
        self.open_count += count;
        let at = self.free.pop().unwrap_or_else(|| {
            self.places.push(Place::default());
            // There are fewer places than connections times tickets.
            u32::try_from(self.places.len() - 1).unwrap_or(u32::MAX)
        });
        assert!(at >> PLACE_BITS == 0, "there are fewer batches than places");
        let Some(place) = self.places.get_mut(at as usize) else {
            unreachable!("the place was just found")
        };
        place.turn = place.turn.wrapping_add(1);
        place.batch = Some(Arc::clone(batch));
        place.open = u128::MAX >> (BATCH_COUNT_MAX - count);
        OpId(u64::from(place.turn) << 32 | u64::from(at) << INDEX_BITS)
    }

    /// Sets the outcome of an operation, unless it has one already.
    pub(super) fn end(&mut self, op: OpId, outcome: Outcome, answers: &mut Answers) {
        let number = op.0 & u64::from(u32::MAX);
        let index = usize::try_from(number).unwrap_or(usize::MAX) % BATCH_COUNT_MAX;
        let at = u32::try_from(number >> INDEX_BITS).unwrap_or(u32::MAX);
        let Some(place) = self.places.get_mut(at as usize) else { return };
        let is_open = u64::from(place.turn) == op.0 >> 32 && place.open >> index & 1 == 1;
        let Some(batch) = place.batch.as_ref().filter(|_| is_open) else { return };
        match answers.batches.last_mut() {
            Some((last, count)) if Arc::ptr_eq(last, batch) => *count += 1,
            _ => answers.batches.push((Arc::clone(batch), 1)),
        }
        answers.outcomes.push((index, outcome));
        self.open_count -= 1;
        place.open &= !(1 << index);
        if place.open == 0 {
            place.batch = None;
            self.free.push(at);
        }
    }

    /// Counts an operation that needed no place.
    pub(super) fn count_submitted(&mut self) {
        self.submitted_count += 1;
    }

    /// Returns how many operations the machine has ever been given.
    pub(super) fn submitted_count(&self) -> u64 {
        self.submitted_count
    }

    /// Returns how many operations the machine has not finished.
    pub(super) fn count(&self) -> usize {
        self.open_count
    }
}

impl Answers {
    pub(super) fn is_empty(&self) -> bool {
        self.outcomes.is_empty()
    }

    /// Makes replies *unknown* that depend on records which could not be written.
    pub(super) fn give_up(&mut self) {
        for (_, outcome) in &mut self.outcomes {
            if let Outcome::Replied(machine_reply) = outcome {
                *machine_reply = std::mem::replace(machine_reply, MachineReply::Unknown).given_up();
            }
        }
    }

    /// Adds the outcomes to their batches. `ranges` returns the key ranges, for dialects that show them.
    pub(super) fn deliver(self, ranges: impl Fn() -> String) {
        let mut outcomes = self.outcomes.into_iter();
        for (batch, count) in self.batches {
            batch.take(outcomes.by_ref().take(count), &ranges);
        }
    }
}

/// Appends the reply to an operation.
pub(super) fn encode(
    kind: Kind,
    key: &[u8],
    echo: Option<&[u8]>,
    machine_reply: &MachineReply,
    dialect: Dialect,
    out: &mut Vec<u8>,
) {
    if kind.is_redis() {
        return redis::replies::encode(kind == Kind::RedisSet, machine_reply, out);
    }
    let name = || key.into();
    let echo = echo.unwrap_or_default().into();
    let reply = match machine_reply {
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
        MachineReply::Updated { .. } => unreachable!("only Redis clients update"),
        MachineReply::Refused(refusal) => {
            return encode_refusal(kind, key, refusal, dialect, out);
        }
    };
    reply.encode_into(dialect, out);
}

/// Appends the reply to a request that the machine refused.
fn encode_refusal(kind: Kind, key: &[u8], refusal: &Refusal, dialect: Dialect, out: &mut Vec<u8>) {
    let reason = match refusal {
        Refusal::NotResponsible => {
            Reply::NotResponsible { ranges: "".into() }.encode_into(dialect, out);
            return;
        }
        Refusal::WriteLock => {
            Reply::WriteLock.encode_into(dialect, out);
            return;
        }
        // The other members replace a server with a failed disk within two seconds, so a client that retries finds another.
        Refusal::Stopped | Refusal::Failed => {
            Reply::Stopped.encode_into(dialect, out);
            return;
        }
        Refusal::Broken => match kind {
            Kind::Get | Kind::Read => "the disk cannot be read; the log says where",
            _ => "the disk failed; restart the server, which reads back what is there",
        },
        Refusal::Busy => "too many writes wait; try again",
        Refusal::FewCopies => {
            "fewer servers have a complete copy than --min-copies asks for; try again when they have"
        }
        Refusal::Full => "disk full at a server that has the key; deletes go on",
        Refusal::TooLarge => "the values have too many bytes together",
        Refusal::OldRequest => "a later request of this client was done",
    };
    refuse(kind, key, reason, dialect, out);
}

/// Appends a refusal with its reason: nothing was done.
fn refuse(kind: Kind, key: &[u8], reason: &str, dialect: Dialect, out: &mut Vec<u8>) {
    if kind.is_redis() {
        return redis::replies::refuse(reason, out);
    }
    let (key, reason) = (key.into(), reason.into());
    let reply = match kind {
        Kind::Get => Reply::GetError { key, reason },
        Kind::Read => Reply::ReadError { key, reason },
        Kind::Delete => Reply::DeleteError { key, reason },
        _ => Reply::PutError { key, reason },
    };
    reply.encode_into(dialect, out);
}
