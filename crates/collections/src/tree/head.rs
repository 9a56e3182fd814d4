//! The head of a collection: the value of its key.
//!
//! ```text
//! the reserved prefix 12 | type 1 | id of its pages 16 | highest page number | number of pages | meta | root | root
//! ```
//!
//! The last three fields are prefixed with their lengths. A small collection has no pages, and its
//! id is zero. A hash with expiring fields has its own type, always has an id, and appends its
//! [`FieldExpiry`]. A list with elements in its [`Buffers`] also has its own type, and appends the
//! buffers.

use bitcask::reserved::{BUFFERED_LIST, EXPIRING_HASH, PAGED_STRING, PREFIX};
use record_names::varint::{put_bytes, put_number, take_bytes, take_number};
use record_names::{FieldExpiry, PagesId};
use smallvec::SmallVec;

use super::buffers::Buffers;
use super::node_cache::{NodeCache, ROOT_NUMBERS};
use super::shared_node::SharedNode;

/// The type of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A list.
    List = 1,
    /// A hash.
    Hash = 2,
    /// A set.
    Set = 3,
    /// A sorted set.
    SortedSet = 4,
    /// A stream.
    Stream = 5,
    /// A large string that has been edited, or whose expiry has changed (R91).
    String = PAGED_STRING as isize,
}

/// Each type with its name, and the names of Redis's encodings for a head without and with meta
/// bytes.
const KINDS: [(Kind, &str, [&str; 2]); 6] = [
    (Kind::List, "list", ["quicklist"; 2]),
    (Kind::Hash, "hash", ["listpack", "hashtable"]),
    (Kind::Set, "set", ["intset", "hashtable"]),
    (Kind::SortedSet, "zset", ["listpack", "skiplist"]),
    (Kind::Stream, "stream", ["stream"; 2]),
    (Kind::String, "string", ["raw"; 2]),
];

/// The approximate maximum size of a head without its meta bytes, roots and buffers.
const FIXED_LEN_MAX: usize = 48;

/// A few bytes of type-specific metadata. A stream has the most: two ids and two counts.
pub(crate) type Meta = SmallVec<u8, 48>;

/// The facts that a head reveals about a collection without opening it.
#[derive(Debug)]
pub struct Head {
    /// The collection's type.
    pub kind: Kind,
    /// How many pages the collection has.
    pub page_count: u64,
    pub(crate) has_meta: bool,
    pub(crate) main: SharedNode,
    pub(crate) has_expiring_fields: bool,
    pub(crate) buffered_count: usize,
}

/// The parts of a head. The roots and buffers are raw bytes in a head that was read, and decoded
/// values in a head that is to be written.
#[derive(Clone, Copy)]
pub(crate) struct HeadParts<'h, Root, Ends> {
    pub(crate) kind: Kind,
    pub(crate) id: Option<PagesId>,
    pub(crate) last_page: u64,
    pub(crate) page_count: u64,
    pub(crate) meta: &'h [u8],
    pub(crate) roots: [Root; 2],
    pub(crate) expiry: Option<FieldExpiry>,
    pub(crate) buffers: Ends,
}

/// A head as it is read, with its roots and buffers still encoded.
pub(crate) type StoredHead<'h> = HeadParts<'h, &'h [u8], Option<&'h [u8]>>;

impl<'h> StoredHead<'h> {
    /// Returns the head of a collection without elements.
    #[inline]
    pub(crate) fn new(kind: Kind) -> Self {
        Self {
            kind,
            id: None,
            last_page: 0,
            page_count: 0,
            meta: &[],
            roots: [&[0]; 2],
            expiry: None,
            buffers: None,
        }
    }

