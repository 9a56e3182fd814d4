//! Limits the memory of ordinary replies, whose sizes are not known before their requests run.
//!
//! A connection takes a *quota* before it executes a round of requests, and releases it when their
//! replies are sent. The round's replies may fill the quota, and anything more needs a claim
//! (module `reply_budget`). No connection waits for a quota: when little memory is free, quotas get
//! smaller. The smallest quota is [`SMALL_REPLY_LEN`], which was counted when the connection was
//! admitted. For a tenant's connection, only what the tenant may still use (module `tenant_quotas`)
//! counts as free.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use client_memory::{Pool, SPARE};

use crate::counters::Counters;
use crate::tenant_quotas::TenantBacklog;

/// Bytes of replies that a connection may always have.
pub const SMALL_REPLY_LEN: usize = 32 << 10;

/// The quota while memory is ample. Few rounds have more replies, and larger rounds gain little.
const QUOTA_LEN_MAX: usize = 1 << 20;

/// A quota takes an eighth of the free memory, so that some is left for later connections.
const FREE_PART: usize = 8;

/// The quota of one connection.
#[derive(Debug)]
pub(crate) struct ReplyQuota {
    counters: Arc<Counters>,
    /// The limit of all quotas and unsent replies together.
    len_max: usize,
    /// The bytes that are counted for this connection. Zero if it has no quota, or the smallest
    /// one.
    taken_len: usize,
    /// The counter of the tenant's reply memory, in which the quota also counts.
    backlog: Option<Arc<TenantBacklog>>,
}

impl ReplyQuota {
    pub(crate) fn new(counters: Arc<Counters>, len_max: usize) -> Self {
        Self { counters, len_max, taken_len: 0, backlog: None }
    }

    /// Releases the quota. Later quotas count against the tenant that owns `backlog`.
    pub(crate) fn set_backlog(&mut self, backlog: Option<Arc<TenantBacklog>>) {
        self.give_back();
        self.backlog = backlog;
    }

    /// Returns the connection's quota in bytes, taking one first if it has none.
    #[inline]
    pub(crate) fn take(&mut self) -> usize {
        if self.taken_len == 0 {
            let len_max = self.counters.buffer_len_max(Pool::Replies, self.len_max);
            let all_len = SPARE.held_len(Pool::Replies);
            let free_len = match &self.backlog {
                Some(backlog) => backlog.free_len(len_max, all_len),
                None => len_max.saturating_sub(all_len),
            };
            if free_len / FREE_PART > SMALL_REPLY_LEN {
                self.taken_len = QUOTA_LEN_MAX.min(free_len / FREE_PART);
                SPARE.add(Pool::Replies, self.taken_len);
                if let Some(backlog) = &self.backlog {
                    backlog.replace(0, self.taken_len);
                }
            }
        }
        self.taken_len.max(SMALL_REPLY_LEN)
    }

    #[inline]
    pub(crate) fn give_back(&mut self) {
        if self.taken_len > 0 {
            if let Some(backlog) = &self.backlog {
                backlog.replace(self.taken_len, 0);
            }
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
        // Use a large limit, because other tests of this process take quotas from the same pool.
        let len_max = 256 << 20;
        let new = || ReplyQuota::new(Arc::clone(&counters), len_max);
        let mut quotas: Vec<_> = std::iter::repeat_with(new).take(1000).collect();
        let lens: Vec<_> = quotas.iter_mut().map(ReplyQuota::take).collect();
        assert_eq!((lens[0], lens[999]), (QUOTA_LEN_MAX, SMALL_REPLY_LEN));
        assert!(lens.iter().filter(|len| **len > SMALL_REPLY_LEN).sum::<usize>() <= len_max);
        drop(quotas);
        assert_eq!(new().take(), QUOTA_LEN_MAX);

        // One tenant's quotas leave a quarter to the others (R123).
        let backlog = Arc::<TenantBacklog>::default();
        let mut quotas: Vec<_> = std::iter::repeat_with(new).take(1000).collect();
        for quota in &mut quotas {
            quota.set_backlog(Some(Arc::clone(&backlog)));
            quota.take();
        }
        assert!(quotas.iter().map(|quota| quota.taken_len).sum::<usize>() <= len_max / 4 * 3);
        drop(quotas);
        assert_eq!(backlog.free_len(len_max, 0), len_max / 4 * 3);
    }
}
