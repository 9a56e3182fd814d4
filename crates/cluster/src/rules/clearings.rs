//! Clearings: one record that acts as a tombstone of every key of one database in its slot (R50).
//!
//! Unlike other leftovers (R20), a clearing is never written again, because that would end later
//! writes.

use bitcask::reserved::{clearing_over, is_clearing};

/// Returns the clearing that counts as a pending tombstone of this key while it is pending. Then
/// replicas do not read the key, and the primary's conditions, updates and repairs find it deleted
/// (R14, R20, R50).
pub(crate) fn covering(key: &[u8]) -> Option<&'static [u8]> {
    if mutant!("a pending clearing overlooked") { None } else { clearing_over(key) }
}

/// Returns whether a write of this key waits until no key of its slot is locked or voted on. A clearing
/// writes all of them, and a transaction would bring back what it has read (R42, R50).
pub(crate) fn needs_all_locks(key: &[u8]) -> bool {
    is_clearing(key) && !mutant!("a clearing passes locks")
}

/// Returns whether a learner begins with an empty copy: if it has a clearing that was never
/// committed. Publishing that would end keys that the members have (R50).
pub(crate) fn must_copy_anew(has_leftover_clearing: bool) -> bool {
    has_leftover_clearing && !mutant!("a learner keeps a leftover clearing")
}

/// Returns whether a leftover of this key is overwritten by a newer record of the same key (R20). A
/// clearing is not, because a newer one would end everything that was written since (R50).
pub(crate) fn may_write_again(key: &[u8]) -> bool {
    !is_clearing(key) || mutant!("a leftover clearing written again")
}

/// Returns whether all older keys are written again because of a member's leftover of this key. After
/// an operator's recovery a member may have a clearing that was never committed, and will publish it (R50).
pub(crate) fn must_outrank(key: &[u8]) -> bool {
    is_clearing(key) && !mutant!("keys left under a member's leftover clearing")
}
