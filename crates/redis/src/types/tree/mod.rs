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
mod pages;
mod scan;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

pub(crate) use head::{Head, Kind};
use node::Entry;
pub(crate) use node::{Node, put_bytes, put_number, take_bytes, take_number};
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
    /// Returns the child of an inner node to which it belongs, and how many elements are before that.
    fn child_in<'n>(self, node: &'n Node) -> Option<(usize, Entry<'n>)> {
        let mut entries = node.entries();
        let (mut start, mut found) = (0_usize, entries.next()?);
        for entry in entries {
            let end = start.saturating_add(found.child().count);
            match self {
                Self::Key(key) if is_before(key, entry.key) => break,
                Self::Index(index) if index < end => break,
                _ => (start, found) = (end, entry),
            }
        }
        Some((start, found))
    }

    /// Returns the first entry of a leaf that is not before it, with its position.
    fn entry_in<'n>(self, leaf: &'n Node) -> Option<(usize, Entry<'n>)> {
        leaf.entries().enumerate().find(|(position, entry)| match self {
            Self::Key(key) => !is_before(entry.key, key),
            Self::Index(index) => *position == index,
        })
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
        let (mut rank, mut loaded) = (0, None::<Rc<Node>>);
        loop {
            let node = loaded.as_deref().unwrap_or(&self.root);
            if node.level == 0 {
                let Some((position, entry)) = Place::Key(key).entry_in(node) else {
                    return (rank + node.count(), None);
                };
                return (rank + position, (entry.key == key).then(|| entry.value.to_vec()));
            }
            let below = Place::Key(key).child_in(node).and_then(|(start, entry)| {
                rank += start;
                if mutant!("a rank counted from the leaves") {
                    self.each(0..rank, Order::Ascending, |_, _| ());
                }
                let child = entry.child();
                if self.is_reading_ahead.get() && self.pages.loaded(child.page).is_none() {
                    self.pages.read_ahead(node.children().skip_while(|it| it.page != child.page));
                }
                self.pages.load(child, node.level)
            });
            if below.is_none() {
                return (rank, None);
            }
            loaded = below;
        }
    }

    /// Says that `count` keys will be searched for in ascending order.
    pub(crate) fn expect_ascending(&self, count: usize) {
        self.is_reading_ahead.set(count > DENSE_SHARE && count > self.len() / DENSE_SHARE);
    }
}

/// Compares keys. Most differ within a few bytes, which is too soon for `memcmp` to pay.
fn is_before(a: &[u8], b: &[u8]) -> bool {
    a.iter().zip(b).find(|(a, b)| a != b).map_or(a.len() < b.len(), |(a, b)| a < b)
}

/// Returns which of the positions `all` are in `range`, counted from the first of them.
fn part_of(range: &Range<usize>, all: &Range<usize>) -> Option<Range<usize>> {
    let (start, end) = (range.start.max(all.start), range.end.min(all.end));
    (start < end).then(|| start - all.start..end - all.start)
}
