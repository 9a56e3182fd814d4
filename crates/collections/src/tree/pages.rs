//! The pages of one collection while a command uses it: the pages that the command has read, and
//! its changes.

use std::cell::{Cell, RefCell, RefMut};
use std::ops::Deref;
use std::rc::Rc;

use record_names::{PagesId, Subtree};

use super::node::{Child, Node};
use super::node_cache::NodeCache;
use super::page_map::PageMap;
use super::shared_node::SharedNode;
use crate::spares::Spares;

/// Where stored pages and memory come from.
pub(crate) trait Source {
    /// Calls `look` with the bytes of a stored page, if they can be read.
    fn read(&self, id: PagesId, number: u64, look: &mut dyn FnMut(&[u8]));

    /// Hints that these pages will probably be read next, in this order.
    fn read_ahead(&self, id: PagesId, numbers: &[u64]);

    /// Reports that a page is missing, or contradicts its parent.
    fn note_damage(&self);

    /// Returns whether the command has failed, so that any further work is wasted.
    fn has_failed(&self) -> bool;

    /// Counts bytes that the command adds to its reply or its result.
    fn collect(&self, len: usize);

    /// Reports that a collection now takes `len` bytes of memory instead of `old_len`. Its changed
    /// pages account for `changes_len` of them.
    fn resize(&self, old_len: usize, len: usize, changes_len: usize);

    /// Reports that a collection which took `len` bytes of memory is closed.
    fn close(&self, len: usize);
}

/// The maximum bytes of unchanged pages that stay in memory, not counting the page loaded last.
const KEPT_LEN_MAX: usize = 4 << 20;

/// A collection's memory is reported to the source whenever it has changed by this many bytes.
const REPORTED_STEP_LEN: usize = 2048;

/// The memory overhead of a page, besides its entries.
const PAGE_HEAD_LEN: usize = 64;

/// If a collection has *short* leaves, a leaf with more than this many entries is limited to half
/// the usual size. Leaves with fewer entries keep the full size. Otherwise long entries would need
/// more pages, and each page takes memory.
const SHORT_LEAF_COUNT_MIN: usize = 10;

thread_local! {
    static SPARE_STATES: Spares<Rc<PagesState>> = const { Spares::new() };
}

/// A handle to the pages of a collection's trees.
#[derive(Clone)]
pub(crate) struct Pages<'s> {
    pub(crate) source: &'s dyn Source,
    state: Rc<PagesState>,
}

/// The state that all handles to a collection's pages share.
#[derive(Default)]
pub(crate) struct PagesState {
    /// The id of the stored pages, if there are any.
    id: Option<PagesId>,
    /// The maximum size of a leaf in bytes. An inner node is limited to a quarter of that, because
    /// it is rewritten whenever one of its counts changes.
    pub(crate) leaf_len_max: usize,
    /// Whether leaves outside the head are short, so that a change writes less.
    has_short_leaves: bool,
    /// The highest page number that was used before this command. `last` is the highest so far. No
    /// number is used twice.
    stored_last: u64,
    pub(crate) last: Cell<u64>,
    /// How many pages there are.
    pub(crate) count: Cell<u64>,
    /// Whether a tree was changed, perhaps only in its root.
    pub(crate) has_changed: Cell<bool>,
    /// A removal of at least this many whole pages only detaches them. The background sweep deletes
    /// them later (R64).
    pub(crate) cut_count_min: Cell<usize>,
    pub(crate) cut_off: RefCell<Vec<Subtree>>,
    in_memory: RefCell<PageMap<Page>>,
    /// The bytes of the unchanged pages in memory. `changes_len` counts the changed and deleted
    /// pages.
    kept_len: Cell<usize>,
    changes_len: Cell<usize>,
    /// Other bytes that the command needs for this collection.
    held_len: Cell<usize>,
    /// The sum of the three sizes above that was last reported to the source.
    reported_len: Cell<usize>,
}

/// A page that a command has in memory.
enum Page {
    /// An unchanged page, kept because it may be needed again.
    Kept(SharedNode),
    Changed(SharedNode),
    Deleted,
}

/// The changed pages of a collection that is being saved.
pub(crate) struct PageChanges<'p>(RefMut<'p, PageMap<Page>>);

impl Page {
    #[inline]
    fn node(&self) -> Option<&SharedNode> {
        match self {
            Self::Kept(node) | Self::Changed(node) => Some(node),
            Self::Deleted => None,
        }
    }

