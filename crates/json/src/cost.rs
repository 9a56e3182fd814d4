//! Counts the steps and the memory of work on documents.
//!
//! A short path can select each value many times, and a parsed document is up to forty times as
//! large as its text. So all work continuously reports its cost to a [`Meter`], which can stop it.

use crate::error::Error;

/// The maximum number of steps in one piece of work, such as a command. That many steps take a few
/// seconds.
pub const STEP_COUNT_MAX: usize = 100_000_000;

/// Processing this many bytes of a string takes about as long as one visit to a value.
pub const STEP_LEN: usize = 32;

/// An amount of work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cost {
    /// Values that were parsed, visited, copied or written.
    pub step_count: usize,
    /// Bytes that were allocated. Freed bytes are not subtracted.
    pub memory_len: usize,
}

impl Cost {
    /// Returns the cost of some steps that allocate nothing.
    #[must_use]
    pub fn steps(step_count: usize) -> Self {
        Self { step_count, memory_len: 0 }
    }

    /// Returns the cost of one step that allocates `len` bytes and fills them.
    #[must_use]
    pub fn allocation(len: usize) -> Self {
        Self { step_count: 1 + len / STEP_LEN, memory_len: len }
    }
}

/// Tracks the cost of work, and may stop the work.
pub trait Meter {
    /// Counts some work.
    ///
    /// # Errors
    /// The work must stop.
    fn spend(&mut self, cost: Cost) -> Result<(), Error>;
}

/// Adds the work up, and stops it beyond [`STEP_COUNT_MAX`].
impl Meter for Cost {
    #[inline]
    fn spend(&mut self, cost: Cost) -> Result<(), Error> {
        self.step_count = self.step_count.saturating_add(cost.step_count);
        self.memory_len = self.memory_len.saturating_add(cost.memory_len);
        if self.step_count > STEP_COUNT_MAX { Err(Error::TooMuchWork) } else { Ok(()) }
    }
}
