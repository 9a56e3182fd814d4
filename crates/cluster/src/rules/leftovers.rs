//! The rules for *leftovers*, which are a returning server's records that were never committed. The
//! primary overwrites them instead of erasing them (R20).

/// Returns whether a reported record needs no overwriting, because the primary has it too (R20).
pub(crate) fn is_settled(is_here: bool) -> bool {
    is_here || mutant!("orphans not repaired")
}

/// Returns a key's newest pending record, which the primary rewrites to overwrite a leftover. If
/// the primary rewrote the older, committed value instead, that would undo the pending write (R20).
pub(crate) fn newest_pending<T>(pending: Option<T>) -> Option<T> {
    pending.filter(|_| !mutant!("the committed instead of the newest value proposed again"))
}
