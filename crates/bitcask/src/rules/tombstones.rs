//! Rules for tombstones: each is kept for as long as it may be needed (R5).

use crate::lsn::Lsn;

/// Returns whether a tombstone is unneeded: no data file has an older value of its key, and its lsn
/// is below `floor`, the result of [`unneeded_below`] (R5).
#[inline]
pub(crate) fn is_unneeded(lsn: Lsn, floor: Lsn, older_value_count: u16) -> bool {
    let is_protected = lsn >= floor && !mutant!("tombstone dropped above the floor");
    let hides_value = older_value_count > 0 && !mutant!("tombstone dropped before older records");
    !is_protected && !hides_value
}

/// Returns the lsn below which a tombstone may be removed, once no file has an older value of its
/// key (R5). It is the lowest of:
///
/// * the tombstone floor: no record below it will arrive any more;
/// * the `oldest_pending` record, which after a restart may be below the floor;
/// * `reported_from`, the first lsn above the commit point in the manifest: recovery reports all
///   records from there on, and the tombstone would be missing.
pub(crate) fn unneeded_below(
    tombstone_floor: Lsn,
    oldest_pending: Option<Lsn>,
    reported_from: Option<Lsn>,
) -> Lsn {
    let oldest_pending =
        oldest_pending.filter(|_| !mutant!("tombstone dropped over a pending record"));
    let reported_from =
        reported_from.filter(|_| !mutant!("tombstone dropped above the commit point"));
    [oldest_pending, reported_from].into_iter().flatten().fold(tombstone_floor, Lsn::min)
}

/// Returns how many older values the tombstone of an expired value hides. It inherits the value's
/// count, because those values are still in data files (R5).
pub(crate) fn hidden_after_expiry(older_value_count: u16) -> u16 {
    if mutant!("ended value dropped before older records") { 0 } else { older_value_count }
}

/// Returns whether a value marks its key as deleted. No value does: a tombstone is a separate kind
/// of record, so every value can be stored.
#[inline]
pub(crate) fn is_marked_by(value: &[u8]) -> bool {
    mutant!("tombstone told by its value") && value.starts_with(b"bitcask_tombstone")
}
