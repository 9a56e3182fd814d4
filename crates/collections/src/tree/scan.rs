//! Reads ranges of a tree.
//!
//! A scan reads ahead the children that it will visit, and drops the pages that it has passed. So
//! only what its caller collects takes memory.

use std::cell::LazyCell;
use std::ops::{ControlFlow, Range};

use super::node::Node;
use super::{Order, Tree, part_of};

/// The maximum bytes that a command may collect for its reply or its result.
pub(crate) const RESULT_LEN_MAX: usize = 512 << 20;

/// If a result exceeds this many bytes and seems likely to become too long, its full size is
/// measured before any more is collected.
const MEASURED_LEN_MIN: usize = 16 << 20;

/// The minimum overhead of an entry in a reply, besides its own bytes.
const FRAME_LEN: usize = 6;

/// A scan keeps all pages of a collection that has at most this many, because a compact hash is
/// scanned once for each field.
const KEPT_COUNT_MAX: u64 = 32;

/// A callback that receives an entry's key and value, and returns whether the scan continues.
type Visit<'v> = &'v mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

struct Scan<'v> {
    order: Order,
    /// Whether the scan keeps all pages, and not only those at the ends of its range.
    is_keeping: bool,
    visit: Visit<'v>,
}

#[inline]
fn take_next(indexes: &mut Range<usize>, order: Order) -> Option<usize> {
    match order {
        Order::Ascending => indexes.next(),
        Order::Descending => indexes.next_back(),
    }
}

#[inline]
fn in_order(mut indexes: Range<usize>, order: Order) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || take_next(&mut indexes, order))
}

impl Tree<'_> {
    /// Returns the key and the value at a position.
    pub fn at(&self, index: usize) -> Option<(Vec<u8>, Vec<u8>)> {
        let mut found = None;
        self.pass(index..index.saturating_add(1), |key, value| {
            found = Some((key.to_vec(), value.to_vec()));
        });
        found
    }

    /// Returns the keys and values at some positions.
    #[cfg(test)]
    pub(crate) fn entries(&self, range: Range<usize>, order: Order) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut all = Vec::new();
        self.each(range, order, |key, value| all.push((key.to_vec(), value.to_vec())));
        all
    }

    /// Calls `visit` with each key and value in `range`, for a caller that collects them. They
    /// count towards the command's memory, and towards `RESULT_LEN_MAX`.
    pub fn each(&self, range: Range<usize>, order: Order, mut visit: impl FnMut(&[u8], &[u8])) {
        let whole_count = LazyCell::new(|| range.end.min(self.len()) - range.start);
        let mut len = 0;
        let mut count = 0;
        let mut is_measured = false;
        self.scan(range.clone(), order, |key, value| {
            let entry_len = FRAME_LEN + key.len() + value.len();
            len += entry_len;
            count += 1;
            if !is_measured {
                self.pages.source.collect(entry_len);
                if len > MEASURED_LEN_MIN && len / count >= RESULT_LEN_MAX / *whole_count {
                    is_measured = true;
                    self.pages.source.collect(self.measure(range.clone()).saturating_sub(len));
                }
            }
            visit(key, value);
            ControlFlow::Continue(())
        });
    }

    /// Returns the size in bytes of the entries in `range`. Stops counting once the size exceeds
    /// the limit.
    fn measure(&self, range: Range<usize>) -> usize {
        let mut len = 0;
        self.scan(range, Order::Ascending, |key, value| {
            len += FRAME_LEN + key.len() + value.len();
            if len > RESULT_LEN_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        len
    }

    /// Calls `visit` with each key and value in `range`. `visit` must count the memory of what it
    /// collects.
    pub fn pass(&self, range: Range<usize>, mut visit: impl FnMut(&[u8], &[u8])) {
        self.scan(range, Order::Ascending, |key, value| {
            visit(key, value);
            ControlFlow::Continue(())
        });
    }

    /// Calls `visit` with each key and value in `range`, until `visit` breaks.
    pub fn scan(
        &self,
        range: Range<usize>,
        order: Order,
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) {
        let is_keeping = range.len() == 1 || self.pages.count.get() <= KEPT_COUNT_MAX;
        _ = self.scan_below(&self.root, &range, &mut Scan { order, is_keeping, visit: &mut visit });
    }

    fn scan_below(
        &self,
        node: &Node,
        range: &Range<usize>,
        scan: &mut Scan<'_>,
    ) -> ControlFlow<()> {
        let mut indexes = node.indexes_of(range);
        let order = scan.order;
        if node.level > 0 && indexes.len() > 1 {
            let all = in_order(indexes.clone(), order);
            self.pages.read_ahead(all.map(|index| node.child(index)));
        }
        while let Some(index) = take_next(&mut indexes, order) {
            if node.level == 0 {
                let entry = node.entry(index);
                (scan.visit)(entry.key, entry.value)?;
                continue;
            }
            let Some(part) = part_of(range, &node.positions(index)) else { continue };
            let child = node.child(index);
            let below = if scan.is_keeping || part.len() < child.count {
                self.pages.load(child, node.level)
            } else {
                self.pages.load_once(child, node.level)
            };
            let Some(below) = below else { return ControlFlow::Break(()) };
            self.scan_below(&below, &part, scan)?;
        }
        ControlFlow::Continue(())
    }

    /// Calls `visit` with the number and the node of each of the tree's pages.
    #[inline]
    pub(crate) fn each_page(&self, visit: &mut dyn FnMut(u64, &Node)) {
        self.each_page_below(&self.root, visit);
    }

    fn each_page_below(&self, node: &Node, visit: &mut dyn FnMut(u64, &Node)) {
        self.pages.read_ahead(node.children_from(0));
        for child in node.children_from(0) {
            let Some(below) = self.pages.load_once(child, node.level) else { return };
            visit(child.page, &below);
            self.each_page_below(&below, visit);
        }
    }
}
