//! Limits the memory that the replies of a *round* take: the requests that a connection starts
//! together (R78). A connection's *quota* is the number of bytes that its replies may take without
//! a *claim*, which reserves more memory.
//!
//! A round has up to 128 requests, and all their replies are in memory until it ends.
//!
//! | request | is held to the quota by |
//! |---|---|
//! | a read, or a command for one string | adding up as they run. The first beyond the quota waits for the next round |
//! | any other, under the state machine's lock | an equal share. With a longer reply it runs again as a batch, which claims memory |

use cluster::Reply;
use net::LARGE_REPLY_LEN;

use crate::request::outcomes::OperationOutcome;

/// The smallest share of a request. A connection gets this much for each request of a full round,
/// whatever its quota.
const SHARE_LEN_MIN: usize = 512;

/// The bytes that replies may take without a further claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoundQuota {
    /// The limit for all tries of the round at one server.
    pub round_len: usize,
    /// The limit for this try, if it is a script, a transaction or a command on a collection.
    pub share_len: usize,
}

impl Default for RoundQuota {
    fn default() -> Self {
        Self { round_len: usize::MAX, share_len: usize::MAX }
    }
}

impl RoundQuota {
    /// Divides `len` bytes among a round's servers, and among its requests that need a share.
    pub(super) fn divide(len: usize, server_count: usize, sharer_count: usize) -> Self {
        Self {
            round_len: len / server_count.max(1),
            share_len: (len / sharer_count.max(1)).max(SHARE_LEN_MIN),
        }
    }

    /// Returns the length at which a single value needs a claim.
    #[must_use]
    pub fn large_len(self) -> usize {
        self.round_len.min(LARGE_REPLY_LEN)
    }
}

/// The replies of a round so far.
#[derive(Debug, Default)]
pub(super) struct RoundReplies {
    len: usize,
}

impl RoundReplies {
    /// Returns whether `more_len` further bytes would exceed the quota. The first reply never does.
    pub(super) fn would_exceed(&self, quota: RoundQuota, more_len: usize) -> bool {
        self.len > 0 && self.len.saturating_add(more_len) > quota.round_len
    }

    pub(super) fn add(&mut self, len: usize) {
        self.len += len;
    }

    pub(super) fn add_outcome(&mut self, outcome: &OperationOutcome) {
        if let OperationOutcome::Replied(Reply::Updated { reply, .. }) = outcome {
            self.len += reply.len();
        }
    }
}
