//! Hand-over: the old primary stops serving a slot before another server becomes its primary (R23).

use crate::types::Time;

/// Returns whether a new replica may serve reads before its primary has allowed it. It may not,
/// even if it was the primary before (R23).
pub(crate) fn keeps_reads(was_primary: bool) -> bool {
    was_primary && mutant!("hand-over that keeps serving")
}

/// Returns when a replica must stop serving reads: when the lease from its primary ends, even if
/// the replica was the primary before (R23).
pub(crate) fn reads_until(was_primary: bool, lease_until: Option<Time>) -> Option<Time> {
    if keeps_reads(was_primary) { Some(Time::FOR_EVER) } else { lease_until }
}
