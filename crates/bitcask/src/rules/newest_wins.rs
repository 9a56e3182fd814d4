//! The rule that decides which record of a key is current: the one with the highest lsn (R1).

use crate::lsn::Lsn;

/// Returns whether a record replaces its key's current one. It does if its lsn is higher, whichever
/// arrived first (R1).
#[inline]
pub(crate) fn replaces(new: Lsn, old: Lsn) -> bool {
    new > old || mutant!("last record wins")
}

/// Returns whether a key's cached record must be evicted when the key is added, removed or expires.
/// It always must, or a read would return the key's previous value.
#[inline]
pub(crate) fn must_forget_cached() -> bool {
    !mutant!("record of a dropped key kept in memory")
}
