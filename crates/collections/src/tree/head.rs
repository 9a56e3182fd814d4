//! The head of a collection: the value of its key.
//!
//! ```text
//! the reserved prefix 12 | type 1 | id of its pages 16 | highest page number | number of pages | meta | root | root
//! ```
//!
//! The last three stand behind their lengths. A small collection has no pages, and its id is zero.
//! A hash with expiring fields has a type of its own and always an id, and adds its [`FieldExpiry`].
//! A list with elements in its [`Buffers`] has a type of its own too, and adds these.

use std::sync::Arc;

use bitcask::reserved::{BUFFERED_LIST, EXPIRING_HASH, PAGED_STRING, PREFIX};
use names::varint::{put_bytes, put_number, take_bytes, take_number};
use names::{FieldExpiry, PagesId};
use smallvec::SmallVec;

use super::buffers::Buffers;
use super::node::Node;
use super::node_cache::{NodeCache, ROOT_NUMBERS};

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
    /// A large string that has been edited, or has got a new expiry (R91).
    String = PAGED_STRING as isize,
}

/// Each type with its name, and the encodings of Redis without and with meta bytes.
const KINDS: [(Kind, &str, [&str; 2]); 6] = [
    (Kind::List, "list", ["quicklist"; 2]),
    (Kind::Hash, "hash", ["listpack", "hashtable"]),
    (Kind::Set, "set", ["intset", "hashtable"]),
    (Kind::SortedSet, "zset", ["listpack", "skiplist"]),
    (Kind::Stream, "stream", ["stream"; 2]),
    (Kind::String, "string", ["raw"; 2]),
];

/// About the most bytes of a head besides its meta bytes, roots and buffers.
const FIXED_LEN_MAX: usize = 48;

/// A few bytes for a collection's type. Only a stream has more than fit without an allocation.
pub type Meta = SmallVec<u8, 16>;

/// A head.
#[derive(Debug)]
pub struct Head {
    /// The collection's type.
    pub kind: Kind,
    pub(crate) id: Option<PagesId>,
    pub(crate) last_page: u64,
    /// How many pages the collection has.
    pub page_count: u64,
    pub(crate) meta: Meta,
    pub(crate) roots: [Arc<Node>; 2],
    pub(crate) expiry: Option<FieldExpiry>,
    pub(crate) buffers: Buffers,
}

impl Head {
    /// Returns the head of a collection without elements.
    pub(crate) fn new(kind: Kind) -> Self {
        let meta = Meta::new();
        let roots = [Node::empty(), Node::empty()];
        let buffers = Buffers::default();
        Self { kind, id: None, last_page: 0, page_count: 0, meta, roots, expiry: None, buffers }
    }

    /// Returns the head that a value is, if it is one.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let (number, rest) = value.strip_prefix(&PREFIX)?.split_first()?;
        let kind = match *number {
            EXPIRING_HASH => Kind::Hash,
            BUFFERED_LIST => Kind::List,
            number => KINDS.iter().map(|it| it.0).find(|kind| *kind as u8 == number)?,
        };
        let rest = &mut rest.get(size_of::<PagesId>()..)?;
        let (last_page, page_count) = (take_number(rest)?, take_number(rest)?);
        let meta = Meta::from(take_bytes(rest)?);
        let id = PagesId::in_head(value);
        // A head without an id has only leaves, which the cache does not keep.
        let mut take_root =
            |number| NodeCache::parse(id.unwrap_or(PagesId(0)), number, take_bytes(rest)?);
        let roots = [take_root(ROOT_NUMBERS[0])?, take_root(ROOT_NUMBERS[1])?];
        let (expiry, buffers) = match *number {
            BUFFERED_LIST => (None, Buffers::parse(rest)?),
            _ => (FieldExpiry::parse(rest), Buffers::default()),
        };
        Some(Self { kind, id, last_page, page_count, meta, roots, expiry, buffers })
    }

    /// Returns how many elements are stored.
    #[inline]
    pub fn element_count(&self) -> usize {
        let [main, _] = &self.roots;
        main.count() + self.buffers.count()
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let id = self.id.map_or(0, |id| id.0).to_be_bytes();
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
        out.extend_from_slice(&id);
        [self.last_page, self.page_count].into_iter().for_each(|it| put_number(it, &mut out));
        put_bytes(&self.meta, &mut out);
        for root in &self.roots {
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

    /// Returns the name of its type, and that of the encoding which Redis would use.
    pub fn names(&self) -> (&'static str, &'static str) {
        if self.expiry.is_some() && self.meta.is_empty() {
            return ("hash", "listpackex");
        }
        let row = KINDS.iter().find(|row| row.0 == self.kind);
        row.map_or(("", ""), |(_, name, [compact, other])| {
            (name, if self.meta.is_empty() { compact } else { other })
        })
    }
}
