//! Rules for requests. Each client's newest request is remembered, so that a retried request is
//! executed only once (R24).

use crate::lsn::Lsn;
use crate::write::Request;

/// Returns the request to remember from a published record. It is remembered even if the record is
/// no longer live, because its key was overwritten (R24).
#[inline]
pub(crate) fn remembered(request: Option<&Request>, is_live: bool) -> Option<&Request> {
    request.filter(|_| is_live || !mutant!("request of an overwritten record lost"))
}

/// Returns whether a request is too old to be remembered, that is, below the slot's request floor.
/// Without this, old records would bring forgotten requests back at every restart.
#[inline]
pub(crate) fn is_forgotten(lsn: Lsn, request_floor: Lsn) -> bool {
    lsn < request_floor && !mutant!("request below the floor")
}

/// Returns whether a request replaces the same client's remembered request. Each is given as lsn
/// and number. The higher lsn wins, in whatever order they arrive (R1, R24).
#[inline]
pub(crate) fn replaces(new: (Lsn, u64), old: (Lsn, u64)) -> bool {
    new > old || mutant!("lower request lsn wins")
}

/// Returns whether a request is kept when a merge removes its record. Only the request that the
/// slot remembers for its client is kept (R24).
pub(crate) fn outlives_record(is_remembered: bool) -> bool {
    is_remembered && !mutant!("request dropped with its record")
}
