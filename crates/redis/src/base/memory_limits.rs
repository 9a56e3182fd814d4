//! Limits the memory that clients can make a server hold, apart from keys and socket buffers (R78).
//!
//! | what | is limited by |
//! |---|---|
//! | a run: what it reads, changes and replies, and Lua's heap | [`request_len_max`] |
//! | queued commands, watched keys, subscriptions, blocked commands and names of connections | one budget for all connections, within which each application has a quota (R123) |
//! | a flush, and reading or changing the functions | a [`MemoryTurn`] |
//!
//! In addition, all three kinds are limited to the memory that the rest of the server leaves free
//! ([`SPARE`]).
//!
//! Requests never wait for memory of the first two kinds, because a client may hold it forever. A
//! request that does not fit gets `OOM`.
//!
//! A blocked client's input counts against the connections' budget, and the client gives up its
//! turn to use more memory. Slow subscribers are disconnected.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use applications::Quota;
use client_memory::{Pool, RUN_LEN_MIN, SPARE};

use crate::base::failure::{Failure, Outcome};

/// Maximum length of the reply to a request. The limit is approximate, since a reply may end with a
/// large value.
pub const REPLY_LEN_MAX: usize = 512 << 20;

/// The error of a request that is too large for the free memory.
pub const NO_MEMORY: &str =
    "OOM this request needs more memory than --max-memory leaves; split the request";

const NO_CLIENT_MEMORY: &str = "OOM transactions, watched keys and subscriptions hold all the memory \
                                that --buffer-bytes and --max-memory allow";

const OVER_QUOTA: &str = "OOM this application's transactions, watched keys, subscriptions and \
                        cursors hold its share of the memory that --buffer-bytes and --max-memory allow";

/// This many bytes of each `Claim` are not counted against the budget, so ordinary transactions
/// succeed however much memory other clients hold.
const UNCOUNTED_LEN_MAX: usize = 16 << 10;

/// The memory limit of one request. It is process-wide, like the pool of Lua states.
static REQUEST_LEN_MAX: AtomicUsize = AtomicUsize::new(usize::MAX);

/// Sets the memory limit of one request. The server calls this as its free memory changes.
pub fn limit_requests(len: usize) {
    REQUEST_LEN_MAX.store(len, Relaxed);
}

/// Returns the memory that one request may use if other clients hold none.
#[must_use]
pub fn lone_request_len_max() -> usize {
    REQUEST_LEN_MAX.load(Relaxed)
}

/// Returns the memory that one request may use now.
#[must_use]
pub fn request_len_max() -> usize {
    lone_request_len_max().min(SPARE.left_for(Pool::Runs))
}

/// Returns whether a request may use `len` bytes now.
#[inline]
#[must_use]
pub fn fits_request(len: usize) -> bool {
    len <= lone_request_len_max() && (len <= RUN_LEN_MIN || len <= request_len_max())
}

/// Checks that a request may use `len` bytes.
pub(crate) fn check_request(len: usize) -> Outcome<()> {
    if fits_request(len) { Ok(()) } else { Err(NO_MEMORY.into()) }
}

/// A lock that lets one connection at a time do work that takes megabytes and gains nothing from
/// running in parallel.
#[derive(Debug, Default)]
pub(crate) struct MemoryTurn(Mutex<()>);

