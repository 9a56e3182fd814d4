//! Operations: what a request asks of the state machine at its primary.

use cluster::txn::Step;
use cluster::{Compute, Durability, SlotId, Update, Write};

/// The maximum number of operations that the state machine gets in one step. The host tracks them
/// with one bit each.
pub const BATCH_COUNT_MAX: usize = u128::BITS as usize;

/// An update that still borrows the bytes that a client sent.
pub trait Program: Compute {
    /// Returns an owned copy, which can wait in a queue. `is_retry` becomes its
    /// [`Compute::is_retry`].
    fn to_update(&self, is_retry: bool) -> Update;
}

/// What an operation does.
#[derive(Clone, Copy, Debug)]
pub enum Task<'a> {
    /// Reads a key.
    Get(&'a [u8]),
    /// Stores or deletes a value without reading it.
    Write(Write<'a>),
    /// Stores a value without a condition. The reply may report a replaced value even if the key
    /// had none.
    Put(Write<'a>),
    /// Stores a value whose time to live counts from when it is stored.
    Timed {
        /// The put, without a deadline.
        write: Write<'a>,
        /// The time to live.
        ttl_ms: u64,
        /// Whether the task behaves like a [`Put`](Self::Put). Otherwise it behaves like a
        /// [`Write`](Self::Write).
        is_blind: bool,
    },
    /// Runs an update.
    Run {
        /// The update's first key.
        key: &'a [u8],
        /// The update.
        program: &'a dyn Program,
        /// The client's id and the request's number, by which a retry is executed only once (R24).
        request: Option<(u64, u64)>,
        /// Whether an earlier try may have been executed.
        is_retry: bool,
    },
    /// Executes a step of a transaction.
    Step(&'a Step),
}

impl Task<'_> {
    /// Returns the approximate size of the task's values in bytes.
    #[inline]
    pub(crate) fn value_len(self) -> usize {
        match self {
            Self::Get(_) | Self::Step(_) => 0,
            Self::Write(write) | Self::Put(write) | Self::Timed { write, .. } => {
                write.value.map_or(0, <[u8]>::len)
            }
            Self::Run { program, .. } => program.byte_len(),
        }
    }
}

/// An operation that borrows the bytes that a client sent. It is copied only if it must wait.
#[derive(Clone, Copy, Debug)]
pub struct Operation<'a> {
    /// The position of the operation's outcome in its batch.
    pub index: usize,
    /// The slot of the operation's key.
    pub slot: SlotId,
    /// What the operation does.
    pub task: Task<'a>,
    /// When the operation's writes may be acknowledged.
    pub durability: Durability,
}

impl<'a> Operation<'a> {
    /// Returns an operation whose writes wait for their syncs.
    #[must_use]
    #[inline]
    pub fn new(index: usize, slot: SlotId, task: Task<'a>) -> Self {
        Self { index, slot, task, durability: Durability::Synced }
    }

    /// Returns whether the operation needs the next sync anyway, so that waiting for a running sync
    /// costs it nothing.
    pub(crate) fn needs_sync(&self) -> bool {
        match self.task {
            Task::Get(_) => false,
            Task::Step(step) => step.needs_sync(),
            Task::Write(_) | Task::Put(_) | Task::Timed { .. } | Task::Run { .. } => {
                self.durability == Durability::Synced
            }
        }
    }

    /// Returns whether the operation may hold the lock for long: a script, or a command on a
    /// collection.
    pub(crate) fn may_run_long(&self) -> bool {
        matches!(self.task, Task::Run { program, .. } if program.may_run_long())
    }
}
