//! A counted B-tree in pages, which holds the elements of all collections (R52).
//!
//! Its entries have a key and a value, and are ordered by key. Inner nodes count the elements below
//! each child, so an entry is also found by its position. A list has only empty keys.
//!
//! | file | what it does |
//! |---|---|
//! | `mod` | reads |
//! | `edit` | inserts and removes, and splits and joins nodes |
//! | `node` | the bytes of a node |
//! | `head` | the bytes of a collection's head, which has the roots |
//! | `pages` | loads pages, and collects their changes |
//!
//! **No function fails.** If a page cannot be read, its [`Source`] is told, and the tree acts as if that
//! part were empty and could not be changed. The caller must then discard the result. A transaction
//! learns in this way of many pages that it must fetch, and not only of the first. So a loop must not
//! wait for the tree to shrink or grow.
//!
//! **Owns** the stored form of heads and pages. `edit` splits and joins pages.
//!
//! **May call** only the [`Source`] of pages that it is given.

mod edit;
mod head;
mod node;
mod pages;
#[cfg(test)]
mod tests;

use std::ops::{ControlFlow, Range};
use std::rc::Rc;

pub(crate) use head::{Head, Kind};
use node::Entry;
pub(crate) use node::{Node, put_bytes, put_number, take_bytes, take_number};
pub(crate) use pages::{Pages, Source};

/// A scan stops when it has missed this many more pages than it has read. So a transaction fetches
/// twice as many with each run, and not much more than a scan needs that ends early.
const MISS_COUNT_MAX: isize = 32;

/// A scan that needs all its pages may miss this many more, if they are known to be small: 128 MiB.
/// Otherwise a long reply would be written in vain by a dozen runs.
const SMALL_MISS_COUNT_MAX: usize = 1 << 17;

/// A scan keeps all pages of a collection with so few. A compact hash is scanned for each field.
const KEPT_COUNT_MAX: u64 = 32;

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

/// Takes an entry's key and value, and says whether a scan goes on.
type Visit<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// A tree. Its root is no page: it is stored in the collection's head.
pub(crate) struct Tree<'s> {
    pub(crate) root: Node,
    pages: Rc<Pages<'s>>,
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
        Self { root, pages: Rc::clone(pages) }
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
                self.pages.load(entry.child(), node.level, true)
            });
            if below.is_none() {
                return (rank, None);
            }
            loaded = below;
        }
    }

    /// Returns the key and the value at a position.
    pub(crate) fn at(&self, index: usize) -> Option<(Vec<u8>, Vec<u8>)> {
        self.entries(index..index.saturating_add(1), Order::Ascending).pop()
    }

    /// Returns the keys and values at some positions.
    pub(crate) fn entries(&self, range: Range<usize>, order: Order) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut all = Vec::new();
        self.each(range, order, |key, value| all.push((key.to_vec(), value.to_vec())));
        all
    }

    /// Gives the keys and values at some positions to `visit`.
    pub(crate) fn each(
        &self,
        range: Range<usize>,
        order: Order,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) {
        let credit = &mut (MISS_COUNT_MAX, SMALL_MISS_COUNT_MAX);
        _ = self.scan_below(&self.root, (range, order), credit, &mut |key, value| {
            visit(key, value);
            ControlFlow::Continue(())
        });
    }

    /// Does the same until `visit` has seen enough.
    pub(crate) fn scan(
        &self,
        range: Range<usize>,
        order: Order,
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) {
        _ = self.scan_below(&self.root, (range, order), &mut (MISS_COUNT_MAX, 0), &mut visit);
    }

    /// `credit` is how many more pages it may miss: any, and small ones.
    fn scan_below(
        &self,
        node: &Node,
        (range, order): (Range<usize>, Order),
        credit: &mut (isize, usize),
        visit: Visit<'_>,
    ) -> ControlFlow<()> {
        let parts = node.counted().filter_map(|(all, entry)| Some((part_of(&range, &all)?, entry)));
        let mut parts: Vec<_> = parts.collect();
        if order == Order::Descending {
            parts.reverse();
        }
        for (part, entry) in parts {
            if node.level == 0 {
                visit(entry.key, entry.value)?;
                continue;
            }
            // A long scan would keep the whole collection.
            let is_kept = node.level > 1 || part.len() < entry.child().count || part.len() == 1;
            let is_kept = is_kept || self.pages.count.get() <= KEPT_COUNT_MAX;
            let child = self.pages.load(entry.child(), node.level, is_kept);
            match child {
                Some(_) => credit.0 += 1,
                // Only a leaf with one element can be large.
                None if entry.child().count > 1 && credit.1 > 0 => credit.1 -= 1,
                None => credit.0 -= 1,
            }
            match child {
                Some(child) => self.scan_below(&child, (part, order), credit, visit)?,
                None if credit.0 < 0 => return ControlFlow::Break(()),
                None => {}
            }
        }
        ControlFlow::Continue(())
    }

    /// Stores all its pages anew, for a copy under another id. They keep their numbers.
    pub(crate) fn copy_pages(&self) {
        self.copy_below(&self.root);
    }

    fn copy_below(&self, node: &Node) {
        for child in node.entries().filter(|_| node.level > 0).map(|entry| entry.child()) {
            let Some(below) = self.pages.load(child, node.level, false) else { continue };
            self.copy_below(&below);
            self.pages.store(Some(child.page), Rc::unwrap_or_clone(below));
        }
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
