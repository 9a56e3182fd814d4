//! The byte layout of a keydir entry in a part's arena, the buffer that holds all its entries.
//!
//! ```text
//! 0 lsn 8 | 8 file 4 | 12 offset 4 | 16 record length and flags 4 | 20 older values 2 | 22 use 2 | 24 key length 2 | 26 key | [expiry 8]
//! ```
//!
//! A key takes 26 bytes plus its length in the arena, and 5.7 to 11.4 bytes in the index (5 bytes
//! per bucket, 7/16 to 7/8 full). A key whose value has ever had an expiry time takes 8 bytes more.

use crate::format::codec::{Reader, put_at};
use crate::format::file_id::FileId;
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::reserved::Space;
use crate::rules::{clearings, tombstones};

/// Bytes of an entry before its key.
pub(crate) const ENTRY_LEN: usize = 26;
/// Bytes that a key takes in the index, on average.
pub(crate) const INDEX_ENTRY_LEN: usize = 9;
pub(super) const EXPIRY_LEN: usize = 8;
pub(super) const FLAGS_AT: usize = 16;
pub(super) const OLDER_COUNT_AT: usize = 20;
pub(super) const STAMP_AT: usize = 22;
pub(super) const OLDER_COUNT_MANY: u16 = u16::MAX;
const TOMBSTONE: u32 = 1 << 31;
const EXPIRY: u32 = 1 << 30;
pub(super) const VACANT: u32 = 1 << 29;
/// The entry has space for an expiry time.
pub(super) const WIDE: u32 = 1 << 28;
const RECORD_LEN: u32 = (1 << 28) - 1;

pub(super) fn encode(entry: &Entry, is_wide: bool) -> [u8; OLDER_COUNT_AT] {
    let mut flags = entry.record_len & RECORD_LEN;
    flags |= if is_wide { WIDE } else { 0 };
    flags |= if entry.is_tombstone { TOMBSTONE } else { 0 };
    flags |= if entry.has_expiry { EXPIRY } else { 0 };
    let mut bytes = [0; OLDER_COUNT_AT];
    put_at(&mut bytes, 0, &entry.lsn.0.to_le_bytes());
    put_at(&mut bytes, 8, &entry.file.0.to_le_bytes());
    put_at(&mut bytes, 12, &entry.offset.to_le_bytes());
    put_at(&mut bytes, FLAGS_AT, &flags.to_le_bytes());
    bytes
}

/// An entry, decoded from the arena.
#[derive(Clone, Copy)]
pub(super) struct Placed<'a> {
    pub(super) entry: Entry,
    pub(super) older_count: u16,
    /// When or how often the key was [used](super::uses).
    pub(super) stamp: u16,
    pub(super) is_vacant: bool,
    pub(super) key: &'a [u8],
    /// The bytes for the expiry time. Empty if the entry has no space for one.
    expiry: &'a [u8],
}

impl Placed<'_> {
    pub(super) fn len(&self) -> usize {
        ENTRY_LEN + self.key.len() + self.expiry.len()
    }

    pub(super) fn is_wide(&self) -> bool {
        !self.expiry.is_empty()
    }

    /// Returns when the value expires, or `u64::MAX` for never. Returns `None` if there is no
    /// value.
    pub(super) fn lives_until_ms(&self) -> Option<u64> {
        let expiry = Reader::new(self.expiry).u64().filter(|_| self.entry.has_expiry);
        (!self.is_vacant && !self.entry.is_tombstone).then(|| expiry.unwrap_or(u64::MAX))
    }

    /// Returns whether the entry is a tombstone that can be removed: it is below `floor`, and no
    /// file has an older value of its key.
    pub(super) fn is_unneeded(&self, floor: Lsn) -> bool {
        self.entry.is_tombstone
            && !self.is_vacant
            && tombstones::is_unneeded(self.entry.lsn, floor, self.older_count)
            && !clearings::is_never_swept(self.key)
    }
}

#[inline(always)]
pub(super) fn read_entry(arena: &[u8], at: usize) -> Option<Placed<'_>> {
    let (fixed, rest) = arena.get(at..)?.split_first_chunk::<ENTRY_LEN>()?;
    let mut reader = Reader::new(fixed);
    let lsn = Lsn(reader.u64()?);
    let file = FileId(reader.u32()?);
    let offset = reader.u32()?;
    let flags = reader.u32()?;
    let older_count = reader.u16()?;
    let stamp = reader.u16()?;
    let key_len = reader.u16()?;
    let mut reader = Reader::new(rest);
    let key = reader.bytes(usize::from(key_len))?;
    let expiry = reader.bytes(if flags & WIDE == 0 { 0 } else { EXPIRY_LEN })?;
    let entry = Entry {
        lsn,
        file,
        offset,
        record_len: flags & RECORD_LEN,
        is_tombstone: flags & TOMBSTONE != 0,
        has_expiry: flags & EXPIRY != 0,
        space: Space::of(key),
    };
    Some(Placed { entry, older_count, stamp, is_vacant: flags & VACANT != 0, key, expiry })
}

pub(super) fn key_at(arena: &[u8], place: u32) -> &[u8] {
    let parts = arena.get(place as usize..).and_then(<[u8]>::split_first_chunk::<ENTRY_LEN>);
    let Some(([.., low, high], rest)) = parts else { return &[] };
    rest.get(..u16::from_le_bytes([*low, *high]).into()).unwrap_or_default()
}
