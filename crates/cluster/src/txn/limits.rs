//! The sizes at which a transaction is refused. They depend on where it runs.

use records::budget::Budget;

use super::steps::READ_LEN_MAX;
use crate::event::Refusal;

/// What a key takes in memory besides its name and value: at the coordinator, and as a lock.
pub(super) const KEY_HEAD_LEN: usize = 256;

/// Where a transaction runs. That decides which limits and steps apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Setting {
    Standalone,
    Cluster,
}

impl Setting {
    /// Checks the bytes of a transaction's keys, and of their values.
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
