//! Matches the state machine's replies with the operations that wait for them. The state machine
//! knows only an [`OpId`]. That id encodes a *place* in a table and an index within the place, so
//! finding the operation needs no hash map.
//!
//! ```text
//! Operation (borrowed) ─copy─▶ Queued ─▶ a place in OpenOperations ─▶ state machine ─▶ Answers ─▶ Batch
//!                                            ▲                             │
//!                                            └─────── OpId: place, i ──────┘
//! ```

use std::sync::Arc;

use cluster::{Ask, Bytes, Deadline, Durability, OpId, Refusal, Reply, SlotId, Write};
use smallvec::SmallVec;

use crate::request::operations::{BATCH_COUNT_MAX, Operation, Task};
use crate::request::outcomes::{OperationOutcome, Outcomes};

/// The bits of an [`OpId`] that hold the operation's index within its place.
const INDEX_BITS: u32 = BATCH_COUNT_MAX.trailing_zeros();

/// The bits of an [`OpId`] that hold the index of the place.
const PLACE_BITS: u32 = 32 - INDEX_BITS;

/// The positions of operations in their batch. A single request's positions fit without an
/// allocation.
type Indexes = SmallVec<usize, 2>;

/// Operations, divided into steps of the state machine. A step ends after an operation that may run
/// long, such as a script, or after [`BATCH_COUNT_MAX`] operations.
pub(super) type QueuedSteps = SmallVec<Queued, 1>;

/// The operations of one batch that are submitted in one step. Only the last of them may run long.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) batch: Arc<Outcomes>,
    pub(super) indexes: Indexes,
    pub(super) operations: Vec<(SlotId, Bytes, Ask, Durability)>,
    /// The bytes of the operations' keys and values.
    pub(super) len: usize,
}

impl Queued {
    /// Copies operations, and divides them into steps.
    pub(super) fn copy<'a>(
        batch: &Arc<Outcomes>,
        operations: impl Iterator<Item = Operation<'a>>,
    ) -> QueuedSteps {
        let mut all = QueuedSteps::new();
        let mut is_full = true;
        let count = operations.size_hint().1.unwrap_or(0).min(BATCH_COUNT_MAX);
        for operation in operations {
            if is_full {
                let count = if operation.may_run_long() { 1 } else { count };
                let indexes = Indexes::with_capacity(count);
                let operations = Vec::with_capacity(count);
                all.push(Self { batch: Arc::clone(batch), indexes, operations, len: 0 });
            }
            let Some(last) = all.last_mut() else { unreachable!("one was just added") };
            last.push(operation);
            is_full = operation.may_run_long() || last.indexes.len() >= BATCH_COUNT_MAX;
        }
        all
    }

    fn push(&mut self, Operation { index, slot, task, durability }: Operation<'_>) {
        let (key, len, ask) = task.to_ask();
        self.len += key.len() + len;
        self.indexes.push(index);
        // A transaction's steps have no key, and `Bytes::default` needs no allocation.
        let key = if key.is_empty() { Bytes::default() } else { key.into() };
        self.operations.push((slot, key, ask, durability));
    }
}

impl<'a> Task<'a> {
    /// Returns the task's key, the length of its values, and an owned copy for the state machine.
    #[inline]
    #[must_use]
    pub fn to_ask(self) -> (&'a [u8], usize, Ask) {
        match self {
            Self::Get(key) => (key, 0, Ask::Get),
            Self::Step(step) => (&[][..], step.byte_len(), Ask::Step(Box::new(step.clone()))),
            Self::Put(Write { key, value, expires_at_ms, request, .. }) => {
                let value = value.unwrap_or_default();
                let deadline = expires_at_ms.map(Deadline::At);
                (key, value.len(), Ask::BlindPut { value: value.into(), deadline, request })
            }
            Self::Timed { write: Write { key, value, request, .. }, ttl_ms, is_blind: true } => {
                let value = value.unwrap_or_default();
                let deadline = Some(Deadline::After(ttl_ms));
                (key, value.len(), Ask::BlindPut { value: value.into(), deadline, request })
            }
            Self::Write(write) => {
                let Write { key, value, expires_at_ms, condition, request } = write;
                let put = |value: &[u8]| Ask::Put {
                    value: value.into(),
                    expires_at_ms,
                    condition,
                    request,
                };
                (key, value.map_or(0, <[u8]>::len), value.map_or(Ask::Delete { request }, put))
            }
            Self::Timed { write: Write { key, value, condition, request, .. }, ttl_ms, .. } => {
                let value = value.unwrap_or_default();
                (
                    key,
                    value.len(),
                    Ask::TimedPut { value: value.into(), ttl_ms, condition, request },
                )
            }
            Self::Run { key, program, request, is_retry } => (
                key,
                program.byte_len(),
                Ask::Update { update: program.to_update(is_retry), request },
            ),
        }
    }
}

