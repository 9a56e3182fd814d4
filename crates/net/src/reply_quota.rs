//! Limits the memory of ordinary replies, whose sizes are not known before their requests run.
//!
//! A connection takes a *quota* before it executes requests, and gives it back when their replies are
//! sent. The replies of one round may have so many bytes, and any more need a claim (module
//! `reply_budget`). Nobody waits for a quota: when little memory is free, quotas get smaller, down to
//! [`SMALL_REPLY_LEN`], which was counted when the connection was admitted.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use spare::{Pool, SPARE};

use crate::counters::Counters;

/// Bytes of replies that a connection may always have.
pub const SMALL_REPLY_LEN: usize = 32 << 10;

/// The quota while memory is ample. Few rounds have more, and those gain little from their size.
const QUOTA_LEN_MAX: usize = 1 << 20;

/// A quota takes this part of the free memory, so that some is left for those who come later.
const FREE_PART: usize = 8;

/// The quota of one connection.
#[derive(Debug)]
pub(crate) struct ReplyQuota {
    counters: Arc<Counters>,
    /// The limit of all quotas and unsent replies together.
    len_max: usize,
    /// What is counted for this connection. It is zero without a quota, and for the smallest.
    taken_len: usize,
}

impl ReplyQuota {
    pub(crate) fn new(counters: Arc<Counters>, len_max: usize) -> Self {
        Self { counters, len_max, taken_len: 0 }
    }

    /// Returns the quota. If the connection has none, it takes one.
    #[inline]
    pub(crate) fn take(&mut self) -> usize {
        if self.taken_len == 0 {
            let len_max = self.counters.buffer_len_max(Pool::Replies, self.len_max);
            let free_len = len_max.saturating_sub(SPARE.held_len(Pool::Replies));
            if free_len / FREE_PART > SMALL_REPLY_LEN {
                self.taken_len = QUOTA_LEN_MAX.min(free_len / FREE_PART);
                SPARE.add(Pool::Replies, self.taken_len);
            }
        }
        self.taken_len.max(SMALL_REPLY_LEN)
    }

    #[inline]
    pub(crate) fn give_back(&mut self) {
        if self.taken_len > 0 {
            SPARE.remove(Pool::Replies, std::mem::take(&mut self.taken_len));
        }
    }

    /// Returns the capacity that a connection's buffer may keep between two reads.
    pub(crate) fn kept_len_max(&self) -> usize {
        let open_count = usize::try_from(self.counters.open.load(Relaxed)).unwrap_or(usize::MAX);
        self.counters.buffer_cap.apply(self.len_max) / open_count.max(1)
    }
}

impl Drop for ReplyQuota {
    fn drop(&mut self) {
        self.give_back();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_shrink_so_that_their_sum_keeps_within_the_limit_r78() {
        let counters = Arc::<Counters>::default();
        // Other tests of this process take quotas from the same pool.
        let len_max = 256 << 20;
        let new = || ReplyQuota::new(Arc::clone(&counters), len_max);
        let mut quotas: Vec<_> = std::iter::repeat_with(new).take(1000).collect();
        let lens: Vec<_> = quotas.iter_mut().map(ReplyQuota::take).collect();
        assert_eq!((lens[0], lens[999]), (QUOTA_LEN_MAX, SMALL_REPLY_LEN));
        assert!(lens.iter().filter(|len| **len > SMALL_REPLY_LEN).sum::<usize>() <= len_max);
        drop(quotas);
        assert_eq!(new().take(), QUOTA_LEN_MAX);
    }
}
