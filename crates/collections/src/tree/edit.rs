//! Inserts, replaces and removes the entries of a tree.
//!
//! A node that grows too large is split in the middle. At either end of the tree only the new entry
//! is split off, so lists and streams fill their pages. A node that shrinks below a quarter of its
//! maximum size is joined with a neighbour if both fit into one page. A root that is too large
//! moves into a page of its own, and moves back into the head when it fits again.

use std::ops::Range;

use record_names::Subtree;
use smallvec::SmallVec;

use super::node::{Child, Entry, Node};
use super::{End, Key, Path, Place, SharedNode, Step, Steps, Tree, part_of};

/// What happens to the existing entry at the end of a path when a new entry is stored there.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Present {
    Stays,
    IsReplaced,
}

/// A child that is being replaced, with its node if that is still known.
#[derive(Clone, Copy)]
struct Replaced<'n> {
    child: Child,
    node: Option<&'n Node>,
}

/// The pages that a removal drops completely.
#[derive(Default)]
struct Dropped {
    subtrees: SmallVec<Subtree, 2>,
    page_count: usize,
    /// The pages' numbers. They are collected only while the pages are few enough to be deleted at
    /// once, instead of by the background sweep.
    pages: SmallVec<u64, 2>,
}

/// The parts of a split node, each with its separator.
type Parts = SmallVec<(Key, SharedNode), 2>;

/// Returns whether a node that shrinks to `len` bytes thereby falls below a quarter of `len_max`.
fn has_become_small(old: &Node, len: usize, len_max: usize) -> bool {
    len < len_max / 4 && old.len() >= len_max / 4
}

