//! A counted B-tree in pages, which holds the elements of all collections (R52).
//!
//! Its entries have a key and a value, and are ordered by key. Inner nodes count the elements below
//! each child, so an entry is also found by its position. A list has only empty keys.
//!
//! | file | what it does |
//! |---|---|
//! | `mod` | finds a key |
//! | `scan` | reads ranges |
//! | `seek` | finds many keys in ascending order |
//! | `edit` | inserts and removes, and splits and joins nodes |
//! | `ends` | adds entries at an end, a leaf at a time |
//! | `separators` | removes keys so that no inner node keeps their bytes |
//! | `node` | the bytes of a node |
//! | `shared_node` | shares a node, and reuses its memory |
//! | `node_cache` | keeps inner nodes ready for a search |
//! | `head` | the bytes of a collection's head, which has the roots |
//! | `buffers` | the format of the outermost elements in a list's head |
//! | `pages` | loads pages, and collects their changes |
//! | `page_map` | finds pages by their numbers |
//!
//! **No function returns an error.** If a page cannot be read, or memory is refused, the `Source`
//! records the failure. No page is loaded from then on, so each function returns at once, and the
//! caller must discard the result. A loop must therefore not wait for the tree to shrink or grow.
//!
//! **Owns** the stored form of heads and pages. `edit` splits and joins pages.
//!
//! **May call** only the `Source` of pages that it is given.

mod buffers;
mod edit;
mod ends;
mod head;
mod node;
mod node_cache;
mod page_map;
mod pages;
mod scan;
mod seek;
mod separators;
mod shared_node;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::ops::Range;

use smallvec::SmallVec;

pub(crate) use buffers::{Buffer, Buffers};
pub use ends::End;
pub use head::{Head, Kind};
pub(crate) use head::{HeadParts, Meta, StoredHead};
pub(crate) use node_cache::{NodeCache, ROOT_NUMBERS};
pub(crate) use pages::{Pages, Source};
pub(crate) use scan::RESULT_LEN_MAX;
pub(crate) use seek::Seeker;
pub(crate) use shared_node::SharedNode;

use node::Node;

/// A series of searches in key order reads ahead if it looks for more than one in this many
/// entries, because it then needs a large part of all leaves.
const DENSE_RATIO: usize = 32;

/// The number of levels in a tree with millions of entries.
const USUAL_LEVEL_COUNT: usize = 6;

/// The key of an entry. A typical member's key needs no allocation.
pub(crate) type Key = SmallVec<u8, 64>;

/// The inner nodes on a path, from the root on.
type Steps = SmallVec<Step, USUAL_LEVEL_COUNT>;

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// From the first entry on.
    Ascending,
    /// From the last entry on.
    Descending,
}

/// Identifies an entry, by its key or by its position.
#[derive(Clone, Copy, Debug)]
enum Place<'k> {
    Key(&'k [u8]),
    Index(usize),
}

/// A node on a path, and the index of the entry that the path takes there.
struct Step {
    node: SharedNode,
    index: usize,
}

/// The nodes from the root to a place. Any other change of the tree invalidates the path.
struct Path {
    inner: Steps,
    leaf: Step,
    /// The number of entries before the place.
    rank: usize,
}

impl Path {
    /// Returns the value of the entry at the path's end, if that entry has this key.
    fn value_of(&self, key: &[u8]) -> Option<&[u8]> {
        self.leaf.node.value_at(self.leaf.index, key)
    }
}

/// A tree. Its root is not a page, but is stored in the collection's head.
pub struct Tree<'s> {
    pub(crate) root: SharedNode,
    /// One of the [`ROOT_NUMBERS`].
    root_number: u64,
    pages: Pages<'s>,
    /// Whether a search reads ahead the pages that follow those it needs.
    is_reading_ahead: Cell<bool>,
}

