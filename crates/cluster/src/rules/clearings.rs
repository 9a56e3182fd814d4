//! Clearings: a *clearing* is one record that acts as a tombstone for every key of one database in
//! its slot (R50).
//!
//! Other records that were never committed are overwritten by a newer record of the same key (R20).
//! A clearing is never written again, because that would delete later writes.

use bitcask::reserved::{clearing_over, is_clearing};

/// Returns the name of the clearing that covers `key`. While that clearing is pending, it counts as
/// a pending tombstone for the key: replicas do not read the key, and the primary's conditions,
/// updates and repairs see it as deleted (R14, R20, R50).
pub(crate) fn covering(key: &[u8]) -> Option<&'static [u8]> {
    if mutant!("a pending clearing overlooked") { None } else { clearing_over(key) }
}

/// Returns whether a write of `key` must wait until no key of its slot is locked or voted on. A
/// clearing must wait, because it writes all keys, and a transaction would bring back values that
/// it had read (R42, R50).
pub(crate) fn needs_all_locks(key: &[u8]) -> bool {
    is_clearing(key) && !mutant!("a clearing passes locks")
}

/// Returns whether a learner must begin with an empty copy. It must if it has a clearing that was
/// never committed, because publishing that clearing would delete keys that the members have (R50).
pub(crate) fn must_copy_anew(has_leftover_clearing: bool) -> bool {
    has_leftover_clearing && !mutant!("a learner keeps a leftover clearing")
}

/// Returns whether an uncommitted record of `key` is overwritten by a newer record of the same key
/// (R20). A clearing is not, because a newer clearing would delete everything that was written
/// since (R50).
pub(crate) fn may_write_again(key: &[u8]) -> bool {
    !is_clearing(key) || mutant!("a leftover clearing written again")
}

/// Returns whether a member's uncommitted record of `key` forces the primary to write all older
/// keys again. A clearing does: after an operator's recovery, a member may have a clearing that was
/// never committed, and will publish it (R50).
pub(crate) fn must_outrank(key: &[u8]) -> bool {
    is_clearing(key) && !mutant!("keys left under a member's leftover clearing")
}