impl Tree<'_> {
    /// Stores a key's value, and returns the old one.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
        let mut old = None;
        self.update(key, |present| {
            old = present.map(<[u8]>::to_vec);
            Some(value)
        });
        old
    }

    /// Calls `decide` with a key's value, and stores the value that `decide` returns, if any.
    pub fn update<V: AsRef<[u8]>>(
        &mut self,
        key: &[u8],
        decide: impl FnOnce(Option<&[u8]>) -> Option<V>,
    ) {
        let Some(path) = self.path_to(Place::Key(key)) else { return };
        let old = path.value_of(key);
        let present = if old.is_some() { Present::IsReplaced } else { Present::Stays };
        if let Some(value) = decide(old) {
            self.insert(path, Entry { key, value: value.as_ref() }, present);
        }
    }

    /// Removes a key, and returns its value.
    pub fn remove(&mut self, key: &[u8]) -> Option<Vec<u8>> {
        let path = self.path_to(Place::Key(key))?;
        let old = path.value_of(key)?.to_vec();
        self.remove_at(path);
        Some(old)
    }

    /// Inserts a value into a list, before the one at `index` or at the end.
    pub fn insert_at(&mut self, index: usize, value: &[u8]) {
        if let Some(path) = self.path_to(Place::Index(index)) {
            self.insert(path, Entry { key: &[], value }, Present::Stays);
        }
    }

    /// Replaces a value of a list.
    pub fn set_at(&mut self, index: usize, value: &[u8]) {
        if let Some(path) = self.path_to(Place::Index(index)) {
            self.insert(path, Entry { key: &[], value }, Present::IsReplaced);
        }
    }

    pub(super) fn insert(&mut self, path: Path, new: Entry<'_>, present: Present) {
        self.pages.has_changed.set(true);
        let Step { node: ref leaf, index } = path.leaf;
        let is_replacing = present == Present::IsReplaced && index < leaf.entry_count();
        if is_replacing && leaf.entry(index).value == new.value {
            return;
        }
        let end = match path.rank {
            _ if is_replacing => None,
            rank if rank == self.len() => Some(End::Right),
            0 => Some(End::Left),
            _ => None,
        };
        if let Some(end) = end
            && self.has_pages()
        {
            return self.add_at_end(path, end, new, &mut |_, _| ());
        }
        let replaced = index..index + usize::from(is_replacing);
        self.edit_leaf(path, replaced, Some(new), end);
    }

    /// Replaces the entries at `indexes` in the leaf at the end of a path with `new`, or removes
    /// them. Updates the nodes above the leaf as far as needed.
    fn edit_leaf(
        &mut self,
        path: Path,
        indexes: Range<usize>,
        new: Option<Entry<'_>>,
        end: Option<End>,
    ) {
        let mut changed = path.leaf.node;
        let removed_len = if indexes.is_empty() { 0 } else { changed.len_of(indexes.start) };
        let len = changed.len() - removed_len + new.map_or(0, |entry| entry.stored_len());
        // `old` keeps the leaf's previous contents, unless the leaf is edited in place. A split
        // compares its parts with them.
        let mut old = None;
        if len > self.pages.len_max_of_leaf(changed.entry_count() + 1) {
            old = Some(changed.clone());
        } else {
            self.release_below(path.inner.last());
        }
        changed.edit().splice(indexes, new);
        self.store_path(path.inner, changed, old, end);
    }

    /// Stores the changed node at the end of `steps`, and updates the nodes on those steps as far
    /// as needed. `old` holds the node's previous contents, if the node may have to be split.
    pub(super) fn store_path(
        &mut self,
        mut steps: Steps,
        mut changed: SharedNode,
        mut old: Option<SharedNode>,
        end: Option<End>,
    ) {
        while let Some(Step { node: mut parent, index }) = steps.pop() {
            let child = parent.child(index);
            if changed.is_overfull(self.pages.len_max(&changed)) {
                let replaced = Replaced { child, node: old.as_deref() };
                changed = parent.spliced(index..index + 1, 0, |above| {
                    self.store(above, parent.entry(index).key, changed, Some(replaced), end);
                });
                old = Some(parent);
                continue;
            }
            let count = self.pages.store(Some(child.page), changed).count;
            if count == child.count {
                return;
            }
            self.release_below(steps.last());
            parent.edit().set_count(index, count);
            changed = parent;
            old = None;
        }
        while !self.fits_the_head(&changed) {
            changed = SharedNode::build(changed.level + 1, 0, 0, |above| {
                self.store(above, &[], changed, None, end);
            });
        }
        self.root = changed;
    }

    /// Drops the references to the node below a step, or to the root if there is no step. An edit
    /// then copies that node only if another command is reading it. The caller must store the node
    /// again.
    pub(super) fn release_below(&mut self, step: Option<&Step>) {
        if let Some(Step { node, index }) = step {
            self.pages.release(node.child(*index).page);
        } else {
            let root = std::mem::take(&mut self.root);
            self.pages.release_cached(self.root_number, &root);
        }
    }

    fn fits_the_head(&self, root: &Node) -> bool {
        match root.level {
            0 => root.len() <= self.pages.leaf_len_max,
            _ => !root.is_overfull(self.pages.len_max(root)),
        }
    }

    /// Stores a node in as many pages as it needs, and appends those pages to `parent`, the first
    /// under `key`. The node replaces the child `old`. A part that equals the old child is not
    /// written again.
    fn store(
        &self,
        parent: &mut Node,
        key: &[u8],
        node: SharedNode,
        old: Option<Replaced<'_>>,
        end: Option<End>,
    ) {
        let mut parts = Parts::new();
        self.split(Key::from(key), node, end, &mut parts);
        let same =
            parts.iter().position(|(_, part)| old.is_some_and(|old| old.node == Some(&**part)));
        let mut page = old.filter(|_| same.is_none()).map(|old| old.child.page);
        for (index, (key, part)) in parts.into_iter().enumerate() {
            let child = match old {
                Some(old) if same == Some(index) => old.child,
                _ => self.pages.store(page.take(), part),
            };
            parent.push_child(&key, child);
        }
    }

    fn split(&self, key: Key, node: SharedNode, end: Option<End>, parts: &mut Parts) {
        if !node.is_overfull(self.pages.len_max(&node)) {
            return parts.push((key, node));
        }
        let index = end.map(|end| if end == End::Left { 1 } else { usize::MAX });
        let (first, later_key, later) = node.split(index);
        drop(node);
        self.split(key, first, None, parts);
        self.split(later_key, later, None, parts);
    }

    /// Removes the entries in `range`. Leaves that are removed completely are not read.
    pub fn remove_range(&mut self, range: Range<usize>) {
        let Some(range) = part_of(&range, &(0..self.len())) else { return };
        let mut dropped = Dropped::default();
        self.root = self.remove_below(&self.root, &range, &mut dropped);
        self.free(dropped);
        self.end_removal();
    }

    /// Like `remove_range`, for entries that the command has read, so that their leaves are in
    /// memory.
    pub(crate) fn remove_read(&mut self, range: Range<usize>) {
        if range.len() != 1 || range.end > self.len() {
            self.remove_range(range);
        } else if let Some(path) = self.path_to(Place::Index(range.start)) {
            self.remove_at(path);
        }
    }

    /// Removes the entry at the end of a path.
    pub(super) fn remove_at(&mut self, path: Path) {
        let Step { node: ref leaf, index } = path.leaf;
        if index >= leaf.entry_count() {
            return self.pages.source.note_damage();
        }
        let len = leaf.len() - leaf.len_of(index);
        let len_max = self.pages.len_max_of_leaf(leaf.entry_count() - 1);
        if !path.inner.is_empty() && (len == 0 || has_become_small(leaf, len, len_max)) {
            // The leaf is removed, or may be joined with a neighbour.
            return self.remove_range(path.rank..path.rank + 1);
        }
        self.edit_leaf(path, index..index + 1, None, None);
        self.end_removal();
    }

    /// Drops the levels that the tree no longer needs.
    fn end_removal(&mut self) {
        while let Some((page, only)) = self.only_child(&self.root) {
            self.pages.free(page);
            self.root = only;
        }
        if self.root.entry_count() == 0 {
            self.root = SharedNode::default();
        }
        self.pages.has_changed.set(true);
    }

    /// Returns the root's child, if it is the only child and can become the root.
    fn only_child(&self, root: &Node) -> Option<(u64, SharedNode)> {
        if root.level == 0 || root.entry_count() != 1 {
            return None;
        }
        let child = root.child(0);
        let node = self.pages.load(child, root.level)?;
        self.fits_the_head(&node).then_some((child.page, node))
    }

    /// Returns a copy of `node` without the elements in `range`.
    fn remove_below(&self, node: &Node, range: &Range<usize>, dropped: &mut Dropped) -> SharedNode {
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
                if has_become_small(&old, changed.len(), self.pages.len_max(&changed)) {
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

    /// Adds to `dropped` a child of a node on `level`, and all pages below that child.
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
        if dropped.page_count < self.pages.cut_count_min.get() {
            dropped.pages.push(child.page);
        }
    }

    /// Deletes the dropped pages if they are few. Otherwise leaves their deletion to the background
    /// sweep (R64).
    fn free(&self, Dropped { subtrees, page_count, pages }: Dropped) {
        if page_count < self.pages.cut_count_min.get() {
            pages.into_iter().for_each(|page| self.pages.free(page));
        } else {
            self.pages.count.set(self.pages.count.get().saturating_sub(page_count as u64));
            self.pages.cut_off.borrow_mut().extend(subtrees);
        }
    }

    /// Joins child number `index` with the next child, if they fit into one page. Returns their
    /// updated parent.
    fn join(&self, node: &Node, index: usize) -> Option<SharedNode> {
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
