//! Changes a tree.
//!
//! A node that grows too large is split in the middle. At either end of the tree only the new entry is
//! split off, so lists and streams fill their pages. A node that shrinks below a quarter of its size
//! joins a neighbour if both fit into one page. A root that is too large moves into a page of its own,
//! and comes back when it fits again.

use std::ops::Range;
use std::sync::Arc;

use names::Subtree;

use super::node::{Child, Node};
use super::{Place, Tree, part_of};

/// The end of the tree at which an entry is added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Front,
    Back,
}

/// An entry that is to be stored.
struct Insertion<'e> {
    key: &'e [u8],
    value: &'e [u8],
    is_replacing: bool,
    end: Option<End>,
}

/// The pages that a removal takes as a whole.
#[derive(Default)]
struct Dropped {
    subtrees: Vec<Subtree>,
    page_count: usize,
    /// Their numbers, as long as they are too few for a cut.
    pages: Vec<u64>,
}

impl Tree<'_> {
    /// Stores a key's value, and returns the old one.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        let (rank, old) = self.find(key);
        self.insert((Place::Key(key), rank), (key, value), old.is_some());
        old
    }

    /// Removes a key, and returns its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Vec<u8>> {
        let (rank, old) = self.find(key);
        old.inspect(|_| self.remove_range(rank..rank + 1))
    }

    /// Inserts a value into a list, before the one at `index` or at the end.
    pub(crate) fn insert_at(&mut self, index: usize, value: &[u8]) {
        self.insert((Place::Index(index), index), (&[], value), false);
    }

    /// Replaces a value of a list.
    pub(crate) fn set_at(&mut self, index: usize, value: &[u8]) {
        self.insert((Place::Index(index), index), (&[], value), true);
    }

    fn insert(
        &mut self,
        (place, rank): (Place<'_>, usize),
        (key, value): (&[u8], &[u8]),
        is_replacing: bool,
    ) {
        let ends = [(self.len(), End::Back), (0, End::Front)];
        let end = ends.into_iter().find(|it| it.0 == rank && !is_replacing).map(|it| it.1);
        self.pages.has_changed.set(true);
        let new = Insertion { key, value, is_replacing, end };
        let Some(mut root) = self.insert_below(&self.root, place, &new) else { return };
        while !self.fits_the_head(&root) {
            let mut above = Node::with_capacity(root.level + 1, 0, 0);
            self.store(&mut above, &[], root, None, end);
            root = above;
        }
        self.root = root;
    }

    /// Returns a node with the new entry below it, unless the node itself stays as it is.
    fn insert_below(&self, node: &Node, place: Place<'_>, new: &Insertion<'_>) -> Option<Node> {
        let index = place.index_in(node);
        let entry = node.entry(index);
        if node.level == 0 {
            let is_replacing = new.is_replacing && index < node.entry_count();
            if is_replacing && entry.value == new.value {
                return None;
            }
            let replaced = index..index + usize::from(is_replacing);
            let len = new.key.len() + new.value.len();
            return Some(node.spliced(replaced, len, |leaf| leaf.push(new.key, new.value)));
        }
        let child = entry.child();
        let old = self.pages.load(child, node.level)?;
        let changed = self.insert_below(&old, place.after(node.count_before(index)), new)?;
        if changed.is_overfull(self.pages.len_max(&changed)) {
            return Some(node.spliced(index..index + 1, 0, |parent| {
                self.store(parent, entry.key, changed, Some((child, &old)), new.end);
            }));
        }
        let stored = self.pages.store(Some(child.page), changed);
        if stored.count == child.count {
            return None;
        }
        Some(node.spliced(index..index + 1, 0, |parent| parent.push_child(entry.key, stored)))
    }

    fn fits_the_head(&self, root: &Node) -> bool {
        match root.level {
            0 => root.len() <= self.pages.leaf_len_max,
            _ => !root.is_overfull(self.pages.len_max(root)),
        }
    }

    /// Stores a node in as many pages as it needs, and appends them to its parent, the first with
    /// this key. It takes the place of an old child. A part that equals that is not written again.
    fn store(
        &self,
        parent: &mut Node,
        key: &[u8],
        node: Node,
        old: Option<(Child, &Node)>,
        end: Option<End>,
    ) {
        let mut parts = Vec::new();
        self.split(key.to_vec(), node, end, &mut parts);
        let same = parts.iter().position(|(_, part)| old.is_some_and(|(_, old)| old == part));
        let mut page = old.filter(|_| same.is_none()).map(|(child, _)| child.page);
        for (index, (key, part)) in parts.into_iter().enumerate() {
            let child = match old {
                Some((child, _)) if same == Some(index) => child,
                _ => self.pages.store(page.take(), part),
            };
            parent.push_child(&key, child);
        }
    }

    fn split(&self, key: Vec<u8>, node: Node, end: Option<End>, parts: &mut Vec<(Vec<u8>, Node)>) {
        if !node.is_overfull(self.pages.len_max(&node)) {
            return parts.push((key, node));
        }
        let index = end.map(|end| if end == End::Front { 1 } else { usize::MAX });
        let (first, later_key, later) = node.split(index);
        drop(node);
        self.split(key, first, None, parts);
        self.split(later_key, later, None, parts);
    }

    /// Removes the entries at some positions. It reads no leaf that goes as a whole.
    pub(crate) fn remove_range(&mut self, range: Range<usize>) {
        let Some(range) = part_of(&range, &(0..self.len())) else { return };
        let mut dropped = Dropped::default();
        let mut root = self.remove_below(&self.root, &range, &mut dropped);
        self.free(dropped);
        while let Some((page, only)) = self.only_child(&root) {
            self.pages.free(page);
            root = Arc::unwrap_or_clone(only);
        }
        self.root = if root.entry_count() == 0 { Node::default() } else { root };
        self.pages.has_changed.set(true);
    }

    /// Returns the root's child, if that is the only one and can take its place.
    fn only_child(&self, root: &Node) -> Option<(u64, Arc<Node>)> {
        if root.level == 0 || root.entry_count() != 1 {
            return None;
        }
        let child = root.entry(0).child();
        let node = self.pages.load(child, root.level)?;
        self.fits_the_head(&node).then_some((child.page, node))
    }

    /// Returns a node without the elements at some positions.
    fn remove_below(&self, node: &Node, range: &Range<usize>, dropped: &mut Dropped) -> Node {
        let indexes = node.indexes_of(range);
        if node.level == 0 {
            return node.spliced(indexes, 0, |_| ());
        }
        if node.level > 1 && range.len() > 1 {
            self.pages.read_ahead(node.children_from(indexes.start).take(indexes.len()));
        }
        let mut shrunk_pages = Vec::new();
        let mut rest = node.spliced(indexes.clone(), 0, |rest| {
            for index in indexes {
                let entry = node.entry(index);
                let child = entry.child();
                let part = part_of(range, &node.positions(index)).unwrap_or_default();
                if part.len() == child.count {
                    dropped.subtrees.push(Subtree { level: node.level - 1, page: child.page });
                    self.count_below(child, node.level, dropped);
                    continue;
                }
                let Some(old) = self.pages.load(child, node.level) else {
                    rest.push_child(entry.key, child);
                    continue;
                };
                let changed = self.remove_below(&old, &part, dropped);
                let quarter = self.pages.len_max(&changed) / 4;
                if changed.len() < quarter && old.len() >= quarter {
                    shrunk_pages.push(child.page);
                }
                rest.push_child(entry.key, self.pages.store(Some(child.page), changed));
            }
        });
        for page in shrunk_pages {
            let Some(index) = rest.children_from(0).position(|child| child.page == page) else {
                continue;
            };
            let with_previous = || self.join(&rest, index.checked_sub(1)?);
            if let Some(joined) = self.join(&rest, index).or_else(with_previous) {
                rest = joined;
            }
        }
        rest
    }

    /// Counts a child of a node on `level`, and all pages below it.
    fn count_below(&self, child: Child, level: u8, dropped: &mut Dropped) {
        if level > 1
            && let Some(node) = self.pages.load_once(child, level)
        {
            if node.level > 1 {
                self.pages.read_ahead(node.children_from(0));
            }
            node.children_from(0).for_each(|below| self.count_below(below, node.level, dropped));
        }
        dropped.page_count += 1;
        if dropped.page_count < self.pages.cut_count_min {
            dropped.pages.push(child.page);
        }
    }

    /// Deletes a few pages, and leaves many to the sweep (R64).
    fn free(&self, Dropped { subtrees, page_count, pages }: Dropped) {
        if page_count < self.pages.cut_count_min {
            pages.into_iter().for_each(|page| self.pages.free(page));
        } else {
            self.pages.count.set(self.pages.count.get().saturating_sub(page_count as u64));
            self.pages.cut_off.borrow_mut().extend(subtrees);
        }
    }

    /// Joins child number `index` and the next one, if they fit into one page. Returns their parent.
    fn join(&self, node: &Node, index: usize) -> Option<Node> {
        if index + 1 >= node.entry_count() {
            return None;
        }
        let first = node.entry(index);
        let next = node.entry(index + 1);
        let later = self.pages.load(next.child(), node.level)?;
        let joined = self.pages.load(first.child(), node.level)?.joined(next.key, &later);
        if joined.is_overfull(self.pages.len_max(&joined)) {
            return None;
        }
        self.pages.free(next.child().page);
        let child = self.pages.store(Some(first.child().page), joined);
        Some(node.spliced(index..index + 2, 0, |parent| parent.push_child(first.key, child)))
    }
}
