//! The pages of one collection, while a command uses them: those that it has read, and its changes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use foldhash::HashMap;

use super::node::{Child, Node};

/// Where stored pages come from.
pub(crate) trait Source {
    /// Returns a stored page, if it can be read.
    fn read(&self, number: u64) -> Option<Node>;

    /// Takes note that a page is missing, or contradicts its parent.
    fn note_damage(&self);
}

/// A short leaf has half the bytes of another, but room for so many entries. Long entries thus need
/// no more pages, each of which takes memory.
const SHORT_LEAF_COUNT_MIN: usize = 10;

/// The pages of a collection's trees.
pub(crate) struct Pages<'s> {
    source: Box<dyn Source + 's>,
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
    /// Whether a page could not be read.
    pub(super) has_missed: Cell<bool>,
    /// `None`: the page could not be read.
    read: RefCell<HashMap<u64, Option<Rc<Node>>>>,
    /// `None` deletes a page.
    pub(crate) changes: RefCell<BTreeMap<u64, Option<Rc<Node>>>>,
}

impl<'s> Pages<'s> {
    /// Returns `count` pages with numbers up to `last`.
    pub(crate) fn new(
        source: impl Source + 's,
        (last, count): (u64, u64),
        (leaf_len_max, has_short_leaves): (usize, bool),
    ) -> Self {
        Self {
            source: Box::new(source),
            leaf_len_max,
            has_short_leaves,
            stored_last: last,
            last: last.into(),
            count: count.into(),
            has_changed: false.into(),
            has_missed: false.into(),
            read: RefCell::default(),
            changes: RefCell::default(),
        }
    }

    pub(super) fn len_max(&self, node: &Node) -> usize {
        let is_short =
            || self.has_short_leaves && node.entries().nth(SHORT_LEAF_COUNT_MIN).is_some();
        match node.level {
            0 if is_short() => self.leaf_len_max / 2,
            0 => self.leaf_len_max,
            _ => self.leaf_len_max / 4,
        }
    }

    /// Returns a child of a node on `level`. It stays in memory if it `is_kept`.
    pub(super) fn load(&self, child: Child, level: u8, is_kept: bool) -> Option<Rc<Node>> {
        let changed = self.changes.borrow().get(&child.page).cloned().flatten();
        match changed.map(Some).or_else(|| self.read.borrow().get(&child.page).cloned()) {
            Some(Some(node)) if node.level + 1 == level => return Some(node),
            Some(None) => return None,
            _ => {}
        }
        let fits =
            |node: &Node| Some(node.level) == level.checked_sub(1) && node.count() == child.count;
        let node = self.source.read(child.page).filter(fits).map(Rc::new);
        if node.is_none() {
            self.has_missed.set(true);
            self.source.note_damage();
        }
        if is_kept || node.is_none() {
            self.read.borrow_mut().insert(child.page, node.clone());
        }
        node
    }

    /// Returns a child that is to be changed, and the same as it is stored. If it has changed before, it
    /// is taken out of the changes instead, so that it needs no copy. The caller must put it back.
    pub(super) fn take(&self, child: Child, level: u8) -> Option<(Rc<Node>, Option<Rc<Node>>)> {
        let node = self.load(child, level, true)?;
        let changed = self.changes.borrow_mut().get_mut(&child.page).and_then(Option::take);
        let stored = changed.is_none().then(|| Rc::clone(&node));
        Some((node, stored))
    }

    /// Changes a page.
    pub(super) fn put(&self, page: u64, node: Rc<Node>) {
        self.changes.borrow_mut().insert(page, Some(node));
    }

    /// Stores a node, in a new page unless it has one.
    pub(super) fn store(&self, page: Option<u64>, node: Node) -> Child {
        let page = page.unwrap_or_else(|| {
            self.count.set(self.count.get() + 1);
            self.last.set(self.last.get() + 1);
            self.last.get()
        });
        let child = Child { page, count: node.count() };
        self.put(page, Rc::new(node));
        child
    }

    pub(super) fn free(&self, page: u64) {
        self.count.set(self.count.get().saturating_sub(1));
        match page > self.stored_last {
            true => self.changes.borrow_mut().remove(&page),
            false => self.changes.borrow_mut().insert(page, None),
        };
    }
}
