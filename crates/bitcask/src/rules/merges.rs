//! Rules for the order of the steps of merges and backups, so that a crash at any step loses
//! nothing (R7).

use crate::error::Result;

/// Syncs the log before a merge removes its input files. Their dead records were replaced by later ones, which may not be durable yet
/// (R3, R7).
pub(crate) fn sync_before_removal<T>(sync_log: impl FnOnce() -> Result<T>) -> Result<()> {
    if mutant!("inputs removed before the log is durable") {
        return Ok(());
    }
    sync_log().map(drop)
}

/// Returns the state for a backup's manifest: the state from `before` the active file was sealed.
/// The current state, which `now` returns, could have commit points for records in later files,
/// which the backup lacks.
pub(crate) fn state_to_back_up<S>(before: S, now: impl FnOnce(S) -> S) -> S {
    if mutant!("backup claims records that it lacks") { now(before) } else { before }
}
