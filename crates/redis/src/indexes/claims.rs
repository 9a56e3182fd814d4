//! Decides how much memory each try of a search may use, and what it claims for that (R78).
//!
//! Nobody knows what a search needs before its hits are read. So the first try has only a little
//! memory, and claims none. Each try that lacks memory is repeated with a larger claim, and the last
//! has a request's limit. No try waits for memory while it holds any.

use search::Part;

use super::searching::failure_of;
use crate::base::failure::Outcome;
use crate::base::memory_limits::{REPLY_LEN_MAX, lone_request_len_max};

/// Most memory of a first try, as of any read without a claim.
const UNCLAIMED_LEN_MAX: usize = 1 << 20;

/// A first try has at most this part of a request's limit, so that many fit into a small server.
const UNCLAIMED_PART: usize = 64;

/// Each try has so many times the memory of the one before, whose work is lost.
const GROWTH_FACTOR: usize = 8;

/// All claims together have this part of a request's limit, so a larger claim excludes no more.
const CLAIMS_PART: usize = 2;

/// The memory of one try.
#[derive(Clone, Copy, Debug)]
pub(super) struct SearchMemory {
    /// What all primaries together may use. `None` if each may use a request's limit.
    pub(super) len_max: Option<usize>,
    /// What the try must claim first.
    pub(super) claimed_len: usize,
}

impl SearchMemory {
    fn first(request_len_max: usize) -> Self {
        let len_max = (request_len_max / UNCLAIMED_PART).min(UNCLAIMED_LEN_MAX);
        Self { len_max: Some(len_max), claimed_len: 0 }
    }

    /// Returns the memory of the next try, unless this was the last.
    fn next(self, request_len_max: usize) -> Option<Self> {
        let len = self.len_max?.saturating_mul(GROWTH_FACTOR);
        let claimed_len = len.min(request_len_max.min(REPLY_LEN_MAX) / CLAIMS_PART);
        Some(Self { len_max: (claimed_len == len).then_some(len), claimed_len })
    }
}

/// Calls `search` with more and more memory, until that is enough or all there is.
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
