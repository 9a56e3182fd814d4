//! Rules for clearings. A clearing is one tombstone that deletes all older records of one database
//! in a slot (R50).
//!
//! A clearing stays until a newer one replaces it. It does not delete the slot's remembered
//! requests.

use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::reserved::{Space, is_clearing};

/// Returns whether a clearing deletes a record. `clearings` holds the lsn of each database's newest
/// clearing. Only users' data is deleted (R50).
#[inline]
pub(crate) fn ends(clearings: &[Lsn], entry: &Entry) -> bool {
    let database = match entry.space {
        _ if mutant!("clearing ends reserved keys") => 0,
        Space::Database(database) => database,
        Space::Page | Space::Anchor | Space::Internal => return false,
    };
    clearings.get(usize::from(database)).is_some_and(|clearing| entry.lsn < *clearing)
}

/// Returns whether a record is ignored because the clearing that deletes it was published first.
/// Records arrive in any order (R1).
#[inline]
pub(crate) fn is_ignored(is_cleared: bool) -> bool {
    is_cleared && !mutant!("cleared record taken when it comes late")
}

/// Returns whether a merge that drops a value lowers its key's count of older values. For a cleared
/// value it does not. A key that is written after the clearing starts with a count of zero, so
/// lowering the count would let its tombstone be removed too early (R5).
pub(crate) fn is_counted(is_cleared: bool) -> bool {
    !is_cleared || mutant!("cleared value lowers the count of a later key")
}

/// Returns whether a tombstone is kept forever. That is true of a clearing's tombstone, because
/// nothing counts the values that it hides (R50).
pub(crate) fn is_never_swept(key: &[u8]) -> bool {
    is_clearing(key) && !mutant!("clearing swept")
}
