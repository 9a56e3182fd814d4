//! Decides how much memory each try of a search may use, and how much the try must reserve (R78).
//!
//! A search's memory need is unknown until its hits are read. So the first try gets a small
//! allowance, and reserves nothing. A try that runs out of memory is repeated with a larger
//! reservation (*claim*), and the last try gets the full limit of a request. No try waits for
//! memory while it holds any.

use search::Part;

use super::searching::failure_of;
use crate::base::failure::Outcome;
use crate::base::memory_limits::{REPLY_LEN_MAX, lone_request_len_max};

/// Memory limit of a first try. The same limit applies to any read without a claim.
const UNCLAIMED_LEN_MAX: usize = 1 << 20;

/// A first try gets at most `1 / UNCLAIMED_PART` of a request's limit, so that many fit into a
/// small server.
const UNCLAIMED_PART: usize = 64;

/// Each try gets this many times the memory of the previous try, whose work is lost.
const GROWTH_FACTOR: usize = 8;

/// All claims together may hold `1 / CLAIMS_PART` of a request's limit. A claim of that size
/// already excludes all others, so a larger one would gain nothing.
const CLAIMS_PART: usize = 2;

/// The memory allowance of one try.
#[derive(Clone, Copy, Debug)]
pub(super) struct SearchMemory {
    /// The limit for all primaries together. `None` if each primary may use the full limit of a
    /// request.
    pub(super) len_max: Option<usize>,
    /// The bytes that the try must reserve before it starts.
    pub(super) claimed_len: usize,
}

impl SearchMemory {
    fn first(request_len_max: usize) -> Self {
        let len_max = (request_len_max / UNCLAIMED_PART).min(UNCLAIMED_LEN_MAX);
        Self { len_max: Some(len_max), claimed_len: 0 }
    }

    /// Returns the allowance of the next try; `None` after the last.
    fn next(self, request_len_max: usize) -> Option<Self> {
        let len = self.len_max?.saturating_mul(GROWTH_FACTOR);
        let claimed_len = len.min(request_len_max.min(REPLY_LEN_MAX) / CLAIMS_PART);
        Some(Self { len_max: (claimed_len == len).then_some(len), claimed_len })
    }
}

/// Calls `search` with a growing allowance, until the allowance suffices or reaches the limit.
pub(super) fn with_enough_memory(
    mut search: impl FnMut(SearchMemory) -> Outcome<Part>,
) -> Outcome<Part> {
    let mut memory = SearchMemory::first(lone_request_len_max());
    loop {
        let found = search(memory);
        let is_short = found.as_ref().is_err_and(|it| *it == failure_of(&search::Error::TooLarge));
        match memory.next(lone_request_len_max()) {
            Some(more) if is_short => memory = more,
            _ => return found,
        }
    }
}
