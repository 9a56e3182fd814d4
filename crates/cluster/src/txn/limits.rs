//! The size limits above which a transaction is refused. They differ between a cluster and a
//! standalone server.

use records::budget::Budget;

use super::steps::READ_LEN_MAX;
use crate::event::Refusal;

/// The memory that a key takes besides its name and value, counting both the coordinator's entry
/// and the lock.
pub(super) const KEY_HEAD_LEN: usize = 256;

/// Where a transaction runs. That decides which limits and steps apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setting {
    Standalone,
    Cluster,
}

impl Setting {
    /// Checks the total size of a transaction's keys and values against the limits.
    pub(super) fn check(
        self,
        budget: &Budget,
        keys_len: usize,
        values_len: usize,
    ) -> Result<(), Refusal> {
        if budget.has_read_limit && values_len > READ_LEN_MAX {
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
