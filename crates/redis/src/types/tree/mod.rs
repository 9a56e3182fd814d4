//! A counted B-tree in pages, which holds the elements of all collections (R52).
//!
//! Its entries have a key and a value, and are ordered by key. Inner nodes count the elements below
//! each child, so an entry is also found by its position. A list has only empty keys.
//!
//! | file | what it does |
//! |---|---|
//! | `mod` | finds a key |
//! | `scan` | reads ranges |
//! | `edit` | inserts and removes, and splits and joins nodes |
//! | `node` | the bytes of a node |
//! | `node_cache` | keeps inner nodes ready for a search |
//! | `head` | the bytes of a collection's head, which has the roots |
//! | `pages` | loads pages, and collects their changes |
//!
//! **No function returns an error.** If a page cannot be read, or memory is refused, the [`Source`]
//! has failed. No page is loaded from then on, so each function returns at once, and the caller must
//! discard the result. So a loop must not wait for the tree to shrink or grow.
//!
//! **Owns** the stored form of heads and pages. `edit` splits and joins pages.
//!
//! **May call** only the [`Source`] of pages that it is given.

mod edit;
mod head;
mod node;
mod node_cache;
mod pages;
mod scan;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

pub(crate) use head::{Head, Kind};
pub(crate) use node::{Node, put_bytes, put_number, take_bytes, take_number};
pub(crate) use node_cache::NodeCache;
pub(crate) use pages::{Pages, Source};
pub(crate) use scan::RESULT_LEN_MAX;

/// Searches in the order of their keys read ahead if they look for one entry in so many. They then
/// need a good part of all leaves.
const DENSE_SHARE: usize = 32;

/// The direction of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Ascending,
    Descending,
}

/// Where an entry is.
#[derive(Clone, Copy, Debug)]
enum Place<'k> {
    Key(&'k [u8]),
    Index(usize),
}

/// A tree. Its root is no page: it is stored in the collection's head.
pub(crate) struct Tree<'s> {
    pub(crate) root: Node,
    pages: Rc<Pages<'s>>,
    /// Whether a search announces the pages behind those that it needs.
    is_reading_ahead: Cell<bool>,
}

impl Place<'_> {
    /// Returns the index of the child to which it belongs, or of a leaf's first entry that is not
    /// before it.
    fn index_in(self, node: &Node) -> usize {
        match (self, node.level) {
            (Self::Key(key), 0) => node.place_of(key),
            (Self::Key(key), _) => node.child_of(key),
            (Self::Index(index), 0) => index.min(node.entry_count()),
            (Self::Index(index), _) => node.child_at(index),
        }
    }

    /// Returns it within a child that has `start` elements before it.
    fn after(self, start: usize) -> Self {
        if let Self::Index(index) = self { Self::Index(index - start) } else { self }
    }
}

impl<'s> Tree<'s> {
    pub(crate) fn new(root: Node, pages: &Rc<Pages<'s>>) -> Self {
        Self { root, pages: Rc::clone(pages), is_reading_ahead: false.into() }
    }

    /// Returns the number of entries.
    pub(crate) fn len(&self) -> usize {
        self.root.count()
    }

    /// Returns the number of entries with lower keys, and the key's value if it has one.
    pub(crate) fn find(&self, key: &[u8]) -> (usize, Option<Vec<u8>>) {
        let mut rank = 0;
        let mut loaded = None::<Arc<Node>>;
        loop {
            let node = loaded.as_deref().unwrap_or(&self.root);
            let index = Place::Key(key).index_in(node);
            let entry = node.entry(index);
            rank += node.count_before(index);
            if node.level == 0 {
                let is_found = index < node.entry_count() && entry.key == key;
                return (rank, is_found.then(|| entry.value.to_vec()));
            }
            if mutant!("a rank counted from the leaves") {
                self.each(0..rank, Order::Ascending, |_, _| ());
            }
            let child = entry.child();
            if self.is_reading_ahead.get() && self.pages.loaded(child.page).is_none() {
                self.pages.read_ahead(node.children_from(index));
            }
            let Some(below) = self.pages.load(child, node.level) else { return (rank, None) };
            loaded = Some(below);
        }
    }

    /// Says that `count` keys will be searched for in ascending order.
    pub(crate) fn expect_ascending(&self, count: usize) {
        self.is_reading_ahead.set(count > DENSE_SHARE && count > self.len() / DENSE_SHARE);
    }
}

/// Returns which of the positions `all` are in `range`, counted from the first of them.
fn part_of(range: &Range<usize>, all: &Range<usize>) -> Option<Range<usize>> {
    let (start, end) = (range.start.max(all.start), range.end.min(all.end));
    (start < end).then(|| start - all.start..end - all.start)
}
