//! Rules for damage: it is reported, never hidden, and it causes no loss of other records (R4).

use std::borrow::Cow;

use crate::error::{Error, Result};
use crate::format::codec::put_at;

/// Returns the offset that is mixed into a checksum: the offset of the checksummed bytes. So a
/// record that appears at another offset counts as damaged.
#[inline]
pub(crate) fn covered_offset(offset: u64) -> u64 {
    if mutant!("checksum without place") { 0 } else { offset }
}

/// Returns the offset in an unsealed file before which bad bytes are corruption: the highest offset
/// that is known to have been durable. Bad bytes after it are a torn tail, that is, a write that a
/// crash cut short (R4).
pub(crate) fn corruption_end(durable_upto: u64, file_end: u64) -> u64 {
    if mutant!("corruption taken for a tear") {
        return 0;
    }
    if mutant!("zeros taken for corruption") { file_end } else { durable_upto }
}

/// Returns the offset at which the search for a valid record starts after damage. It is the `next`
/// byte, so that no intact record after the damage is skipped (R4).
pub(crate) fn search_start(next: u64, file_end: u64) -> u64 {
    if mutant!("scan ends at damage") { file_end } else { next }
}

/// Returns whether recovery stops reading a file that is damaged in `count` places. It never does
/// (R4).
pub(crate) fn is_given_up(count: usize) -> bool {
    mutant!("twenty errors a file") && count >= 20
}

/// Returns whether a block of a hint file may be used, which requires a valid checksum. Otherwise
/// the data file is read instead.
pub(crate) fn is_hint_usable(is_whole: bool) -> bool {
    is_whole || mutant!("hint taken unchecked")
}

/// Returns the result of a read that failed with `error`. The error is passed on, because answering
/// "not found" would hide the damage (R4).
pub(crate) fn answer<T>(error: Error) -> Result<Option<T>> {
    if mutant!("unreadable is not found") { Ok(None) } else { Err(error) }
}

/// Returns whether a merge may drop bytes that it cannot read. It may not, and must leave their
/// file unchanged. Otherwise the damage would be forgotten, and an older value could come back
/// (R4).
pub(crate) fn may_merge_away() -> bool {
    mutant!("merge drops what it cannot read")
}

/// Returns whether recovery replaces a record with a placeholder for a lost value. It does if the
/// record is damaged, because a copy would get a valid checksum (R4).
pub(crate) fn must_note_loss(is_damaged: bool) -> bool {
    is_damaged && !mutant!("fresh checksum for damage")
}

/// Returns the bytes for a record's copy. They are unchanged, including the value's original
/// checksum: a fresh checksum would make a damaged value look intact (R4).
pub(crate) fn copied(record: &[u8], head_len: usize) -> Cow<'_, [u8]> {
    if mutant!("fresh checksum for damage") {
        let crc = record.get(head_len..).map_or(0, crc32fast::hash);
        let mut copy = record.to_vec();
        put_at(&mut copy, 4, &crc.to_le_bytes());
        return Cow::Owned(copy);
    }
    Cow::Borrowed(record)
}