impl Place<'_> {
    /// In an inner node, returns the index of the child that contains this place. In a leaf,
    /// returns the index of the first entry that is not before this place.
    fn index_in(self, node: &Node) -> usize {
        match (self, node.level) {
            (Self::Key(key), 0) => node.place_of(key),
            (Self::Key(key), _) => node.child_of(key),
            (Self::Index(index), 0) => index.min(node.entry_count()),
            (Self::Index(index), _) => node.child_at(index),
        }
    }

    /// Returns this place relative to a child that has `start` elements before it.
    fn after(self, start: usize) -> Self {
        if let Self::Index(index) = self { Self::Index(index - start) } else { self }
    }
}

impl<'s> Tree<'s> {
    #[inline]
    pub(crate) fn new(root: SharedNode, root_number: u64, pages: &Pages<'s>) -> Self {
        Self { root, root_number, pages: pages.clone(), is_reading_ahead: false.into() }
    }

    /// Returns the number of entries.
    #[inline]
    pub fn len(&self) -> usize {
        self.root.count()
    }

    /// Returns whether the tree has pages besides its root.
    #[inline]
    pub fn has_pages(&self) -> bool {
        self.root.level > 0
    }

    /// Returns the number of entries in the leaf that contains a position, without reading that
    /// leaf.
    pub(crate) fn leaf_count_at(&self, mut position: usize) -> usize {
        let mut node = self.root.clone();
        while node.level > 0 {
            let index = node.child_at(position);
            if node.level == 1 {
                return node.child(index).count;
            }
            position -= node.count_before(index);
            let Some(below) = self.pages.load(node.child(index), node.level) else { return 0 };
            node = below;
        }
        node.entry_count()
    }

    /// Returns the number of entries with lower keys, and the key's value if it has one.
    #[inline]
    pub fn find(&self, key: &[u8]) -> (usize, Option<Vec<u8>>) {
        let Some(path) = self.path_to(Place::Key(key)) else { return (0, None) };
        (path.rank, path.value_of(key).map(<[u8]>::to_vec))
    }

    /// Calls `read` with a key's value, if the key exists, and returns the result.
    #[inline]
    pub(crate) fn read<T>(&self, key: &[u8], read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        self.path_to(Place::Key(key))?.value_of(key).map(read)
    }

    /// Calls `look` with a key's value, if the key exists, for a command that needs nothing else
    /// from the tree. `look` must not use the source.
    pub fn look_up_once(&self, key: &[u8], look: &mut dyn FnMut(&[u8])) {
        let mut below: Option<SharedNode> = None;
        loop {
            let node = below.as_ref().unwrap_or(&self.root);
            if node.level == 0 {
                return node.value_at(node.place_of(key), key).map_or((), look);
            }
            let child = node.child(node.child_of(key));
            if node.level == 1 && self.pages.loaded(child.page).is_none() {
                return self.pages.look_up(child, key, look);
            }
            let Some(node) = self.pages.load_once(child, node.level) else { return };
            below = Some(node);
        }
    }

    /// Returns the path to a place, unless a page cannot be read.
    fn path_to(&self, place: Place<'_>) -> Option<Path> {
        let mut rank = 0;
        let mut inner = SmallVec::new();
        let mut node = self.root.clone();
        loop {
            let index = place.after(rank).index_in(&node);
            rank += node.count_before(index);
            if node.level == 0 {
                return Some(Path { inner, leaf: Step { node, index }, rank });
            }
            if mutant!("a rank counted from the leaves") && matches!(place, Place::Key(_)) {
                self.each(0..rank, Order::Ascending, |_, _| ());
            }
            let child = node.child(index);
            if self.is_reading_ahead.get() && self.pages.loaded(child.page).is_none() {
                self.pages.read_ahead(node.children_from(index));
            }
            let below = self.pages.load(child, node.level)?;
            inner.push(Step { node, index });
            node = below;
        }
    }

    /// Hints that `count` keys will be searched for in ascending order.
    #[inline]
    pub fn expect_ascending(&self, count: usize) {
        self.is_reading_ahead.set(count > DENSE_RATIO && count > self.len() / DENSE_RATIO);
    }
}

/// Returns the intersection of `range` and `all`, relative to the start of `all`.
fn part_of(range: &Range<usize>, all: &Range<usize>) -> Option<Range<usize>> {
    let (start, end) = (range.start.max(all.start), range.end.min(all.end));
    (start < end).then(|| start - all.start..end - all.start)
}
