//! The sizes at which a transaction is refused. They depend on where it runs.

use budget::Budget;

use super::steps::{KEY_COUNT_MAX, READ_LEN_MAX};
use crate::event::Refusal;
use crate::map::Map;
use crate::map::feature::Feature;

/// What a key takes in memory besides its name and value: at the coordinator, and as a lock.
pub(super) const KEY_HEAD_LEN: usize = 256;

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

    /// Checks the bytes of a transaction's keys, and of their values.
    pub(super) fn check(
        self,
        budget: &Budget,
        keys_len: usize,
        values_len: usize,
    ) -> Result<(), Refusal> {
        let has_read_limit = budget.has_read_limit || self == Setting::OldCluster;
        if has_read_limit && values_len > READ_LEN_MAX {
            return Err(Refusal::TooLarge);
        }
        if self == Setting::Cluster && keys_len.saturating_add(values_len) > budget.used_len {
            return Err(Refusal::TooMuchUsed);
        }
        if keys_len.saturating_add(values_len) > budget.memory_len {
            return Err(Refusal::NoMemory);
        }
        Ok(())
    }
}