impl MemoryTurn {
    /// Waits for the lock, and holds it until the guard is dropped.
    pub(crate) fn take(&self) -> MutexGuard<'_, ()> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A budget for the memory that connections hold between commands.
#[derive(Debug)]
pub(crate) struct ClientBudget {
    /// The total for all connections of the server.
    whole: Arc<Whole>,
    /// The application's part of that total. `None` for clients without an application, who have no
    /// quota.
    application_len: Option<AtomicUsize>,
}

#[derive(Debug)]
struct Whole {
    len_max: usize,
    held_len: AtomicUsize,
}

impl Default for ClientBudget {
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl ClientBudget {
    /// Creates a server's budget for clients without an application.
    pub(crate) fn new(len_max: usize) -> Self {
        Self { whole: Arc::new(Whole { len_max, held_len: 0.into() }), application_len: None }
    }

    /// Creates the budget of a new application, which draws on the same server-wide total.
    pub(crate) fn for_application(&self) -> Self {
        Self { whole: Arc::clone(&self.whole), application_len: Some(0.into()) }
    }

    /// Returns the bytes that all connections of the server hold.
    pub(crate) fn held_len(&self) -> usize {
        self.whole.held_len.load(Relaxed)
    }

    fn len_max(&self) -> usize {
        self.whole.len_max.min(lone_request_len_max()).min(SPARE.left_for(Pool::Sessions))
    }

    /// Returns the application's usage and quota.
    pub(crate) fn quota(&self) -> Quota {
        self.quota_with(self.application_len.as_ref().map_or(0, |len| len.load(Relaxed)))
    }

    fn quota_with(&self, own_len: usize) -> Quota {
        Quota::of(self.len_max() as u64, self.held_len() as u64, own_len as u64)
    }

    fn take(&self, len: usize) -> Outcome<()> {
        if let Some(own) = &self.application_len {
            let grown = |held| self.quota_with(held).admits(len as u64).then_some(held + len);
            own.try_update(Relaxed, Relaxed, grown).or(Err(OVER_QUOTA))?;
        }
        let len_max = self.len_max();
        let grown = |held_len: usize| Some(held_len + len).filter(|sum| *sum <= len_max);
        if self.whole.held_len.try_update(Relaxed, Relaxed, grown).is_err() {
            self.release_from_application(len);
            return Err(Failure::from(NO_CLIENT_MEMORY));
        }
        SPARE.add(Pool::Sessions, len);
        Ok(())
    }

    fn give_back(&self, len: usize) {
        self.whole.held_len.fetch_sub(len, Relaxed);
        self.release_from_application(len);
        SPARE.remove(Pool::Sessions, len);
    }

    fn release_from_application(&self, len: usize) {
        if let Some(own) = &self.application_len {
            own.fetch_sub(len, Relaxed);
        }
    }
}

/// The memory that one part of a connection has reserved from the [`ClientBudget`]. Dropping the
/// claim releases the memory.
#[derive(Debug, Default)]
pub(crate) struct Claim {
    len: usize,
    /// The budget that the claim counts against; `None` until the claim first exceeds
    /// `UNCOUNTED_LEN_MAX`.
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

    /// Reserves `more_len` more bytes, if the budget allows.
    pub(crate) fn grow(&mut self, more_len: usize, budget: &Arc<ClientBudget>) -> Outcome<()> {
        let added_len = counted_len(self.len + more_len) - counted_len(self.len);
        if added_len > 0 {
            if self.budget.as_ref().is_some_and(|own| Arc::ptr_eq(own, budget)) {
                budget.take(added_len)?;
            } else {
                // After a login to another application, all of the claim moves to the new budget.
                budget.take(counted_len(self.len) + added_len)?;
                if let Some(old) = self.budget.replace(Arc::clone(budget)) {
                    old.give_back(counted_len(self.len));
                }
            }
        }
        self.len += more_len;
        Ok(())
    }

    /// Releases `less_len` bytes.
    pub(crate) fn shrink(&mut self, less_len: usize) {
        let freed_len = counted_len(self.len) - counted_len(self.len - less_len);
        if let Some(budget) = &self.budget {
            budget.give_back(freed_len);
        }
        self.len -= less_len;
    }

    /// Replaces a reservation of `old_len` bytes with one of `new_len` bytes, if the budget allows.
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
    fn large_claims_are_limited_to_the_budget_and_small_claims_always_succeed() {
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

    #[test]
    fn a_claim_that_grows_after_a_login_counts_for_the_new_application_r123() {
        let plain = ClientBudget::new(100);
        let [first, second] = [(); 2].map(|()| Arc::new(plain.for_application()));
        let mut claim = Claim::default();
        assert!(claim.grow(UNCOUNTED_LEN_MAX + 20, &first).is_ok());
        assert!(claim.grow(41, &second).is_err());
        assert!(claim.grow(40, &second).is_ok());
        assert_eq!((first.quota().held, second.quota().held, plain.held_len()), (0, 60, 60));
        drop(claim);
        assert_eq!((second.quota(), plain.held_len()), (Quota { held: 0, limit: 75 }, 0));
    }
}
