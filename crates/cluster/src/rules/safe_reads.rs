//! Reads: when a value may be returned (R11, R13, R14).

use crate::types::Time;

/// Returns when a primary must stop reading: when the first of its backups' leases ends (R13).
pub(crate) fn primary_until(leases_until: Option<Time>) -> Option<Time> {
    if mutant!("reads without a lease") { Some(Time::FOR_EVER) } else { leases_until }
}

/// Returns whether a backup must refuse to read a key. It must while the key has a pending record, because the write may be
/// committed and acknowledged already (R14).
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

/// Returns whether the reply to a write needs the leases of a read. It does if it reports what is stored, such as a failed
/// condition. The acknowledgements of the write prove nothing about that (R13).
pub(crate) fn needs_leases(reports_state: bool) -> bool {
    reports_state && !mutant!("a pending state told without a lease")
}

/// Returns whether a reply about a key's newest record must wait until that record is committed. A failed condition must not depend
/// on a write that a failover may undo (R11).
pub(crate) fn must_await_commit(is_pending: bool) -> bool {
    is_pending && !mutant!("a condition answered from pending state")
}

/// Returns whether a permit must leave out the keys with pending records. It must where a client
/// may have been told that such a record is done: at a replica (R14), and at a primary that has
/// answered relaxed writes before their commit (R141).
pub(crate) fn excludes_pending_keys(is_replica: bool, has_early_replies: bool) -> bool {
    is_replica && !mutant!("a permit that reads a pending key")
        || has_early_replies && !mutant!("a permit that reads an answered key")
}