    #[inline]
    fn is_kept(&self) -> bool {
        matches!(self, Self::Kept(_))
    }

    #[inline]
    fn memory_len(&self) -> usize {
        PAGE_HEAD_LEN + self.node().map_or(0, |node| node.len())
    }
}

impl PageChanges<'_> {
    /// Takes the changes out, in the order of their pages. `None` deletes a page.
    #[inline]
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = (u64, Option<SharedNode>)> {
        self.0.drain().filter_map(|(number, page)| match page {
            Page::Kept(_) => None,
            Page::Changed(node) => Some((number, Some(node))),
            Page::Deleted => Some((number, None)),
        })
    }
}

impl Drop for Pages<'_> {
    #[inline]
    fn drop(&mut self) {
        if Rc::strong_count(&self.state) == 1 {
            self.close();
        }
    }
}

impl Deref for Pages<'_> {
    type Target = PagesState;

    #[inline(always)]
    fn deref(&self) -> &PagesState {
        &self.state
    }
}

impl<'s> Pages<'s> {
    /// Returns the handle for a collection that has `count` pages, with numbers up to `last`.
    #[inline]
    pub(crate) fn new(
        source: &'s dyn Source,
        id: Option<PagesId>,
        (last, count): (u64, u64),
        (leaf_len_max, has_short_leaves): (usize, bool),
    ) -> Self {
        let mut state = Spares::take(&SPARE_STATES).unwrap_or_default();
        let Some(new) = Rc::get_mut(&mut state) else { unreachable!("a spare has no handles") };
        new.id = id;
        new.leaf_len_max = leaf_len_max;
        new.has_short_leaves = has_short_leaves;
        new.stored_last = last;
        new.last.set(last);
        new.count.set(count);
        new.has_changed.set(false);
        new.cut_count_min.set(usize::MAX);
        Self { source, state }
    }

    /// Drops all pages and changes, and keeps the state for the thread's next collection.
    fn close(&self) {
        if let len @ 1.. = self.reported_len.take() {
            self.source.close(len);
        }
        self.cut_off.take();
        self.in_memory.borrow_mut().clear();
        for len in [&self.kept_len, &self.changes_len, &self.held_len] {
            len.set(0);
        }
        Spares::keep(&SPARE_STATES, Rc::clone(&self.state));
    }

    #[inline]
    pub(super) fn len_max(&self, node: &Node) -> usize {
        if node.level == 0 {
            self.len_max_of_leaf(node.entry_count())
        } else {
            self.leaf_len_max / 4
        }
    }

    /// Returns the maximum size in bytes of a leaf with `count` entries.
    #[inline]
    pub(super) fn len_max_of_leaf(&self, count: usize) -> usize {
        let is_short = self.has_short_leaves && count > SHORT_LEAF_COUNT_MIN;
        if is_short { self.leaf_len_max / 2 } else { self.leaf_len_max }
    }

    /// Returns a page if it is in memory.
    #[inline]
    pub(super) fn loaded(&self, page: u64) -> Option<SharedNode> {
        self.in_memory.borrow().get(page)?.node().cloned()
    }

    /// Loads a child of a node on `level`, and keeps it in memory for a while.
    #[inline]
    pub(super) fn load(&self, child: Child, level: u8) -> Option<SharedNode> {
        self.load_then(child, level, |node| self.keep(child.page, node))
    }

    /// Loads a child without keeping it, because it is needed only once.
    #[inline]
    pub(super) fn load_once(&self, child: Child, level: u8) -> Option<SharedNode> {
        self.load_then(child, level, |_| ())
    }

