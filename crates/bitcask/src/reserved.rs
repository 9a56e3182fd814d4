//! Reserved keys, which servers use for their own data, such as the votes of transactions.
//!
//! Users' keys can be any bytes, so no short prefix is free. A reserved key therefore begins with
//! 96 random bits, which no key contains by accident. Its record is appended, replicated, merged
//! and backed up like any other, but no client may use the key. The configured length limits do not
//! apply to the key and its value; only the format's ceilings do. The first reserved key raises the
//! folder's version to `RCMANI4`, which earlier programs refuse.
//!
//! The byte after the prefix identifies three special kinds of reserved key: keys of databases
//! other than 0, *pages*, which hold the elements of collections, and *anchors*, which link pages
//! to their collection's key. The engine counts these, and lists them on request. A *value* with
//! the prefix is the head of a collection, and its length too is limited only by the format's
//! ceiling. These keys and values need `RCMANI5`.

use std::sync::LazyLock;

/// The first bytes of every reserved key. The first byte never occurs in UTF-8 text.
pub const PREFIX: [u8; 12] = *b"\xff\x9c\xd3\x47\xb1\x6e\xe8\x2a\x95\xc4\x7b\xf6";

/// The key of a slot's *clearing*: [`PREFIX`] and `x`. Its tombstone acts as a tombstone for every
/// unreserved key of the slot, so publishing it deletes all their records with lower lsns (R50). It
/// is never swept.
pub const CLEARING: &[u8] = b"\xff\x9c\xd3\x47\xb1\x6e\xe8\x2a\x95\xc4\x7b\xf6x";

/// [`CLEARING`] followed by the number of each database. These keys need `RCMANI7`.
static NUMBERED_CLEARINGS: LazyLock<Vec<Vec<u8>>> =
    LazyLock::new(|| (0..=u8::MAX).map(|database| [CLEARING, &[database]].concat()).collect());

/// Returns the key of the clearing that deletes the keys of `database`.
#[must_use]
pub fn clearing_of(database: u8) -> &'static [u8] {
    match NUMBERED_CLEARINGS.get(usize::from(database)) {
        Some(key) if database > 0 => key,
        _ => CLEARING,
    }
}

/// Returns the key of the clearing that covers `key`, if `key` belongs to a user.
#[must_use]
pub fn clearing_over(key: &[u8]) -> Option<&'static [u8]> {
    match Space::of(key) {
        Space::Database(database) if !key.is_empty() => Some(clearing_of(database)),
        _ => None,
    }
}

/// Returns the database that `key` clears, if it is the key of a clearing.
#[must_use]
#[inline]
pub fn cleared_database(key: &[u8]) -> Option<u8> {
    match key.strip_prefix(CLEARING)? {
        [] => Some(0),
        [database @ 1..=u8::MAX] => Some(*database),
        _ => None,
    }
}

/// Returns whether a key is that of a clearing.
#[must_use]
#[inline]
pub fn is_clearing(key: &[u8]) -> bool {
    cleared_database(key).is_some()
}

/// Returns whether a key is reserved.
#[must_use]
#[inline]
pub fn is_reserved(key: &[u8]) -> bool {
    key.first_chunk() == Some(&PREFIX)
}

/// The byte after the prefix in a key of a database other than 0. The database's number follows.
pub const DATABASE: u8 = b'd';
/// The database in which servers keep cluster-wide data. Its keys do not count as users' keys.
pub const SYSTEM_DATABASE: u8 = u8::MAX;
/// A key of a *pinned* database (one that lives in a single shard) stores the database's number
/// plus this offset. Such keys need `RCMANI8`. The engine counts, lists and clears them like any
/// other key of that database.
pub const PINNED: u8 = 128;
/// The stored number of the last database that can be pinned.
const PINNED_LAST: u8 = PINNED + 63;
/// The keys and clearings of this database and of all higher ones need `RCMANI9`.
pub(crate) const FIRST_HIGH_DATABASE: u8 = 16;

