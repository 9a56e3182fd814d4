//! The memory that clients can make a server hold, besides keys and the buffers of sockets (R78).
//!
//! | what | is limited by |
//! |---|---|
//! | a run: what it reads, changes and replies, and Lua's heap | [`request_len_max`] |
//! | queued commands, watched keys, subscriptions, blocked commands and names of connections | one budget for all connections |
//! | a flush, and reading or changing the functions | a [`MemoryTurn`] |
//!
//! All of them also get no more than the rest of the server has left ([`SPARE`]).
//!
//! Nothing waits for the first two, because a client may hold it for ever. What does not fit gets `OOM`.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use spare::{Pool, RUN_LEN_MIN, SPARE};

use crate::call::{Failure, Outcome};

/// The error of a request that is too large for the free memory.
pub const NO_MEMORY: &str =
    "OOM this request needs more memory than --max-memory leaves; split the request";

const NO_CLIENT_MEMORY: &str = "OOM transactions, watched keys and subscriptions hold all the memory \
                                that --buffer-bytes and --max-memory allow";

/// A claim of this size is not counted, so ordinary transactions pass whatever others hold.
const UNCOUNTED_LEN_MAX: usize = 16 << 10;

/// The limit is one of the process, like the pool of Lua states.
static REQUEST_LEN_MAX: AtomicUsize = AtomicUsize::new(usize::MAX);

/// Sets the memory that one request may count. The server calls this as its free memory changes.
pub fn limit_requests(len: usize) {
    REQUEST_LEN_MAX.store(len, Relaxed);
}

/// Returns the memory that one request may count if other clients hold none.
#[must_use]
pub fn lone_request_len_max() -> usize {
    REQUEST_LEN_MAX.load(Relaxed)
}

/// Returns the memory that one request may count now.
#[must_use]
pub fn request_len_max() -> usize {
    lone_request_len_max().min(SPARE.left_for(Pool::Runs))
}

/// Returns whether a request may count `len` bytes now.
#[inline]
#[must_use]
pub fn fits_request(len: usize) -> bool {
    len <= lone_request_len_max() && (len <= RUN_LEN_MIN || len <= request_len_max())
}

/// Checks that a request may count `len` bytes.
pub(crate) fn check_request(len: usize) -> Outcome<()> {
    if fits_request(len) { Ok(()) } else { Err(NO_MEMORY.into()) }
}

/// Lets one connection at a time do work of megabytes that gains nothing from running in parallel.
#[derive(Debug, Default)]
pub(crate) struct MemoryTurn(Mutex<()>);

impl MemoryTurn {
    /// Waits for the turn, which lasts until the result is dropped.
    pub(crate) fn take(&self) -> MutexGuard<'_, ()> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The memory that all connections hold from one command to the next.
#[derive(Debug)]
pub(crate) struct ClientBudget {
    len_max: usize,
    held_len: AtomicUsize,
}

impl Default for ClientBudget {
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl ClientBudget {
    pub(crate) fn new(len_max: usize) -> Self {
        Self { len_max, held_len: 0.into() }
    }

    pub(crate) fn held_len(&self) -> usize {
        self.held_len.load(Relaxed)
    }
}

/// What one part of a connection holds of the [`ClientBudget`]. Dropping it gives that back.
#[derive(Debug, Default)]
pub(crate) struct Claim {
    len: usize,
    /// `None` until the claim is first counted.
    budget: Option<Arc<ClientBudget>>,
}

fn counted_len(len: usize) -> usize {
    len.saturating_sub(UNCOUNTED_LEN_MAX)
}

impl Claim {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_counted(&self) -> bool {
        counted_len(self.len) > 0
    }

    /// Adds `more_len` bytes, if the budget has them.
    pub(crate) fn grow(&mut self, more_len: usize, budget: &Arc<ClientBudget>) -> Outcome<()> {
        let added_len = counted_len(self.len + more_len) - counted_len(self.len);
        if added_len > 0 {
            let len_max =
                budget.len_max.min(lone_request_len_max()).min(SPARE.left_for(Pool::Sessions));
            let grown = |held_len: usize| Some(held_len + added_len).filter(|sum| *sum <= len_max);
            if budget.held_len.fetch_update(Relaxed, Relaxed, grown).is_err() {
                return Err(Failure::from(NO_CLIENT_MEMORY));
            }
            SPARE.add(Pool::Sessions, added_len);
            self.budget.get_or_insert_with(|| Arc::clone(budget));
        }
        self.len += more_len;
        Ok(())
    }

    /// Gives `less_len` bytes back.
    pub(crate) fn shrink(&mut self, less_len: usize) {
        let freed_len = counted_len(self.len) - counted_len(self.len - less_len);
        if let Some(budget) = &self.budget {
            budget.held_len.fetch_sub(freed_len, Relaxed);
            SPARE.remove(Pool::Sessions, freed_len);
        }
        self.len -= less_len;
    }

    /// Counts `new_len` bytes in place of `old_len`, if the budget has them.
    pub(crate) fn replace(
        &mut self,
        old_len: usize,
        new_len: usize,
        budget: &Arc<ClientBudget>,
    ) -> Outcome<()> {
        self.grow(new_len.saturating_sub(old_len), budget)?;
        self.shrink(old_len.saturating_sub(new_len));
        Ok(())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.shrink(self.len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claims_get_the_whole_budget_and_not_one_byte_more_while_small_ones_always_pass() {
        let budget = Arc::new(ClientBudget::new(100));
        let [mut large, mut small] = [Claim::default(), Claim::default()];
        assert!(large.grow(UNCOUNTED_LEN_MAX + 100, &budget).is_ok());
        assert!(large.grow(1, &budget).is_err());
        assert!(small.grow(UNCOUNTED_LEN_MAX, &budget).is_ok());
        assert!(small.grow(1, &budget).is_err());
        large.shrink(1);
        assert!(small.grow(1, &budget).is_ok());
        drop((large, small));
        assert_eq!(budget.held_len(), 0);
    }
}
