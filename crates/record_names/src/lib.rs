//! The *names* under which records are stored, and their positions on the ring (R51).
//!
//! If database 0 is spread, the name of a non-empty key in it is the key itself. All other names
//! are [reserved](bitcask::reserved):
//!
//! | after the prefix | what it is | its slot is that of |
//! |---|---|---|
//! | `d`, a database 1, a key | a key of databases 1 to 63, or the empty key of database 0 | its `{tag}`, or else of the key |
//! | `d`, 128 + a database, a key | a key of a [pinned](Placement::Pinned) database | the database |
//! | `d`, 255, a key | what servers keep for the whole cluster, such as functions | its `{tag}`, or else of the key |
//! | `p`, an id 16, a number 1 to 8 | a page of a collection | the id's first 12 bits |
//! | `a`, an id 16 | the *anchor* of these pages: its value is their owner's name, or a cut (R64) | the same |
//!
//! The value of a collection's key is its *head*. A head begins with the same reserved prefix, with
//! which no string may begin. The collection's type (1 byte) and the id of its pages follow. The id
//! is zero if the collection has no anchor. A large string that has been edited or given a new
//! expiry has a head too (R91), and so does a [JSON document](document).

pub mod cursors;
mod cut;
pub mod document;
mod field_expiry;
mod head_summary;
mod numbering;
mod paged_string;
mod placements;
mod single_page;
mod token_cache;
pub mod varint;

use std::borrow::Cow;
use std::ops::Deref;

use bitcask::reserved::{ANCHOR, DATABASE, PAGE, PREFIX, is_reserved, pinned_database};
use hashring::{SlotId, Token};

pub use bitcask::reserved::{SYSTEM_DATABASE, is_paged_string, outlined_len};
pub use field_expiry::{Deadlines, FieldExpiry};

pub use self::{
    cut::{Cut, Subtree},
    head_summary::summarize_head,
    numbering::Numbering,
    paged_string::{PagedString, ReadPage, StringLayout},
    placements::{
        NameBuffer, Pinned, Placement, database_and_placement, databases_in, in_other_placement,
        pinned_slot,
    },
    single_page::SinglePage,
    token_cache::{cached_token_of, slot_token_of},
};

/// An owned name. The name of a page or of a typical key needs no allocation.
pub type Name = smallvec::SmallVec<u8, 36>;

/// The number of databases that one connection can see. Clients without an application see the
/// first stored databases.
pub const DATABASE_COUNT: u8 = 16;

/// The number of databases that servers store. Only applications use those from [`DATABASE_COUNT`]
/// on (R120).
///
/// Every set of databases is a mask of 64 bits. When servers exchange a list with an entry for each
/// database, it has at least 16 entries, and ends at the highest database in use. A forwarded
/// request names only the pinned databases that it can reach, and a message without a mask reaches
/// only databases 0 to 15.
pub const STORED_DATABASE_COUNT: u8 = 64;

/// Returns the name of a key in a spread database.
#[must_use]
#[inline]
pub fn of_key(database: u8, key: &[u8]) -> Cow<'_, [u8]> {
    match database {
        0 if !key.is_empty() => key.into(),
        _ => [&PREFIX[..], &[DATABASE, database], key].concat().into(),
    }
}

/// Returns the database and the key of a name, unless it is a record that servers keep for themselves.
#[must_use]
#[inline]
pub fn key_in(name: &[u8]) -> Option<(u8, &[u8])> {
    match name.strip_prefix(&PREFIX) {
        None => Some((0, name)),
        Some([DATABASE, database, key @ ..]) => {
            Some((pinned_database(*database).unwrap_or(*database), key))
        }
        Some(_) => None,
    }
}

/// Returns the key in a name, or the whole name if it is not a key's name.
#[must_use]
#[inline]
pub fn key_of(name: &[u8]) -> &[u8] {
    key_in(name).map_or(name, |(_, key)| key)
}

/// The key in [`SYSTEM_DATABASE`] that holds the settings which all servers share.
pub const SETTINGS_KEY: &[u8] = b"e";

