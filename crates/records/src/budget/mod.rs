//! The thresholds for how much a request may spend on each execution path, and the reasons why a
//! run leaves its path (R87).
//!
//! No threshold here changes a result. A run that exceeds one has no effect, and the request runs
//! again in a batch of its own. Only the memory limits refuse a request.
//!
//! **Owns** the thresholds. **May call** nothing.

mod allowance;
mod exit;

use std::time::Duration;

pub use allowance::{Allowance, Spent};
pub use exit::Exit;

/// The maximum bytes of a transaction's keys and of the values that it reads, in a cluster. The
/// coordinator keeps them all in memory. Pages of collections do not count.
const USED_LEN_MAX: usize = 1 << 30;

/// An execution path, from the cheapest to the most general.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExecutionPath {
    /// Without locks, at any server that has a permit.
    Read,
    /// Under the lock of the primary's state machine.
    ShortWrite,
    /// At the client's server, under the locks of its keys, with one commit for all its requests.
    Batch,
}

/// All thresholds of execution. Tests make them tiny.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// The cheapest execution path that may be chosen. Only tests raise it.
    pub first_path: ExecutionPath,
    /// What a read may spend without claiming more memory.
    pub read: Allowance,
    /// What a short write may spend.
    pub short_write: Allowance,
    /// What a request may spend in a batch that it shares with others.
    pub shared: Allowance,
    /// The maximum length of a reply in a shared batch. For a longer reply, the request's own
    /// connection must claim memory.
    pub shared_reply_len: usize,
    /// When a batch's changes and replies reach this many bytes, the remaining requests go to the
    /// next batch.
    pub batch_len: usize,
    /// The maximum number of keys that one step reads.
    pub piece_count: usize,
    /// The maximum bytes of pages in one step. If a slot has more changes, the pages of its new
    /// collections are *staged*: written ahead of the commit, in separate steps.
    pub piece_len: usize,
    /// The maximum number of keys in a *wave*, the steps that are in flight together. They take a
    /// few milliseconds of a server's lock.
    pub wave_count: usize,
    /// The maximum bytes of the steps that are in flight together. A single step may be larger.
    pub wave_len: usize,
    /// The maximum number of keys or records that a standalone server commits in one step: about 40
    /// ms of its lock.
    pub commit_count: usize,
    /// The maximum bytes of the records in such a commit, not counting the largest.
    pub commit_len: usize,
    /// In a cluster, the maximum size of a vote that is stored as one record. A larger vote is
    /// split into parts.
    pub vote_len: usize,
    /// The number of reads after which a run is long: about 20 ms of reading.
    pub long_read_count: usize,
    /// The maximum bytes of keys and values that a transaction may use in a cluster.
    pub used_len: usize,
    /// The maximum bytes of keys and values for which the coordinator has memory (R78).
    pub memory_len: usize,
    /// Whether the values that the request reads are limited to 64 MiB at every format level, and
    /// on a standalone server too.
    pub has_read_limit: bool,
}

/// The limits of a short write: a few milliseconds of the state machine's lock.
const SHORT_WRITE: Allowance = Allowance {
    page_count: 256,
    pages_len: 512 << 10,
    script_time: Duration::from_millis(10),
    ..Allowance::NOT_LONG
};

const TINY: Allowance =
    Allowance { record_count: 6, page_count: 2, element_count: 8, command_count: 3, ..SHORT_WRITE };

impl Budget {
    /// The thresholds of a server.
    pub const USUAL: Self = Self {
        first_path: ExecutionPath::Read,
        read: Allowance { memory_len: 1 << 20, ..SHORT_WRITE },
        short_write: SHORT_WRITE,
        shared: Allowance {
            record_count: 2048,
            records_len: 1 << 20,
            memory_len: 1 << 20,
            ..Allowance::NOT_LONG
        },
        shared_reply_len: (256 << 10) - 1,
        batch_len: 1 << 20,
        piece_count: 1024,
        piece_len: 1 << 20,
        wave_count: 2048,
        wave_len: 1 << 20,
        commit_count: 16_384,
        commit_len: 8 << 20,
        vote_len: 15 << 20,
        long_read_count: 4096,
        used_len: USED_LEN_MAX,
        memory_len: usize::MAX,
        has_read_limit: false,
    };

    /// Thresholds so small that requests with a few keys or pages exceed them.
    pub const TINY: Self = Self {
        read: TINY,
        short_write: TINY,
        shared: TINY,
        shared_reply_len: 200,
        batch_len: 1000,
        piece_count: 2,
        piece_len: 1500,
        wave_count: 4,
        wave_len: 2000,
        commit_count: 2,
        vote_len: 300,
        long_read_count: 8,
        ..Self::USUAL
    };

    /// Returns whether a standalone server would hold its lock for too long if one step released
    /// `key_count` locks and wrote records of these lengths (R69).
    #[must_use]
    pub fn is_large_commit(&self, key_count: usize, lens: impl Iterator<Item = usize>) -> bool {
        let mut count = 0;
        let mut total_len = 0;
        let mut largest_len = 0;
        for len in lens {
            count += 1;
            total_len += len;
            largest_len = largest_len.max(len);
        }
        // The largest record does not count, because no step can be smaller than one record.
        key_count.max(count) > self.commit_count || total_len - largest_len > self.commit_len
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_step_commits_up_to_its_limits_and_not_one_past_r69() {
        let budget = Budget::USUAL;
        for more in [0, 1] {
            let count = budget.commit_count + more;
            let beside_largest = vec![budget.commit_len + more, 100 << 20];
            for (key_count, lens) in [(count, vec![1]), (1, vec![1; count]), (2, beside_largest)] {
                assert_eq!(budget.is_large_commit(key_count, lens.into_iter()), more == 1);
            }
        }
    }
}