/// Returns the database that a stored number refers to, if the number marks it as pinned.
#[must_use]
#[inline]
pub fn pinned_database(stored: u8) -> Option<u8> {
    if (PINNED..=PINNED_LAST).contains(&stored) { Some(stored - PINNED) } else { None }
}

/// Returns whether a key belongs to a pinned database.
pub(crate) fn is_pinned(key: &[u8]) -> bool {
    matches!(key.strip_prefix(&PREFIX), Some([DATABASE, PINNED..=PINNED_LAST, ..]))
}

/// The byte after the prefix in the key of a page.
pub const PAGE: u8 = b'p';
/// The byte after the prefix in the key of an anchor. An id of 16 bytes follows.
pub const ANCHOR: u8 = b'a';

/// The byte after the prefix in the head of a hash with expiring fields, which needs `RCMANI6`.
pub const EXPIRING_HASH: u8 = 6;

pub(crate) fn has_expiring_fields(value: &[u8]) -> bool {
    matches!(value.strip_prefix(&PREFIX), Some([EXPIRING_HASH, ..]))
}

/// The byte after the prefix in the head of a string that is stored in pages, which needs
/// `RCMANI7`.
pub const PAGED_STRING: u8 = 7;

/// Returns whether a value is the head of a string that is stored in pages.
#[must_use]
#[inline]
pub fn is_paged_string(value: &[u8]) -> bool {
    is_reserved(value) && value.get(PREFIX.len()) == Some(&PAGED_STRING)
}

/// The byte after the prefix in the head of a list that buffers elements outside its tree, which
/// needs `RCMANI7`.
pub const BUFFERED_LIST: u8 = 8;

pub(crate) fn is_buffered_list(value: &[u8]) -> bool {
    matches!(value.strip_prefix(&PREFIX), Some([BUFFERED_LIST, ..]))
}

/// The byte after the prefix in a JSON document, which needs `RCMANIA`.
pub const DOCUMENT: u8 = b'j';

/// Returns whether a value is a JSON document.
#[must_use]
#[inline]
pub fn is_document(value: &[u8]) -> bool {
    is_reserved(value) && value.get(PREFIX.len()) == Some(&DOCUMENT)
}

/// The byte after the prefix in an *outline*, which a reader gets instead of a long string if it
/// needs only the length. The length follows as 4 little-endian bytes. An outline is never stored
/// as a record's value.
const OUTLINE: u8 = 0x7f;

/// Returns the outline of a string of `len` bytes.
pub(crate) fn outline_of(len: u32) -> Vec<u8> {
    [&PREFIX[..], &[OUTLINE], &len.to_le_bytes()].concat()
}

/// Returns the string length in `value`, if `value` is an outline.
#[must_use]
#[inline]
pub fn outlined_len(value: &[u8]) -> Option<usize> {
    let len = value.strip_prefix(&PREFIX)?.strip_prefix(&[OUTLINE])?;
    Some(u32::from_le_bytes(len.try_into().ok()?) as usize)
}

/// The bytes before the user's key, in a key of a database other than 0.
pub const DATABASE_PREFIX_LEN: usize = PREFIX.len() + 2;

/// The kind of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Space {
    /// A user's key in this database. All of these are reserved keys, except those of database 0
    /// that are neither pinned nor empty.
    Database(u8),
    Page,
    Anchor,
    /// A vote, a recorded reply or the like.
    Internal,
}

impl Space {
    #[inline]
    pub(crate) fn of(key: &[u8]) -> Self {
        match key.split_first_chunk().filter(|(prefix, _)| **prefix == PREFIX) {
            None => Self::Database(0),
            Some((_, [DATABASE, SYSTEM_DATABASE, ..])) => Self::Internal,
            Some((_, [DATABASE, stored @ PINNED..=PINNED_LAST, ..])) => {
                Self::Database(stored - PINNED)
            }
            Some((_, [DATABASE, database @ 1..=u8::MAX, ..])) => Self::Database(*database),
            Some((_, [DATABASE, 0])) => Self::Database(0),
            Some((_, [PAGE, ..])) => Self::Page,
            Some((_, [ANCHOR, ..])) => Self::Anchor,
            Some(_) => Self::Internal,
        }
    }
}
