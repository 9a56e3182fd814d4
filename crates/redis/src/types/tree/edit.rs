//! Changes a tree.
//!
//! A node that grows too large is split in the middle. At either end of the tree only the new entry is
//! split off, so lists and streams fill their pages. A node that shrinks below a quarter of its size
//! joins a neighbour if both fit into one page. A root that is too large moves into a page of its own,
//! and comes back when it fits again.

use std::ops::Range;
use std::rc::Rc;

use names::Subtree;

use super::node::{Child, Node, encode};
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
        let mut root = std::mem::take(&mut self.root);
        self.insert_below(&mut root, place, &Insertion { key, value, is_replacing, end });
        while !self.fits_the_head(&root) {
            root = Node { level: root.level + 1, bytes: self.store((&[], None), root, end) };
        }
        self.set_root(root);
    }

    fn insert_below(&self, node: &mut Node, place: Place<'_>, new: &Insertion<'_>) -> Option<()> {
        let (span, bytes) = if node.level == 0 {
            let end = node.bytes.len();
            let next = place.entry_in(node).map_or(end..end, |(_, entry)| entry.span);
            let span = next.start..if new.is_replacing { next.end } else { next.start };
            (span, encode(new.key, new.value))
        } else {
            let (start, entry) = place.child_in(node)?;
            let Child { page, count } = entry.child();
            let (mut child, stored) = self.pages.take(entry.child(), node.level)?;
            if self.insert_below(Rc::make_mut(&mut child), place.after(start), new).is_none() {
                stored.is_none().then(|| self.pages.put(page, child));
                return None;
            }
            let bytes = if child.is_overfull(self.pages.len_max(&child)) {
                let old = Some((entry.child(), stored.as_deref()));
                self.store((entry.key, old), Rc::unwrap_or_clone(child), new.end)
            } else {
                (stored.as_ref() != Some(&child)).then(|| self.pages.put(page, child));
                Child { page, count: count + usize::from(!new.is_replacing) }.encode(entry.key)
            };
            (entry.span, bytes)
        };
        node.replace(span, &bytes);
        Some(())
    }

    fn fits_the_head(&self, root: &Node) -> bool {
        match root.level {
            0 => root.bytes.len() <= self.pages.leaf_len_max,
            _ => !root.is_overfull(self.pages.len_max(root)),
        }
    }

    /// Stores a node in as many pages as it needs, and returns their entries for its parent. It has this
    /// key there, and takes the place of an old node. A part that equals the stored one is not written again.
    fn store(
        &self,
        (key, old): (&[u8], Option<(Child, Option<&Node>)>),
        node: Node,
        end: Option<End>,
    ) -> Vec<u8> {
        let mut parts = Vec::new();
        self.split((key.to_vec(), node), end, &mut parts);
        let same = parts.iter().position(|(_, part)| old.and_then(|old| old.1) == Some(part));
        let mut page = old.filter(|_| same.is_none()).map(|(child, _)| child.page);
        let entries = parts.into_iter().enumerate().map(|(index, (key, part))| match old {
            Some((child, _)) if same == Some(index) => child.encode(&key),
            _ => self.pages.store(page.take(), part).encode(&key),
        });
        entries.collect::<Vec<_>>().concat()
    }

    fn split(
        &self,
        (key, mut node): (Vec<u8>, Node),
        end: Option<End>,
        parts: &mut Vec<(Vec<u8>, Node)>,
    ) {
        if !node.is_overfull(self.pages.len_max(&node)) {
            return parts.push((key, node));
        }
        let later = node.split(end.map(|end| if end == End::Front { 1 } else { usize::MAX }));
        self.split((key, node), None, parts);
        self.split(later, None, parts);
    }

    /// Removes the entries at some positions. It reads no leaf that goes as a whole.
    pub(crate) fn remove_range(&mut self, range: Range<usize>) {
        let Some(range) = part_of(&range, &(0..self.len())) else { return };
        let mut root = std::mem::take(&mut self.root);
        let mut dropped = Dropped::default();
        self.remove_below(&mut root, &range, &mut dropped);
        self.free(dropped);
        while let Some((page, only)) = self.only_child(&root) {
            self.pages.free(page);
            root = Rc::unwrap_or_clone(only);
        }
        self.set_root(if root.bytes.is_empty() { Node::default() } else { root });
    }

    fn set_root(&mut self, root: Node) {
        self.root = root;
        self.pages.has_changed.set(true);
    }

    /// Returns the root's child, if that is the only one and can take its place.
    fn only_child(&self, root: &Node) -> Option<(u64, Rc<Node>)> {
        let first = root.entries().next().filter(|_| root.level > 0)?;
        let child = Some(first.child()).filter(|_| first.span.end == root.bytes.len())?;
        let node = self.pages.load(child, root.level)?;
        self.fits_the_head(&node).then_some((child.page, node))
    }

    fn remove_below(&self, node: &mut Node, range: &Range<usize>, dropped: &mut Dropped) {
        let (mut kept, mut shrunk) = (Vec::with_capacity(node.bytes.len()), Vec::new());
        if node.level > 1 && range.len() > 1 {
            let touched = node.counted().filter(|(all, _)| part_of(range, all).is_some());
            self.pages.read_ahead(touched.map(|(_, entry)| entry.child()));
        }
        for (all, entry) in node.counted() {
            let part = part_of(range, &all);
            if part.as_ref().is_some_and(|part| part.len() == all.len()) {
                if let Some(level) = node.level.checked_sub(1) {
                    dropped.subtrees.push(Subtree { level, page: entry.child().page });
                    self.count_below(entry.child(), node.level, dropped);
                }
                continue;
            }
            let load = |part| Some((part, self.pages.load(entry.child(), node.level)?));
            let Some((part, old)) = part.and_then(load) else {
                kept.extend_from_slice(node.bytes.get(entry.span).unwrap_or_default());
                continue;
            };
            let (mut child, page) = (Node::clone(&old), entry.child().page);
            self.remove_below(&mut child, &part, dropped);
            let quarter = self.pages.len_max(&child) / 4;
            shrunk.extend(
                (child.bytes.len() < quarter && old.bytes.len() >= quarter).then_some(page),
            );
            kept.append(&mut self.pages.store(Some(page), child).encode(entry.key));
        }
        node.bytes = kept;
        for page in shrunk {
            let Some(index) = node.entries().position(|it| it.child().page == page) else {
                continue;
            };
            if self.join(node, index).is_none() && index > 0 {
                self.join(node, index - 1);
            }
        }
    }

    /// Counts a child of a node on `level`, and all pages below it.
    fn count_below(&self, child: Child, level: u8, dropped: &mut Dropped) {
        if level > 1
            && let Some(node) = self.pages.load_once(child, level)
        {
            if node.level > 1 {
                self.pages.read_ahead(node.children());
            }
            node.children().for_each(|below| self.count_below(below, node.level, dropped));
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

    /// Joins child number `index` and the next one, if they fit into one page.
    fn join(&self, node: &mut Node, index: usize) -> Option<()> {
        let (first, next) = node.entries().zip(node.entries().skip(1)).nth(index)?;
        let [joined, later] = [&first, &next].map(|it| self.pages.load(it.child(), node.level));
        let (mut joined, later) = (Rc::unwrap_or_clone(joined?), later?);
        joined.join(next.key, &later);
        if joined.is_overfull(self.pages.len_max(&joined)) {
            return None;
        }
        self.pages.free(next.child().page);
        let bytes = self.pages.store(Some(first.child().page), joined).encode(first.key);
        let span = first.span.start..next.span.end;
        node.replace(span, &bytes);
        Some(())
    }
}