    /// Returns the parts of a value, if it is a head.
    #[inline(always)]
    pub(crate) fn parse(value: &'h [u8]) -> Option<Self> {
        let (number, rest) = value.strip_prefix(&PREFIX)?.split_first()?;
        let kind = match *number {
            EXPIRING_HASH => Kind::Hash,
            BUFFERED_LIST => Kind::List,
            number => KINDS.iter().map(|it| it.0).find(|kind| *kind as u8 == number)?,
        };
        let rest = &mut rest.get(size_of::<PagesId>()..)?;
        let last_page = take_number(rest)?;
        let page_count = take_number(rest)?;
        let meta = take_bytes(rest)?;
        let roots = [take_bytes(rest)?, take_bytes(rest)?];
        let (expiry, buffers) = match *number {
            BUFFERED_LIST => (None, Some(*rest)),
            _ => (FieldExpiry::parse(rest), None),
        };
        let id = PagesId::in_head(value);
        Some(Self { kind, id, last_page, page_count, meta, roots, expiry, buffers })
    }

    /// Decodes the roots. Returns `None` if they are malformed.
    #[inline(always)]
    pub(crate) fn decode_roots(&self) -> Option<[SharedNode; 2]> {
        // A head without an id has only leaves, which the cache does not keep.
        let id = self.id.unwrap_or(PagesId(0));
        let [main, second] = self.roots;
        let main = NodeCache::parse(id, ROOT_NUMBERS[0], main)?;
        Some([main, NodeCache::parse(id, ROOT_NUMBERS[1], second)?])
    }

    /// Decodes the buffers. Returns `None` if they are malformed.
    #[inline(always)]
    pub(crate) fn decode_buffers(&self) -> Option<Buffers> {
        self.buffers.map_or_else(|| Some(Buffers::default()), Buffers::parse)
    }
}

impl HeadParts<'_, &SharedNode, &Buffers> {
    /// Returns the value of the collection's key.
    #[inline]
    pub(crate) fn to_bytes(self) -> Vec<u8> {
        let number = if self.expiry.is_some() {
            EXPIRING_HASH
        } else if self.buffers.count() > 0 {
            BUFFERED_LIST
        } else {
            self.kind as u8
        };
        let roots_len: usize = self.roots.iter().map(|root| root.stored_len()).sum();
        let len = FIXED_LEN_MAX + self.meta.len() + roots_len + self.buffers.len();
        let mut out = Vec::with_capacity(len);
        out.extend_from_slice(&PREFIX);
        out.push(number);
        out.extend_from_slice(&self.id.map_or(0, |id| id.0).to_be_bytes());
        put_number(self.last_page, &mut out);
        put_number(self.page_count, &mut out);
        put_bytes(self.meta, &mut out);
        for root in self.roots {
            put_number(root.stored_len() as u64, &mut out);
            root.write(&mut out);
        }
        if let Some(expiry) = self.expiry {
            out.append(&mut expiry.to_bytes());
        } else if number == BUFFERED_LIST {
            self.buffers.write(&mut out);
        }
        out
    }
}

impl Head {
    /// Parses a value as a head. Returns `None` if it is not one.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let stored = StoredHead::parse(value)?;
        let [main, _] = stored.decode_roots()?;
        Some(Self {
            kind: stored.kind,
            page_count: stored.page_count,
            has_meta: !stored.meta.is_empty(),
            main,
            has_expiring_fields: stored.expiry.is_some(),
            buffered_count: stored.decode_buffers()?.count(),
        })
    }

    /// Returns how many elements are stored.
    #[inline]
    pub fn element_count(&self) -> usize {
        self.main.count() + self.buffered_count
    }

    /// Returns the name of the collection's type, and the name of the encoding that Redis would
    /// use.
    pub fn names(&self) -> (&'static str, &'static str) {
        if self.has_expiring_fields && !self.has_meta {
            return ("hash", "listpackex");
        }
        let row = KINDS.iter().find(|row| row.0 == self.kind);
        row.map_or(("", ""), |(_, name, [compact, other])| {
            (name, if self.has_meta { other } else { compact })
        })
    }
}
