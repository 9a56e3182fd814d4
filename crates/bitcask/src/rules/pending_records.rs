//! Rules for pending records. Readers do not see them yet, and they must not be lost, because each
//! may still be published (R2).

use crate::write::Request;

/// Returns the request to remember when a record becomes pending, which is always `None`. A request
/// is remembered only when its record is published, because a failover may undo the write before
/// that (R2).
#[inline]
pub(crate) fn remembered_early(request: Option<Request>) -> Option<Request> {
    request.filter(|_| mutant!("request noted before it is published"))
}

/// Returns how many other copies of a pending record are in data files, after one more was found.
/// Once the record is published, each copy counts as an older value, because a later tombstone must
/// hide that copy (R5).
pub(crate) fn with_one_more_copy(copy_count: u32) -> u32 {
    if mutant!("copy of a pending record uncounted") { copy_count } else { copy_count + 1 }
}

/// Returns whether a merge must copy a record because it is pending (R2).
pub(crate) fn must_copy(is_pending: bool) -> bool {
    is_pending && !mutant!("merge drops what is pending")
}

/// Returns whether a merge must copy a record because it is its key's newest published record. That
/// holds even if the key has pending records, because they may never be committed (R2).
pub(crate) fn must_copy_published(is_newest: bool, has_pending: impl FnOnce() -> bool) -> bool {
    is_newest && !(mutant!("merge drops what a pending record will replace") && has_pending())
}

/// Returns whether a merge must check the pending table for a copied record, to point that table to
/// the copy. It must for every record that can be pending, or the table would point to a removed
/// file.
pub(crate) fn must_relocate(can_be_pending: bool) -> bool {
    can_be_pending && !mutant!("pending record not relocated")
}
