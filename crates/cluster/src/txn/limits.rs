//! The sizes at which a transaction works in pieces, counts as long, or is refused.

use super::steps::{KEY_COUNT_MAX, READ_LEN_MAX};
use crate::event::Refusal;
use crate::map::Map;
use crate::map::feature::Feature;

/// Most bytes of a transaction's keys and of the values that it reads, in a cluster. Its
/// coordinator keeps them all in memory. Pages do not count.
const USED_LEN_MAX: usize = 1 << 30;

/// What a key takes in memory besides its name and value: at the coordinator, and as a lock.
pub(super) const KEY_HEAD_LEN: usize = 256;

/// The thresholds of a transaction. Tests make them tiny.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Most keys that one step reads.
    pub piece_count: usize,
    /// Most bytes of pages in one step. A slot with more changes has its new collections staged.
    pub piece_len: usize,
    /// Most keys of the steps that are under way together: a few milliseconds of a server's lock.
    pub wave_count: usize,
    /// Most bytes of those steps, unless it is only one.
    pub wave_len: usize,
    /// Most keys or records that a standalone server commits in one step: some 40 ms of its lock.
    pub commit_count: usize,
    /// Most bytes of those records, without the largest.
    pub commit_len: usize,
    /// Reads after which a run is long: about 20 ms of them.
    pub long_read_count: usize,
    /// Most bytes of keys and values in a cluster.
    pub used_len: usize,
    /// Most bytes of keys and values that the coordinator has memory for (R78).
    pub memory_len: usize,
    /// Whether its values have [`READ_LEN_MAX`] at most at any format level, also standalone.
    pub has_read_limit: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            piece_count: 1024,
            piece_len: 1 << 20,
            wave_count: 2048,
            wave_len: 1 << 20,
            commit_count: 16_384,
            commit_len: 8 << 20,
            long_read_count: 4096,
            used_len: USED_LEN_MAX,
            memory_len: usize::MAX,
            has_read_limit: false,
        }
    }
}

/// Where a transaction runs. That decides which limits and steps apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setting {
    Standalone,
    Cluster,
    /// A cluster below format level 4, whose servers may know neither `Prolong` nor `Stage`.
    OldCluster,
}

impl Setting {
    pub(super) fn of_cluster(map: &Map) -> Self {
        let is_new = map.allows(Feature::LargeRequests) || mutant!("large steps below their level");
        if is_new { Self::Cluster } else { Self::OldCluster }
    }

    pub(super) fn key_count_max(self) -> usize {
        if self == Self::OldCluster { KEY_COUNT_MAX } else { usize::MAX }
    }
}

impl Limits {
    /// Returns whether a standalone server would hold its lock for long if it ended so many locks
    /// and wrote records of these lengths in one step (R69).
    pub(crate) fn is_large_commit(
        &self,
        key_count: usize,
        lens: impl Iterator<Item = usize>,
    ) -> bool {
        let mut count = 0;
        let mut total_len = 0;
        let mut largest_len = 0;
        for len in lens {
            count += 1;
            total_len += len;
            largest_len = largest_len.max(len);
        }
        // No step is smaller than one record.
        key_count.max(count) > self.commit_count || total_len - largest_len > self.commit_len
    }

    /// Checks the bytes of a transaction's keys, and of their values.
    pub(super) fn check(
        &self,
        setting: Setting,
        keys_len: usize,
        values_len: usize,
    ) -> Result<(), Refusal> {
        let has_read_limit = self.has_read_limit || setting == Setting::OldCluster;
        if has_read_limit && values_len > READ_LEN_MAX {
            return Err(Refusal::TooLarge);
        }
        if setting == Setting::Cluster && keys_len.saturating_add(values_len) > self.used_len {
            return Err(Refusal::TooMuchUsed);
        }
        if keys_len.saturating_add(values_len) > self.memory_len {
            return Err(Refusal::NoMemory);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_step_commits_up_to_its_limits_and_not_one_past_r69() {
        let limits = Limits::default();
        for more in [0, 1] {
            let count = limits.commit_count + more;
            let beside_largest = vec![limits.commit_len + more, 100 << 20];
            for (key_count, lens) in [(count, vec![1]), (1, vec![1; count]), (2, beside_largest)] {
                assert_eq!(limits.is_large_commit(key_count, lens.into_iter()), more == 1);
            }
        }
    }
}
