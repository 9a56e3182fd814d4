//! Clearings: one tombstone that ends all older records of one database in a slot (R50).
//!
//! A clearing stays until a newer one replaces it. It does not end the slot's remembered requests.

use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::reserved::{Space, is_clearing};

/// Returns whether a clearing ends a record. `clearings` has the lsn of the newest one for each
/// database. Records that are not users' data stay (R50).
#[inline]
pub(crate) fn ends(clearings: &[Lsn], entry: &Entry) -> bool {
    let database = match entry.space {
        _ if mutant!("clearing ends reserved keys") => 0,
        Space::Database(database) => database,
        Space::Page | Space::Anchor | Space::Internal => return false,
    };
    clearings.get(usize::from(database)).is_some_and(|clearing| entry.lsn < *clearing)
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
    is_clearing(key) && !mutant!("clearing swept")
}
