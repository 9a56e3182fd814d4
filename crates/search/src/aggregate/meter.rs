//! Charges the work and the memory of a pipeline to its request.

use crate::error::{Error, Result};

/// The time is checked after this much work, measured in bytes copied or read.
const CHECK_WORK_LEN: usize = 1 << 18;

/// The fixed cost of any operation on a value, in bytes of work.
const OPERATION_WORK_LEN: usize = 64;

/// A claim of memory exceeds the need by `1 / SPARE_PART`, so that few claims are needed.
const SPARE_PART: usize = 8;

/// The host's callbacks, which limit a pipeline's time and memory.
pub struct Resources<'a> {
    /// Returns whether the pipeline has used up its time.
    pub is_late: &'a dyn Fn() -> bool,
    /// Claims this many bytes in total, and returns whether the request has got them.
    pub claim: &'a mut dyn FnMut(usize) -> bool,
}

/// Counts work and memory. A value that rows share counts once for each row, because the reply
/// copies it.
pub(super) struct Meter<'a> {
    resources: Resources<'a>,
    /// The work since the last check of the time.
    work_len: usize,
    /// The memory of rows and groups. Dropped rows still count.
    held_len: usize,
    /// The memory of the current expression's intermediate values.
    temporary_len: usize,
    claimed_len: usize,
}

impl<'a> Meter<'a> {
    pub(super) fn new(resources: Resources<'a>) -> Self {
        Self { resources, work_len: 0, held_len: 0, temporary_len: 0, claimed_len: 0 }
    }

    /// Counts one operation that reads `len` bytes.
    pub(super) fn work(&mut self, len: usize) -> Result<()> {
        self.work_len = self.work_len.saturating_add(len).saturating_add(OPERATION_WORK_LEN);
        if self.work_len < CHECK_WORK_LEN {
            return Ok(());
        }
        self.work_len = 0;
        if (self.resources.is_late)() { Err(Error::TimedOut) } else { Ok(()) }
    }

    /// Counts `len` bytes until the end of the pipeline, and the work of writing them.
    pub(super) fn hold(&mut self, len: usize) -> Result<()> {
        self.held_len = self.held_len.saturating_add(len);
        self.claim()?;
        self.work(len)
    }

    /// Counts `len` bytes until [`free_temporaries`](Self::free_temporaries), and the work of
    /// writing them.
    pub(super) fn hold_temporary(&mut self, len: usize) -> Result<()> {
        self.temporary_len = self.temporary_len.saturating_add(len);
        self.claim()?;
        self.work(len)
    }

    pub(super) fn free_temporaries(&mut self) {
        self.temporary_len = 0;
    }

    fn claim(&mut self) -> Result<()> {
        let len = self.held_len.saturating_add(self.temporary_len);
        if len > self.claimed_len {
            self.claimed_len = len.saturating_add(len / SPARE_PART);
            if !(self.resources.claim)(self.claimed_len) {
                return Err(Error::TooLarge);
            }
        }
        Ok(())
    }
}