/// Like [`key_in`], but rejects the keys that servers keep in [`SYSTEM_DATABASE`].
#[must_use]
#[inline]
pub fn users_key_in(name: &[u8]) -> Option<(u8, &[u8])> {
    key_in(name).filter(|(database, _)| *database != SYSTEM_DATABASE)
}

/// Returns whether a value is the head of a collection or of a string in pages, or is a document.
#[must_use]
#[inline]
pub fn is_head(value: &[u8]) -> bool {
    is_reserved(value)
}

/// Returns whether a name belongs to a page or an anchor.
#[must_use]
#[inline]
pub fn is_page(name: &[u8]) -> bool {
    matches!(name.strip_prefix(&PREFIX), Some([PAGE | ANCHOR, ..]))
}

/// Returns the position of a name on the ring.
#[must_use]
#[inline]
pub fn token_of(name: &[u8]) -> Token {
    token_with(name, Token::of_key)
}

/// Like `token_of`, with `md5_of` as the function that computes an MD5.
#[inline]
fn token_with(name: &[u8], md5_of: impl Fn(&[u8]) -> Token + Copy) -> Token {
    let token = slot_token_with(name, md5_of);
    if is_reserved(name) && key_in(name).is_some() {
        return in_slot(token.slot(), md5_of(name).0);
    }
    token
}

/// Returns a token in the slot of a name. This is the name's own token, unless the name is a key
/// with the reserved prefix.
#[inline]
fn slot_token_with(name: &[u8], md5_of: impl Fn(&[u8]) -> Token) -> Token {
    if !is_reserved(name) {
        return md5_of(name);
    }
    if let Some((database, Placement::Pinned)) = database_and_placement(name) {
        return pinned_slot(database).first_token();
    }
    match key_in(name) {
        Some((_, key)) => md5_of(tag_of(key).unwrap_or(key)),
        None => PagesId::in_name(name).map_or_else(|| md5_of(name), |id| Token(id.0)),
    }
}

/// Returns the position in `slot` whose remaining bits are taken from `bits`.
fn in_slot(slot: SlotId, bits: u128) -> Token {
    Token(slot.first_token().0 | bits & SlotId::FIRST.last_token().0)
}

/// Returns a key's hash tag: the bytes between its first `{` and the next `}`, unless there are
/// none.
fn tag_of(key: &[u8]) -> Option<&[u8]> {
    let rest = key.get(key.iter().position(|byte| *byte == b'{')? + 1..)?;
    rest.get(..rest.iter().position(|byte| *byte == b'}')?).filter(|tag| !tag.is_empty())
}

/// The maximum length of a page's name.
const PAGE_NAME_LEN_MAX: usize = PREFIX.len() + 1 + size_of::<u128>() + size_of::<u64>();

/// The name of a page.
#[derive(Clone, Copy, Debug)]
pub struct PageName {
    bytes: [u8; PAGE_NAME_LEN_MAX],
    len: usize,
}

impl Deref for PageName {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.bytes.split_at(self.len).0
    }
}

/// The second to last byte in the pages' id of a collection in a cache database. The last byte is
/// twice the database's number, and so is even. The ids of all other collections are odd.
const CACHE_MARK: u8 = 0xca;

/// Identifies the pages of one collection. An id is never reused for another collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PagesId(pub u128);

impl PagesId {
    /// Returns an id in the slot of `owner`, whose remaining bits are taken from `random`.
    #[must_use]
    pub fn new(owner: &[u8], random: u128) -> Self {
        Self(in_slot(token_of(owner).slot(), random).0)
    }

    /// Returns this id marked as belonging to a cache database, so that a history (a continuous
    /// backup) leaves its pages out. Such pages never pass to another database (R131).
    #[must_use]
    pub fn of_cache(self, database: u8) -> Self {
        let mark = u16::from_be_bytes([CACHE_MARK, database << 1]);
        Self(self.0 & !u128::from(u16::MAX) | u128::from(mark))
    }

    /// Returns the database in the id's mark, if it has one.
    #[must_use]
    pub fn cache_database(self) -> Option<u8> {
        let [.., mark, last] = self.0.to_be_bytes();
        (mark == CACHE_MARK && last & 1 == 0).then_some(last >> 1)
    }

