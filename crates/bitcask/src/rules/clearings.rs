//! Clearings: one tombstone that ends all older records of a slot's unreserved keys (R50).

use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::reserved::CLEARING;

/// Returns whether a clearing with this lsn ends a record. Reserved keys stay: they are not users'
/// data (R50).
#[inline]
pub(crate) fn ends(clearing: Lsn, entry: &Entry) -> bool {
    entry.lsn < clearing && (!entry.is_reserved() || mutant!("clearing ends reserved keys"))
}

/// Returns whether a record is ignored because the clearing that ends it was published first. Records
/// arrive in any order (R1).
#[inline]
pub(crate) fn is_ignored(is_ended: bool) -> bool {
    is_ended && !mutant!("cleared record taken when it comes late")
}

/// Returns whether a merge that leaves a value out lowers its key's count of older values. A cleared
/// value is not in the count of a key that was written afterwards, whose tombstone would go too early (R5).
pub(crate) fn is_counted(is_ended: bool) -> bool {
    !is_ended || mutant!("cleared value lowers the count of a later key")
}

/// Returns whether a tombstone stays for good. That of a clearing hides values that nobody counts (R50).
pub(crate) fn is_never_swept(key: &[u8]) -> bool {
    key == CLEARING && !mutant!("clearing swept")
}
