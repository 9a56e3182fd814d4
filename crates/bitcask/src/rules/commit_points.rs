//! Rules for commit points. A commit point is the lsn up to which a slot's records are committed
//! (R2).

use crate::error::Result;
use crate::lsn::Lsn;

/// Returns a slot's commit point after the caller has reported `reported`. It never falls, because a
/// commit is final.
pub(crate) fn raised(noted: Lsn, reported: Lsn) -> Lsn {
    if mutant!("commit point falls") { reported } else { noted.max(reported) }
}

/// Returns whether a record that recovery finds becomes pending. It does if it is above the commit
/// point, because a failover may have undone it (R2).
#[inline]
pub(crate) fn is_pending_at_opening(lsn: Lsn, commit_point: Lsn) -> bool {
    lsn > commit_point && !mutant!("pending record published at opening")
}

/// Returns whether the log must be synced before the manifest is written. It must if the write
/// includes commit points, which could otherwise claim records that a power cut has lost (R3).
pub(crate) fn must_sync_log_first(has_points: bool) -> bool {
    has_points && !mutant!("commit point before its records")
}

/// Stores promised commit points with `store`, before the log counts as durable up to their positions (R3).
pub(crate) fn keep_promise(store: impl FnOnce() -> Result<()>) -> Result<()> {
    if mutant!("commit point owed for ever") { Ok(()) } else { store() }
}