/// The operations that the state machine is working on.
#[derive(Debug, Default)]
pub(super) struct OpenOperations {
    places: Vec<Place>,
    /// The indexes of the unused places.
    free_places: Vec<u32>,
    submitted_count: u64,
    open_count: usize,
}

/// The operations that were submitted in one step.
#[derive(Debug, Default)]
struct Place {
    /// How often the place has been used. It is part of each [`OpId`], so a late reply cannot end a
    /// later operation.
    use_count: u32,
    batch: Option<Arc<Outcomes>>,
    /// The operations' positions in the batch.
    indexes: Indexes,
    /// A bit for each operation that has no outcome yet.
    open_bits: u128,
}

/// Outcomes that have not been added to their batches yet.
#[derive(Debug, Default)]
pub(super) struct Answers {
    /// Each outcome with its position in its batch.
    outcomes: SmallVec<(usize, OperationOutcome), 1>,
    /// The batches in the same order, each with its number of outcomes.
    batches: SmallVec<(Arc<Outcomes>, usize), 1>,
}

impl OpenOperations {
    /// Registers the operations at these positions of a batch, and returns the id of the first. The
    /// others have consecutive ids.
    pub(super) fn add(&mut self, batch: Arc<Outcomes>, indexes: Indexes) -> OpId {
        let count = indexes.len();
        assert!((1..=BATCH_COUNT_MAX).contains(&count), "a place has a bit for each operation");
        self.submitted_count += count as u64;
        self.open_count += count;
        let at = self.free_places.pop().unwrap_or_else(|| {
            self.places.push(Place::default());
            // The conversion cannot fail: the limits on connections and queues keep the table far
            // smaller than `u32::MAX`.
            u32::try_from(self.places.len() - 1).unwrap_or(u32::MAX)
        });
        assert!(at >> PLACE_BITS == 0, "there are fewer batches than places");
        let Some(place) = self.places.get_mut(at as usize) else {
            unreachable!("the place was just found")
        };
        let use_count = place.use_count.wrapping_add(1);
        let open_bits = u128::MAX >> (BATCH_COUNT_MAX - count);
        *place = Place { use_count, batch: Some(batch), indexes, open_bits };
        OpId(u64::from(use_count) << 32 | u64::from(at) << INDEX_BITS)
    }

    /// Sets the outcome of an operation, unless it has one already.
    pub(super) fn end(&mut self, op: OpId, outcome: OperationOutcome, answers: &mut Answers) {
        let number = op.0 & u64::from(u32::MAX);
        let bit = usize::try_from(number).unwrap_or(usize::MAX) % BATCH_COUNT_MAX;
        let at = u32::try_from(number >> INDEX_BITS).unwrap_or(u32::MAX);
        let Some(place) = self.places.get_mut(at as usize) else { return };
        let is_open = u64::from(place.use_count) == op.0 >> 32 && place.open_bits >> bit & 1 == 1;
        if !is_open {
            return;
        }
        let Some(batch) = &place.batch else { return };
        let Some(index) = place.indexes.get(bit) else { return };
        answers.push(batch, *index, outcome);
        self.open_count -= 1;
        place.open_bits &= !(1 << bit);
        if place.open_bits == 0 {
            place.batch = None;
            place.indexes = Indexes::new();
            self.free_places.push(at);
        }
    }

    /// Counts an operation that was committed at once, and so needed no place in the table.
    pub(super) fn count_submitted(&mut self) {
        self.submitted_count += 1;
    }

    /// Returns how many operations the state machine has ever been given.
    pub(super) fn submitted_count(&self) -> u64 {
        self.submitted_count
    }

    /// Returns how many operations the state machine has not finished.
    pub(super) fn count(&self) -> usize {
        self.open_count
    }
}

impl Answers {
    pub(super) fn reserve(&mut self, count: usize) {
        self.outcomes.reserve(count);
    }

    pub(super) fn push(&mut self, batch: &Arc<Outcomes>, index: usize, outcome: OperationOutcome) {
        if let OperationOutcome::Replied(Reply::Refused(refusal)) = outcome
            && (refusal.needs_batch() || refusal == Refusal::Occupied)
        {
            batch.halt();
        }
        match self.batches.last_mut() {
            Some((last, count)) if Arc::ptr_eq(last, batch) => *count += 1,
            _ => self.batches.push((Arc::clone(batch), 1)),
        }
        self.outcomes.push((index, outcome));
    }

    /// Withdraws the collected replies, because they may depend on records that could not be
    /// written or synced. Each becomes *unknown*, or a refusal if it reports no write.
    pub(super) fn give_up(&mut self) {
        for (_, outcome) in &mut self.outcomes {
            outcome.give_up();
        }
    }

    /// Adds the outcomes to their batches. No client may learn of them before the position
    /// `unsynced` is synced.
    pub(super) fn deliver(self, unsynced: Option<u64>) {
        let mut outcomes = self.outcomes.into_iter();
        for (batch, count) in self.batches {
            batch.add(outcomes.by_ref().take(count), unsynced);
        }
    }
}
