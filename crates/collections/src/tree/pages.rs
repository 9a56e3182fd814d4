//! The pages of one collection, while a command uses them: those that it has read, and its changes.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use names::{PagesId, Subtree};

use super::node::{Child, Node};
use super::node_cache::NodeCache;
use super::page_map::{PageList, PageMap};

/// Where stored pages and memory come from.
pub(crate) trait Source {
    /// Gives the bytes of a stored page to `look`, if they can be read.
    fn read(&self, id: PagesId, number: u64, look: &mut dyn FnMut(&[u8]));

    /// Says that these pages will probably be read next, in this order.
    fn read_ahead(&self, id: PagesId, numbers: &[u64]);

    /// Takes note that a page is missing, or contradicts its parent.
    fn note_damage(&self);

    /// Returns whether the command has failed, so that all further work is in vain.
    fn has_failed(&self) -> bool;

    /// Counts bytes that the command adds to its reply or its result.
    fn collect(&self, len: usize);

    /// Takes note that a collection has `len` bytes of memory in place of `old_len`. Its changed
    /// pages have `changes_len` of them.
    fn resize(&self, old_len: usize, len: usize, changes_len: usize);

    /// Takes note that a collection with `len` bytes of memory is closed.
    fn close(&self, len: usize);
}

/// Most bytes of unchanged pages that stay in memory, besides the last one.
const KEPT_LEN_MAX: usize = 4 << 20;

/// What a page in memory takes besides its entries.
const PAGE_HEAD_LEN: usize = 64;

/// A short leaf has half the bytes of another, but room for so many entries. Long entries thus need
/// no more pages, each of which takes memory.
const SHORT_LEAF_COUNT_MIN: usize = 10;

/// The pages of a collection's trees.
pub(crate) struct Pages<'s> {
    pub(crate) source: &'s dyn Source,
    /// The id of the stored pages, if there are any.
    id: Option<PagesId>,
    /// Most bytes of a leaf. An inner node has a quarter of that, because its counts change so often.
    pub(super) leaf_len_max: usize,
    /// Whether leaves outside the head are short, so that a change writes less.
    has_short_leaves: bool,
    /// The highest number that a page has had before this command, and until now. None is used twice.
    stored_last: u64,
    pub(crate) last: Cell<u64>,
    /// How many pages there are.
    pub(crate) count: Cell<u64>,
    /// Whether a tree was changed, perhaps only in its root.
    pub(crate) has_changed: Cell<bool>,
    /// A removal of so many whole pages cuts them off, and leaves them to the sweep (R64).
    pub(crate) cut_count_min: Cell<usize>,
    pub(crate) cut_off: RefCell<Vec<Subtree>>,
    /// Unchanged pages that may be needed again, and their bytes.
    kept: RefCell<PageMap<Arc<Node>>>,
    kept_len: Cell<usize>,
    /// `None` deletes a page.
    changes: RefCell<PageMap<Option<Arc<Node>>>>,
    changes_len: Cell<usize>,
    /// Other bytes that the command needs for this collection.
    held_len: Cell<usize>,
    /// The sum of those bytes that the source has last heard of.
    reported_len: Cell<usize>,
}

impl Drop for Pages<'_> {
    fn drop(&mut self) {
        self.source.close(self.reported_len.get());
    }
}

fn memory_len(node: Option<&Arc<Node>>) -> usize {
    PAGE_HEAD_LEN + node.map_or(0, |node| node.len())
}

impl<'s> Pages<'s> {
    /// Returns `count` pages with numbers up to `last`.
    #[inline]
    pub(crate) fn new(
        source: &'s dyn Source,
        id: Option<PagesId>,
        (last, count): (u64, u64),
        (leaf_len_max, has_short_leaves): (usize, bool),
    ) -> Self {
        Self {
            source,
            id,
            leaf_len_max,
            has_short_leaves,
            stored_last: last,
            last: last.into(),
            count: count.into(),
            has_changed: false.into(),
            cut_count_min: usize::MAX.into(),
            cut_off: RefCell::default(),
            kept: RefCell::default(),
            kept_len: 0.into(),
            changes: RefCell::default(),
            changes_len: 0.into(),
            held_len: 0.into(),
            reported_len: 0.into(),
        }
    }

    pub(super) fn len_max(&self, node: &Node) -> usize {
        if node.level == 0 {
            self.len_max_of_leaf(node.entry_count())
        } else {
            self.leaf_len_max / 4
        }
    }

    /// Returns the most bytes of a leaf with `count` entries.
    #[inline]
    pub(super) fn len_max_of_leaf(&self, count: usize) -> usize {
        let is_short = self.has_short_leaves && count > SHORT_LEAF_COUNT_MIN;
        if is_short { self.leaf_len_max / 2 } else { self.leaf_len_max }
    }

    /// Returns a page if it is in memory.
    #[inline]
    pub(super) fn loaded(&self, page: u64) -> Option<Arc<Node>> {
        let changed = self.changes.borrow().get(page).cloned().flatten();
        changed.or_else(|| self.kept.borrow().get(page).cloned())
    }

    /// Returns a child of a node on `level`, and keeps it for a while.
    #[inline]
    pub(super) fn load(&self, child: Child, level: u8) -> Option<Arc<Node>> {
        self.load_then(child, level, |node| self.keep(child.page, node))
    }

