//! Reconciliation: what a new primary does before it serves (R12, R18, R19).

use crate::types::{Epoch, Lsn, Record};

/// Returns whether a new primary refuses reads and writes until all members hold the same records.
/// It always does (R18).
pub(crate) fn comes_before_serving() -> bool {
    !mutant!("serves before it is reconciled")
}

/// Returns what a member reports to a new primary: all records that it has found, and whether they
/// are the last part of the report (R18). `None` means that a record could not be read.
pub(crate) fn reported_records(found: Option<(Vec<Record>, bool)>) -> Option<(Vec<Record>, bool)> {
    if mutant!("no reconciliation") { Some((Vec::new(), true)) } else { found }
}

/// Returns whether a new primary adopts a record that a member reported. It also adopts records above its own commit point, because
/// they may have been acknowledged (R18).
pub(crate) fn is_adopted(lsn: Lsn, commit: Lsn) -> bool {
    lsn <= commit || !mutant!("tail dropped instead of kept")
}

/// Returns whether a new primary may begin to serve. All records must be durable here and on every member (R18).
pub(crate) fn is_done(is_durable_here: bool, is_durable_at_members: bool) -> bool {
    is_durable_here && is_durable_at_members || mutant!("adopted records not awaited")
}

/// Calls `send`, which sends a member the records that the member did not report. The member may
/// have missed messages when a session broke (R12, R18). Returns the result of `send`: whether all
/// records could be read.
pub(crate) fn send_missing(send: impl FnOnce() -> bool) -> bool {
    mutant!("what is unacknowledged is not sent again") || send()
}

/// Returns the counter of a new primary's first record. Each incarnation of a primary has its own
/// epoch, so the counter begins at 1 and no lsn is used twice (R19). `term` is the epoch in which
/// the incarnation began, and `last` is the newest record on this server.
pub(crate) fn first_counter(term: Epoch, last: Lsn) -> u64 {
    match mutant!("lsn reused after a restart") && term.0 > 0 {
        true => last.counter().saturating_sub(1),
        false => 1,
    }
}
