//! The limits on the work of one run, and the count of the work that it has done.

use std::time::Duration;

/// The limits on what one run may spend. A run that exceeds them leaves its execution path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowance {
    /// Reads and writes of records.
    pub record_count: usize,
    /// The bytes of the records that are read and written.
    pub records_len: usize,
    /// Reads of pages.
    pub page_count: usize,
    /// The bytes of the pages that are read.
    pub pages_len: usize,
    /// Elements of collections among the request's arguments.
    pub element_count: usize,
    /// Commands of a `MULTI`.
    pub command_count: usize,
    /// Bytes of the changes that a script or a command collects, not counting the last change.
    pub changes_len: usize,
    /// Bytes of memory for the reply, the changes and the work.
    pub memory_len: usize,
    /// Processor time of the request's scripts.
    pub script_time: Duration,
}

impl Allowance {
    /// A request that exceeds these limits is *long* (R61): it takes tens of milliseconds or more.
    pub const NOT_LONG: Self = Self {
        record_count: usize::MAX,
        records_len: usize::MAX,
        page_count: usize::MAX,
        pages_len: usize::MAX,
        element_count: 4096,
        command_count: 100_000,
        changes_len: 16 << 20,
        memory_len: usize::MAX,
        script_time: Duration::from_millis(100),
    };
}

/// The records that a run has used so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Spent {
    record_count: usize,
    records_len: usize,
    page_count: usize,
    pages_len: usize,
}

impl Spent {
    /// Counts the read of a key, or any write.
    #[inline]
    pub fn add_record(&mut self, len: usize) {
        self.record_count += 1;
        self.records_len += len;
    }

    /// Counts the read of a page.
    #[inline]
    pub fn add_page(&mut self, len: usize) {
        self.add_record(len);
        self.page_count += 1;
        self.pages_len += len;
    }

    /// Returns whether the run has spent more than it may.
    #[must_use]
    #[inline]
    pub fn exceeds(&self, allowance: &Allowance) -> bool {
        self.record_count > allowance.record_count
            || self.records_len > allowance.records_len
            || self.page_count > allowance.page_count
            || self.pages_len > allowance.pages_len
    }
}
