//! The rules for copying a slot to a learner: which records the learner is sent, and when its copy
//! is complete (R4, R5, R20, R22, R24).
//!
//! A purged tombstone may have deleted any older record (R5). So a server accepts no record below
//! its commit point that it does not already have, and a new primary does not continue a copy that
//! another primary began.

use crate::message::RequestEntry;
use crate::types::{Lsn, Record};

/// Returns the lsn from which a learner's old copy is continued, or `None` if the copy must start
/// over. The copy is complete up to `held`. Tombstones below `floor` may have been purged, so a
/// copy that ends below `floor` may contain deleted keys (R5).
pub(crate) fn continued_from(held: Lsn, floor: Lsn, is_empty: bool) -> Option<Lsn> {
    if mutant!("tombstone floor ignored") {
        return Some(held.max(floor));
    }
    (held >= floor || is_empty).then_some(held)
}

/// Returns the pending records that a learner is sent first: all of them, because they are not
/// copied again when they are committed later.
pub(crate) fn sent_first(pending: Vec<Record>) -> Vec<Record> {
    if mutant!("a learner's stream of committed records only") { Vec::new() } else { pending }
}

/// Returns the remembered requests that a learner is sent: all of them. Otherwise the learner could
/// execute a request twice if it later became primary (R24).
pub(crate) fn sent_requests(requests: Vec<RequestEntry>) -> Vec<RequestEntry> {
    if mutant!("request table not moved") { Vec::new() } else { requests }
}

/// Returns whether copying must stop at a page. It must if the page has unreadable records, because
/// the copy would count as complete without them (R4).
pub(crate) fn must_stop_at(has_unreadable: bool) -> bool {
    has_unreadable && !mutant!("an unreadable record left out")
}

/// Returns whether a learner's copy is complete (R20, R22). The copy must have all committed
/// records, and the records that overwrite its *leftovers* (its old records that were never
/// committed). It is not enough that the learner has acknowledged the highest lsn.
pub(crate) fn is_complete(
    is_copied: bool,
    acked: Lsn,
    commit: Lsn,
    are_leftovers_replaced: bool,
) -> bool {
    let is_copied = is_copied
        || mutant!("level before the walk ends")
        || mutant!("\"level\" by highest lsn") && acked >= commit;
    is_copied && (are_leftovers_replaced || mutant!("level before what was noted is there"))
}

/// Returns whether a secondary adopts its primary's tombstone floor. It does if that is higher than its own (R5).
pub(crate) fn takes_floor(own: Lsn, primarys: Lsn) -> bool {
    primarys > own && !mutant!("tombstone floor not moved")
}

/// Returns whether the floor must be durable before it is acknowledged. It must if the tombstones below it were never sent: a crash
/// that lowers the floor would hide that they are missing (R5).
pub(crate) fn must_keep_floor(was_sent_less: bool) -> bool {
    was_sent_less && !mutant!("a learner's floor that a crash takes back")
}
