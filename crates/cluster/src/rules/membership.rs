//! Membership: when a learner becomes a member, and when a member is removed (R17, R21, R22,
//! R149).

use std::time::Duration;

use crate::types::{Lsn, ServerId, Time};

/// Returns whether the primary may request that a learner become a member. The learner must have
/// durably recorded that its copy is complete (R17, R22). It is not enough that the primary has
/// sent the learner that news (`was_told`).
pub(crate) fn may_join(knows_complete: bool, was_told: bool) -> bool {
    knows_complete
        || was_told && mutant!("asked for before it knows that it is level")
        || mutant!("promotion of a learner")
}

/// Returns whether a learner has acknowledged all committed records, so that it can become a member (R17).
pub(crate) fn is_caught_up(acked: Lsn, commit: Lsn) -> bool {
    acked >= commit || mutant!("promotion of a learner")
}

/// Makes writes wait for a learner's acknowledgement. The primary calls this before it requests the
/// learner's promotion, because from then on the ECS may count the learner as a member at any
/// moment (R22).
pub(crate) fn count_for_writes(counted_at: &mut Option<Time>, now: Time) {
    if !mutant!("joiner not counted while asked for, for writes") {
        counted_at.get_or_insert(now);
    }
}

/// Returns the learner from which the primary also needs a lease to serve reads: the learner whose
/// promotion the primary has requested (R22).
pub(crate) fn counted_for_reads(joiner: Option<ServerId>) -> Option<ServerId> {
    joiner.filter(|_| !mutant!("joiner not counted while asked for, for reads"))
}

/// Returns whether the primary may request a surplus replica's removal. The replica must have
/// confirmed that it no longer serves reads (R21).
pub(crate) fn may_let_go(has_stopped_reads: bool) -> bool {
    has_stopped_reads || mutant!("removal asked before the reader has stopped")
}

/// Returns whether an unresponsive replica can no longer serve reads, because its last read lease
/// has ended (R21).
pub(crate) fn are_reads_over(is_lease_over: bool) -> bool {
    is_lease_over || mutant!("removal without waiting for readers")
}

/// Returns whether the read leases that the previous primary granted have ended. A new primary does
/// not know these leases, so it removes no replica during its first failure timeout (R21).
pub(crate) fn are_old_reads_over(listed_for: Duration, grace: Duration) -> bool {
    listed_for >= grace || mutant!("grants of the primary before forgotten")
}

/// Returns whether a server may leave at its own request. It may if the remaining servers can hold
/// all copies (R149).
pub(crate) fn do_enough_remain(remaining_count: usize, replica_count: usize) -> bool {
    remaining_count >= replica_count || mutant!("a signal leaves too few servers")
}
