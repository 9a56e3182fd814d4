//! Operations: what a request asks of the state machine at its primary.

use cluster::txn::Step;
use cluster::{Compute, SlotId, Update, Write};

/// Most operations that the state machine gets in one step. Each has a bit.
pub const BATCH_COUNT_MAX: usize = u128::BITS as usize;

/// An update that still refers to the bytes that a client sent.
pub trait Program: Compute {
    /// Returns a copy that can wait. `is_retry` becomes its [`Compute::is_retry`].
    fn to_update(&self, is_retry: bool) -> Update;
}

/// What an operation does.
#[derive(Clone, Copy, Debug)]
pub enum Task<'a> {
    /// Reads a key.
    Get(&'a [u8]),
    /// Stores or deletes a value without reading it.
    Write(Write<'a>),
    /// Stores a value without a condition. Its reply may say that it has replaced one when it has not.
    Put(Write<'a>),
    /// Stores a value whose time to live counts from when it is stored.
    Timed {
        /// The put, without a deadline.
        write: Write<'a>,
        /// The time to live.
        ttl_ms: u64,
        /// Whether it is a [`Put`](Self::Put) otherwise, and not a [`Write`](Self::Write).
        is_blind: bool,
    },
    /// Runs an update.
    Run {
        /// Its first key.
        key: &'a [u8],
        /// The update.
        program: &'a dyn Program,
        /// The client's id and number (R24).
        request: Option<(u64, u64)>,
        /// Whether an earlier try may have been executed.
        is_retry: bool,
    },
    /// Executes a step of a transaction.
    Step(&'a Step),
}

impl Task<'_> {
    /// Returns about how many bytes of values it brings.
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

/// An operation that refers to the bytes that a client sent. It is copied only if it must wait.
#[derive(Clone, Copy, Debug)]
pub struct Operation<'a> {
    /// The position of its outcome in its batch.
    pub index: usize,
    /// The slot of its key.
    pub slot: SlotId,
    /// What it does.
    pub task: Task<'a>,
}

impl Operation<'_> {
    /// Returns whether it loses no time if it waits for a running sync.
    pub(crate) fn needs_sync(&self) -> bool {
        match self.task {
            Task::Get(_) => false,
            Task::Step(step) => step.is_write(),
            Task::Write(_) | Task::Put(_) | Task::Timed { .. } | Task::Run { .. } => true,
        }
    }

    /// Returns whether it may hold the lock for long: a script, or a command of a collection.
    pub(crate) fn may_run_long(&self) -> bool {
        matches!(self.task, Task::Run { program, .. } if program.may_run_long())
    }
}