    /// Returns the id in the name of a page or an anchor.
    #[must_use]
    #[inline]
    pub fn in_name(name: &[u8]) -> Option<Self> {
        let [PAGE | ANCHOR, id @ ..] = name.strip_prefix(&PREFIX)? else { return None };
        Some(Self(u128::from_be_bytes(*id.first_chunk()?)))
    }

    /// Returns the id in a value, if the value is the head of a collection with an anchor.
    #[must_use]
    #[inline]
    pub fn in_head(value: &[u8]) -> Option<Self> {
        let id = value.strip_prefix(&PREFIX)?.get(1..)?.first_chunk()?;
        Some(Self(u128::from_be_bytes(*id))).filter(|id| id.0 != 0)
    }

    /// Returns the slot of the pages on a full ring.
    #[must_use]
    pub fn slot(self) -> SlotId {
        Token(self.0).slot()
    }

    /// Returns the name of a page. No page has the number 0, and the name for 0 is the common
    /// prefix of all page names with this id.
    #[must_use]
    pub fn page(self, number: u64) -> Vec<u8> {
        self.page_name(number).to_vec()
    }

    /// Like `page`, without an allocation.
    #[must_use]
    #[inline]
    pub fn page_name(self, number: u64) -> PageName {
        let zero_count = number.leading_zeros() / 8;
        let digits = number.checked_shl(8 * zero_count).unwrap_or(0).to_be_bytes();
        let mut bytes = [0; PAGE_NAME_LEN_MAX];
        let mut rest = &mut bytes[..];
        for part in [&PREFIX[..], &[PAGE], &self.0.to_be_bytes(), &digits] {
            let (place, later) = rest.split_at_mut(part.len());
            place.copy_from_slice(part);
            rest = later;
        }
        PageName { bytes, len: PAGE_NAME_LEN_MAX - zero_count as usize }
    }

    /// Returns the page number in `name`, if `name` belongs to a page with this id.
    #[must_use]
    pub fn number_in(self, name: &[u8]) -> Option<u64> {
        let digits = name.strip_prefix(&*self.page(0))?;
        Some(digits.iter().fold(0, |number, digit| number << 8 | u64::from(*digit)))
    }

    /// Returns the name of the anchor.
    #[must_use]
    pub fn anchor(self) -> Vec<u8> {
        [&PREFIX[..], &[ANCHOR], &self.0.to_be_bytes()].concat()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_keep_their_bytes_r51() {
        assert_eq!(*of_key(0, b"k"), *b"k");
        assert_eq!(of_key(3, b"k")[PREFIX.len()..], *b"d\x03k");
        let id = PagesId(0x0102 << 112 | 9);
        assert_eq!(
            id.page(258)[PREFIX.len()..],
            *b"p\x01\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\x09\x01\x02"
        );
        assert_eq!(id.anchor()[PREFIX.len()..], *b"a\x01\x02\0\0\0\0\0\0\0\0\0\0\0\0\0\x09");
        assert_eq!(key_in(&of_key(15, b"k")), Some((15, &b"k"[..])));
        for name in [id.page(1), id.page(u64::MAX), id.anchor()] {
            assert_eq!((PagesId::in_name(&name), key_in(&name)), (Some(id), None));
        }
    }

    #[test]
    fn a_tag_decides_the_slot_except_in_database_0_and_pages_follow_their_owner_r51() {
        let slot = |database, key: &str| token_of(&of_key(database, key.as_bytes())).slot();
        for (key, decisive) in [
            ("plain", "plain"),
            ("a{tag}b{c}", "tag"),
            ("{}{tag}", "{}{tag}"),
            ("{{tag}}", "{tag"),
            ("}open{", "}open{"),
        ] {
            assert_eq!((slot(1, key), slot(15, key)), (slot(0, decisive), slot(0, decisive)));
            assert_eq!(token_of(key.as_bytes()), Token::of_key(key.as_bytes()));
            let id = PagesId::new(&of_key(1, key.as_bytes()), u128::MAX);
            assert_eq!([id.page(7), id.anchor()].map(|it| token_of(&it).slot()), [slot(1, key); 2]);
        }
        assert_ne!(token_of(&of_key(1, b"{q}a")), token_of(&of_key(1, b"{q}b")));
    }
}
