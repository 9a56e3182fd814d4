//! Checks, before a standby folder writes data, that the data fits into the machine (R212).
//!
//! A *step* applies fetched files of the history to the folder. A promoted folder belongs to a
//! single server, so all data must fit on one disk, and all keys into that server's memory. A step
//! that ran out of space halfway would leave no restore point to promote.

use bitcask::Store;
use cluster::memory_limit::{MemoryLimit, Reading};
use history::follower::{Step, StepError};
use indicatif::HumanBytes;

/// The free space that a step must leave. It equals the reserve of a server with default flags.
const RESERVE_LEN: u64 = 64 << 20;

/// With less free space than this, no increment is fetched, so that those already fetched can still
/// be applied.
pub(super) const FETCH_RESERVE_LEN: u64 = 2 * RESERVE_LEN;

/// A tiny record takes up to this many times more space in a store than in an increment.
const GROWTH_MAX: u64 = 4;

/// Checks that the disk has space for a base of `len` bytes, and for the store that is built from
/// it.
pub(super) fn check_base(len: u64, free_len: u64) -> Result<(), String> {
    check_disk(len.saturating_mul(2), free_len)
}

/// Checks that the disk has space for the records of a step. The check is less cautious for a new
/// store, which can simply be deleted if it proves too large.
pub(super) fn check_step(step: &Step, free_len: u64) -> Result<(), StepError> {
    let growth = if step.is_build() { 1 } else { GROWTH_MAX };
    check_disk(step.len.saturating_mul(growth), free_len).map_err(StepError::TooLarge)
}

fn check_disk(len: u64, free_len: u64) -> Result<(), String> {
    let needed_len = len.saturating_add(RESERVE_LEN);
    if needed_len <= free_len {
        return Ok(());
    }
    let needed = HumanBytes(needed_len);
    Err(format!("it needs {needed} of the folder's disk, and {} are free", HumanBytes(free_len)))
}

/// Checks that the keys of `store` would fit into a server with `memory_len` bytes of memory (R78).
pub(super) fn check_keys(store: &Store, memory_len: u64) -> Result<(), StepError> {
    let keys_len_max = MemoryLimit::new(memory_len, 0).step(Reading::default()).keys_len_max;
    if store.keys_len().saturating_sub(store.tombstones_len()) <= keys_len_max {
        return Ok(());
    }
    Err(StepError::TooLarge(format!(
        "its keys need over {}, which is all that a server with {} of memory has for them",
        HumanBytes(keys_len_max),
        HumanBytes(memory_len)
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_base_needs_free_space_for_itself_its_store_and_the_reserve_r212() {
        assert_eq!(check_base(1000, 2000 + RESERVE_LEN), Ok(()));
        assert!(check_base(1000, 1999 + RESERVE_LEN).is_err());
    }
}