    fn load_then(
        &self,
        child: Child,
        level: u8,
        on_read: impl FnOnce(&SharedNode),
    ) -> Option<SharedNode> {
        if self.source.has_failed() {
            return None;
        }
        let is_below = |node: &Node| Some(node.level) == level.checked_sub(1);
        if let Some(page) = self.in_memory.borrow().get(child.page) {
            let node = page.node().filter(|node| is_below(node)).cloned();
            if node.is_none() {
                // The page is deleted or on another level, so two parents must refer to it.
                self.source.note_damage();
            }
            return node;
        }
        let fits = |node: &SharedNode| is_below(node) && node.count() == child.count;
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

    /// Calls `look` with a key's value in a stored leaf, if the leaf has that key. This is quicker
    /// than loading the leaf, unless the command needs the leaf again.
    pub(super) fn look_up(&self, leaf: Child, key: &[u8], look: &mut dyn FnMut(&[u8])) {
        let mut count = None;
        if let Some(id) = self.id {
            self.source.read(id, leaf.page, &mut |bytes| count = Node::look_up(bytes, key, look));
        }
        if count != Some(leaf.count) {
            self.source.note_damage();
        }
    }

    #[inline]
    fn keep(&self, number: u64, node: &SharedNode) {
        if self.kept_len.get() > KEPT_LEN_MAX {
            self.drop_kept();
        }
        self.set(number, Page::Kept(node.clone()));
    }

    /// Drops half of the kept pages or more. The lowest levels go first, because their pages are
    /// needed again least often.
    #[cold]
    fn drop_kept(&self) {
        let mut pages = self.in_memory.borrow_mut();
        for level in (0..=u8::MAX).take_while(|_| self.kept_len.get() > KEPT_LEN_MAX / 2) {
            pages.retain(|page| !matches!(page, Page::Kept(node) if node.level <= level));
            self.kept_len.set(pages.values().filter(|it| it.is_kept()).map(Page::memory_len).sum());
        }
    }

    /// Hints to the source that these children will be loaded, in this order.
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

    #[inline]
    fn grow(&self, part: &Cell<usize>, len: usize) {
        part.set(part.get() + len);
        let changes_len = self.changes_len.get();
        let sum = changes_len + self.kept_len.get() + self.held_len.get();
        if sum.abs_diff(self.reported_len.get()) >= REPORTED_STEP_LEN {
            self.source.resize(self.reported_len.replace(sum), sum, changes_len);
        }
    }

    /// Returns the byte counter to which a page is charged.
    #[inline]
    fn part_of(&self, page: &Page) -> &Cell<usize> {
        if page.is_kept() { &self.kept_len } else { &self.changes_len }
    }

    #[inline]
    fn subtract(&self, page: &Page) {
        self.part_of(page).update(|len| len - page.memory_len());
    }

    fn set(&self, number: u64, page: Page) {
        let part = self.part_of(&page);
        let len = page.memory_len();
        let mut pages = self.in_memory.borrow_mut();
        match pages.get_mut(number) {
            Some(old) => self.subtract(&std::mem::replace(old, page)),
            None => pages.add(number, page),
        }
        drop(pages);
        self.grow(part, len);
    }

    /// Drops all references to a page's node, even if it has changed. The caller must store it again.
    pub(super) fn release(&self, number: u64) {
        let Some(old) = self.in_memory.borrow_mut().remove(number) else { return };
        self.subtract(&old);
        if let Page::Kept(node) = &old {
            self.release_cached(number, node);
        }
    }

    /// Drops a page that will not be needed again, unless it has changed.
    pub(super) fn drop_if_kept(&self, number: u64) {
        if self.in_memory.borrow().get(number).is_some_and(Page::is_kept) {
            self.release(number);
        }
    }

    /// Drops the cache's reference to the node of a page or a root.
    #[inline]
    pub(super) fn release_cached(&self, number: u64, node: &Node) {
        if let Some(id) = self.id.filter(|_| node.level > 0) {
            NodeCache::release(id, number);
        }
    }

    /// Returns how many pages are changed or deleted.
    pub(crate) fn changed_count(&self) -> usize {
        self.in_memory.borrow().values().filter(|page| !page.is_kept()).count()
    }

    /// Hands the changes over. They no longer count as memory of the collection.
    #[inline]
    pub(crate) fn take_changes(&self) -> PageChanges<'_> {
        self.changes_len.set(0);
        self.grow(&self.changes_len, 0);
        PageChanges(self.in_memory.borrow_mut())
    }

    /// Stores a node in `page`, or in a new page if that is `None`.
    pub(super) fn store(&self, page: Option<u64>, node: SharedNode) -> Child {
        let page = page.unwrap_or_else(|| {
            self.count.set(self.count.get() + 1);
            self.last.set(self.last.get() + 1);
            self.last.get()
        });
        let child = Child { page, count: node.count() };
        self.set(page, Page::Changed(node));
        child
    }

    pub(super) fn free(&self, page: u64) {
        self.count.set(self.count.get().saturating_sub(1));
        if page > self.stored_last {
            self.release(page);
        } else {
            self.set(page, Page::Deleted);
        }
    }
}
