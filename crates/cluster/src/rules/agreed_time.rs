//! Clocks: which time of day decides that a value has expired (R29).

/// Returns whether a server uses its own clock. It does while that clock is near the median of the
/// clocks (R29).
pub(crate) fn uses_own_clock(is_near_median: bool) -> bool {
    is_near_median || mutant!("expiry by the server's own clock")
}

/// Returns the index of the median among `count` sorted clocks. Expiry uses the median, not the
/// slowest clock. The slowest clock would lose no value either, but one lagging clock would then
/// delay expiry until all disks are full (R29).
pub(crate) fn median_index(count: usize) -> usize {
    if mutant!("expiry by the slowest clock") { 0 } else { count.saturating_sub(1) / 2 }
}

/// Returns whether to accept a reading of a peer's clock. A higher reading is accepted at once. A
/// lower reading is accepted only if it persists, because a delayed heartbeat looks like a clock
/// that is behind (R29).
pub(crate) fn is_believed(is_higher_or_lasting: bool) -> bool {
    is_higher_or_lasting || mutant!("a late heartbeat taken for a late clock")
}

/// Returns whether merges trust a server's clock at startup. They do only if the server has no peer
/// whose clock it could compare (R29).
pub(crate) fn is_trusted_at_start(is_alone: bool) -> bool {
    is_alone || mutant!("merges expire before another clock is heard")
}

/// Returns whether a new primary waits for a peer's clock. It waits while it knows only its own
/// clock (R29).
pub(crate) fn waits_for_other_clock(is_unchecked: bool) -> bool {
    is_unchecked && !mutant!("writes taken before another clock is heard")
}

/// Returns whether merges immediately follow a clock that no peer confirms. After a jump forward
/// they do not: `clocks.rs` accepts the jump only once it has lasted for `HOLD` (R29).
pub(crate) fn is_followed(is_steady: bool) -> bool {
    is_steady || mutant!("merges follow a jump of the only clock")
}
