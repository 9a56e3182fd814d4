//! Damage: it is reported and not hidden, and it costs no other record (R4).

use std::borrow::Cow;

use crate::error::{Error, Result};
use crate::format::codec::put_at;

/// Returns the offset that a checksum covers: that of the bytes themselves. So a record that turns up in another place counts as
/// damaged.
#[inline]
pub(crate) fn covered_offset(offset: u64) -> u64 {
    if mutant!("checksum without place") { 0 } else { offset }
}

/// Returns the offset in an unsealed file before which bad bytes are corruption: the highest one that is known to have been durable. Bad
/// bytes behind it are a torn tail, that is, a write that a crash cut short (R4).
pub(crate) fn corruption_end(durable_upto: u64, file_end: u64) -> u64 {
    if mutant!("corruption taken for a tear") {
        return 0;
    }
    if mutant!("zeros taken for corruption") { file_end } else { durable_upto }
}

/// Returns from where on the next record is searched after damage: from the `next` byte, however long the rest of the file is (R4).
pub(crate) fn search_start(next: u64, file_end: u64) -> u64 {
    if mutant!("scan ends at damage") { file_end } else { next }
}

/// Returns whether an opening stops reading a file that is damaged in `count` places: never (R4).
pub(crate) fn is_given_up(count: usize) -> bool {
    mutant!("twenty errors a file") && count >= 20
}

/// Returns whether a block of a hint file is used: only if its checksum is right. Otherwise the data file is read instead.
pub(crate) fn is_hint_usable(is_whole: bool) -> bool {
    is_whole || mutant!("hint taken unchecked")
}

/// Returns the answer to a read that met `error`: the error. "Not found" would hide the damage (R4).
pub(crate) fn answer<T>(error: Error) -> Result<Option<T>> {
    if mutant!("unreadable is not found") { Ok(None) } else { Err(error) }
}

/// Returns whether a merge may leave out bytes that it cannot read: no, it must leave their file as it is. Otherwise the damage is
/// forgotten, and an older value may come back (R4).
pub(crate) fn may_merge_away() -> bool {
    mutant!("merge drops what it cannot read")
}

/// Returns whether a recovery writes a note that the value was lost, in place of a record: if the record is damaged. A copy would get a valid
/// checksum (R4).
pub(crate) fn must_note_loss(is_damaged: bool) -> bool {
    is_damaged && !mutant!("fresh checksum for damage")
}

/// Returns the bytes of a record's copy: the same, with the value's first checksum. A fresh one would make a damaged value look whole
/// (R4).
pub(crate) fn copied(record: &[u8], head_len: usize) -> Cow<'_, [u8]> {
    if mutant!("fresh checksum for damage") {
        let crc = record.get(head_len..).map_or(0, crc32fast::hash);
        let mut copy = record.to_vec();
        put_at(&mut copy, 4, &crc.to_le_bytes());
        return Cow::Owned(copy);
    }
    Cow::Borrowed(record)
}
