//! Leftovers: records of a returning server that were never committed. They are overwritten, not erased (R20).

/// Returns whether a reported record needs no overwriting, because the primary has it too (R20).
pub(crate) fn is_settled(is_here: bool) -> bool {
    is_here || mutant!("orphans not repaired")
}

/// Returns a key's newest pending record, for use in finding the key's newest value. Pending
/// records count, because rewriting an older, committed value would replace them (R20).
pub(crate) fn newest_pending<T>(pending: Option<T>) -> Option<T> {
    pending.filter(|_| !mutant!("the committed instead of the newest value proposed again"))
}
