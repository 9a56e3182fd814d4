//! Reads: when a value may be returned (R11, R13, R14).

use crate::types::Time;

/// Returns when a primary must stop serving reads: when the first of the leases from its replicas
/// ends (R13).
pub(crate) fn primary_until(leases_until: Option<Time>) -> Option<Time> {
    if mutant!("reads without a lease") { Some(Time::FOR_EVER) } else { leases_until }
}

/// Returns whether a replica must refuse to read a key. It must while the key has a pending record,
/// because that write may already be committed and acknowledged (R14).
pub(crate) fn must_backup_refuse(is_pending: bool) -> bool {
    is_pending && !mutant!("dirty read at a backup")
}

/// Returns whether a value that has just been read may be returned. The leases are checked again after reading, because the server
/// may have been paused in between (R13).
pub(crate) fn may_return(is_allowed_now: bool) -> bool {
    is_allowed_now || mutant!("a read checked only before its value is read")
}

/// Returns whether a value that was read with a permit may be returned. The permit must still be valid after reading (R13).
pub(crate) fn may_return_by_permit(is_confirmed: bool) -> bool {
    is_confirmed || mutant!("a read by a permit not confirmed")
}

/// Returns whether the reply to a write needs the same leases as a read. It does if the reply
/// reveals stored state, as a failed condition does. The write's acknowledgements prove nothing
/// about that state (R13).
pub(crate) fn needs_leases(reports_state: bool) -> bool {
    reports_state && !mutant!("a pending state told without a lease")
}

/// Returns whether a reply about a key's newest record must wait until that record is committed. A failed condition must not depend
/// on a write that a failover may undo (R11).
pub(crate) fn must_await_commit(is_pending: bool) -> bool {
    is_pending && !mutant!("a condition answered from pending state")
}

/// Returns whether a permit must exclude the keys with pending records. It must wherever a client
/// may have been told that such a record is done: at a replica (R14), and at a primary that has
/// acknowledged relaxed writes before their commit (R141).
pub(crate) fn excludes_pending_keys(is_replica: bool, has_early_replies: bool) -> bool {
    is_replica && !mutant!("a permit that reads a pending key")
        || has_early_replies && !mutant!("a permit that reads an answered key")
}
