//! Flow control: when a write may begin (R26). A peer has *credit* while its send window has space
//! for more bytes.

use std::time::Duration;

/// Returns whether a write may begin. It may if all the slot's secondaries have credit, so that no
/// backlog grows behind a slow peer (R26).
pub(crate) fn may_begin(has_credit: bool) -> bool {
    has_credit || mutant!("a write begun without credit")
}

/// Returns whether a small write may overtake large writes that fill the window. It may while the
/// separate credit for small writes lasts (R26).
pub(crate) fn lets_small_pass(has_small_credit: bool) -> bool {
    has_small_credit && !mutant!("no credit kept for small writes")
}

/// Returns whether a write must stay behind a waiting write. It must if both have the same key or
/// the same client, because such writes keep their order (R26).
pub(crate) fn must_stay_behind(is_related: bool) -> bool {
    is_related && !mutant!("a write that overtakes one of its key")
}

/// Returns the round-trip time that a send window must cover. Without this allowance, the window
/// would shrink to nothing if the peer's disk is slow (R26).
pub(crate) fn counted_round_trip(round_trip: Duration) -> Duration {
    if mutant!("a window without the round trip") { Duration::ZERO } else { round_trip }
}

/// Returns whether writes wait for a secondary's credit. They do, unless the secondary is a learner
/// that is silent or stalled (R26).
pub(crate) fn waits_for(is_counted: bool, is_well: bool) -> bool {
    is_counted || is_well || mutant!("writes that wait for a silent learner")
}

/// Returns whether a step may run a script or a transaction. A step runs at most one, because each
/// may take a tenth of a second (R26).
pub(crate) fn may_run_script(has_turn: bool) -> bool {
    has_turn || mutant!("all waiting scripts run in one step")
}