    /// Returns a child that is needed only once.
    #[inline]
    pub(super) fn load_once(&self, child: Child, level: u8) -> Option<Arc<Node>> {
        self.load_then(child, level, |_| ())
    }

    fn load_then(
        &self,
        child: Child,
        level: u8,
        on_read: impl FnOnce(&Arc<Node>),
    ) -> Option<Arc<Node>> {
        if self.source.has_failed() {
            return None;
        }
        let is_below = |node: &Node| Some(node.level) == level.checked_sub(1);
        if let Some(node) = self.loaded(child.page).filter(|node| is_below(node)) {
            return Some(node);
        }
        let fits = |node: &Arc<Node>| is_below(node) && node.count() == child.count;
        let mut node = None;
        if let Some(id) = self.id {
            let parse = &mut |bytes: &[u8]| node = NodeCache::parse(id, child.page, bytes);
            self.source.read(id, child.page, parse);
        }
        let node = node.filter(fits);
        match &node {
            Some(node) => on_read(node),
            None => self.source.note_damage(),
        }
        node
    }

    /// Gives a key's value in a stored leaf to `look`, if it has one. That is quicker than to load
    /// the leaf, unless the command needs it again.
    pub(super) fn look_up(&self, leaf: Child, key: &[u8], look: &mut dyn FnMut(&[u8])) {
        let mut count = None;
        if let Some(id) = self.id {
            self.source.read(id, leaf.page, &mut |bytes| count = Node::look_up(bytes, key, look));
        }
        if count != Some(leaf.count) {
            self.source.note_damage();
        }
    }

    fn keep(&self, page: u64, node: &Arc<Node>) {
        let mut kept = self.kept.borrow_mut();
        // The lowest levels go first, because their pages are needed again least often.
        if self.kept_len.get() > KEPT_LEN_MAX {
            for level in (0..=u8::MAX).take_while(|_| self.kept_len.get() > KEPT_LEN_MAX / 2) {
                self.kept_len.set(0);
                for (page, node) in kept.take_all().into_iter().filter(|(_, it)| it.level > level) {
                    self.kept_len.set(self.kept_len.get() + memory_len(Some(&node)));
                    kept.insert(page, node);
                }
            }
        }
        kept.insert(page, Arc::clone(node));
        self.grow(&self.kept_len, memory_len(Some(node)));
    }

    /// Announces children that will be loaded in this order.
    pub(super) fn read_ahead(&self, children: impl Iterator<Item = Child>) {
        let numbers = children.map(|child| child.page).filter(|page| self.loaded(*page).is_none());
        let numbers: Vec<_> = numbers.collect();
        if let (Some(id), [_, _, ..]) = (self.id, &numbers[..]) {
            self.source.read_ahead(id, &numbers);
        }
    }

    /// Counts memory that the command needs as long as the collection is open.
    #[inline]
    pub(crate) fn hold(&self, len: usize) {
        self.grow(&self.held_len, len);
    }

    fn grow(&self, part: &Cell<usize>, len: usize) {
        part.set(part.get() + len);
        let changes_len = self.changes_len.get();
        let sum = changes_len + self.kept_len.get() + self.held_len.get();
        self.source.resize(self.reported_len.replace(sum), sum, changes_len);
    }

    fn change(&self, page: u64, node: Option<Arc<Node>>) {
        let len = memory_len(node.as_ref());
        if let Some(old) = self.changes.borrow_mut().insert(page, node) {
            self.changes_len.set(self.changes_len.get() - memory_len(old.as_ref()));
        }
        self.grow(&self.changes_len, len);
    }

    fn remove_change(&self, page: u64) {
        if let Some(old) = self.changes.borrow_mut().remove(page) {
            self.changes_len.set(self.changes_len.get() - memory_len(old.as_ref()));
        }
    }

    /// Drops all references to a page's node, even if it has changed. The caller must store it again.
    pub(super) fn release(&self, page: u64) {
        self.remove_change(page);
        if let Some(old) = self.kept.borrow_mut().remove(page) {
            self.kept_len.set(self.kept_len.get() - memory_len(Some(&old)));
            self.release_cached(page, &old);
        }
    }

    /// Drops the cache's reference to the node of a page or a root.
    #[inline]
    pub(super) fn release_cached(&self, number: u64, node: &Node) {
        if let Some(id) = self.id.filter(|_| node.level > 0) {
            NodeCache::release(id, number);
        }
    }

    /// Takes the changes, in the order of their pages. `None` deletes a page.
    pub(crate) fn take_changes(&self) -> PageList<Option<Arc<Node>>> {
        let mut changes = self.changes.borrow_mut().take_all();
        changes.sort_unstable_by_key(|(page, _)| *page);
        self.changes_len.set(0);
        self.grow(&self.changes_len, 0);
        changes
    }

    /// Stores a node, in a new page unless it has one.
    pub(super) fn store(&self, page: Option<u64>, node: Arc<Node>) -> Child {
        let page = page.unwrap_or_else(|| {
            self.count.set(self.count.get() + 1);
            self.last.set(self.last.get() + 1);
            self.last.get()
        });
        let child = Child { page, count: node.count() };
        self.change(page, Some(node));
        child
    }

    pub(super) fn free(&self, page: u64) {
        self.count.set(self.count.get().saturating_sub(1));
        if page > self.stored_last {
            self.remove_change(page);
        } else {
            self.change(page, None);
        }
    }
}
