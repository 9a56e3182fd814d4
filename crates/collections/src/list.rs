//! Lists: a tree whose entries have no keys, between two *buffers* in the head (R97).
//!
//! ```text
//! left buffer | the tree | right buffer
//! ```
//!
//! A push or a pop of a list with pages usually changes only a buffer, and so writes one record. A
//! full buffer moves into the tree, and an empty one takes the tree's outermost leaf.
//!
//! Only the commands that use [`List`] know about buffers. For any other command, the [`Database`]
//! moves the buffers into the tree when it opens the list. That move is stored only if the command
//! changes the list.
//!
//! Elements larger than half a buffer go straight into the tree. A head with buffers has its own
//! type, which raises the folder's version, because an older program would show the list without
//! its ends.

use std::ops::{ControlFlow, Range};

use smallvec::SmallVec;

use super::collection::{Buffered, Collection, Database, Kind};
use super::tree::{Buffer, Order};
use crate::failure::Outcome;

pub use super::tree::End;

/// The maximum number of elements in a buffer. A buffer is also limited to the size of a leaf. More
/// elements would hardly save writes, and each must be inserted into the tree when another command
/// opens the list.
const BUFFERED_COUNT_MAX: usize = 16;

/// A list that is open with its buffers. It is empty if its key has no value.
pub struct List<'d> {
    collection: Collection<'d>,
}

impl End {
    fn other(self) -> Self {
        if self == Self::Left { Self::Right } else { Self::Left }
    }

    /// Returns the positions of up to `count` outermost entries among `len`, and the order that
    /// visits them from the outside in.
    fn outermost(self, count: usize, len: usize) -> (Range<usize>, Order) {
        match self {
            Self::Left => (0..count.min(len), Order::Ascending),
            Self::Right => (len.saturating_sub(count)..len, Order::Descending),
        }
    }
}

impl Database<'_> {
    /// Opens a key's list.
    ///
    /// # Errors
    /// `WRONGTYPE`, if the key has another type.
    #[inline]
    pub fn open_list(&self, key: &[u8]) -> Outcome<List<'_>> {
        self.open_with(key, &[Kind::List], Buffered::Stays).map(|collection| List { collection })
    }

    /// Opens a key's list, if the key has one. A key without a value costs only the look-up.
    #[inline]
    pub fn open_present_list(&self, key: &[u8]) -> Outcome<Option<List<'_>>> {
        Ok(self.open_if_present(key)?.map(|collection| List { collection }))
    }

    /// Stores the changes of a list, if it has any.
    #[inline]
    pub fn save_list(&self, mut list: List<'_>) -> Outcome<()> {
        self.save_in_place(&mut list.collection)
    }
}

impl Collection<'_> {
    fn buffer(&mut self, end: End) -> &mut Buffer {
        if end == End::Left { &mut self.buffers.left } else { &mut self.buffers.right }
    }

    /// Adds elements at an end of a list's tree, one after the other. The buffer at that end must
    /// be empty.
    #[inline]
    pub(crate) fn push_to_tree(
        &mut self,
        end: End,
        elements: impl IntoIterator<Item: AsRef<[u8]>>,
    ) {
        self.main.extend(end, elements.into_iter().map(|element| ([], element)));
    }

    /// Moves the elements of a buffer into the tree.
    fn flush_buffer(&mut self, end: End) {
        let buffer = std::mem::take(self.buffer(end));
        let elements: SmallVec<_, BUFFERED_COUNT_MAX> = buffer.elements().collect();
        self.push_to_tree(end, elements.iter().rev());
    }

    /// Moves all elements into the tree, which does not count as a change.
    #[cold]
    pub(crate) fn flush_buffers(&mut self) {
        let has_changed = self.pages.has_changed.get();
        self.flush_buffer(End::Left);
        self.flush_buffer(End::Right);
        self.pages.has_changed.set(has_changed);
    }
}

impl<'d> List<'d> {
    /// Returns the number of elements.
    #[inline]
    pub fn len(&self) -> usize {
        self.collection.len()
    }

    /// Returns whether the list's key has a value, or will have one when the list is saved.
    #[inline]
    pub fn exists(&self) -> bool {
        self.collection.exists()
    }

    /// Moves all elements into the tree, and returns the list as a plain collection.
    #[inline]
    pub fn into_tree(mut self) -> Collection<'d> {
        self.collection.flush_buffers();
        self.collection
    }

    /// Returns whether `count` elements with a total of `len` bytes fit into a buffer.
    fn fit(&self, count: usize, len: usize) -> bool {
        count <= BUFFERED_COUNT_MAX && count + len <= self.collection.pages.leaf_len_max
    }

    /// Adds elements at an end, one after the other.
    pub fn push(&mut self, end: End, elements: &[impl AsRef<[u8]>]) {
        let len: usize = elements.iter().map(|element| element.as_ref().len()).sum();
        let old_count = self.collection.buffer(end).count();
        let old_len = self.collection.buffer(end).len();
        let has_space = self.fit(old_count + elements.len(), old_len + len);
        if old_count > 0 && !has_space {
            self.collection.flush_buffer(end);
        }
        // Buffering saves writes only for a list with pages, because any other list is one record
        // anyway. Large elements are not buffered, because they would be written twice.
        let is_worth = self.collection.main.has_pages() && self.fit(elements.len(), 2 * len);
        if old_count > 0 && has_space || is_worth {
            self.collection.pages.has_changed.set(true);
            for element in elements {
                self.collection.buffer(end).push_outer(element.as_ref());
            }
        } else {
            self.collection.push_to_tree(end, elements);
        }
    }

    /// Removes up to `count` elements at an end, and gives them to `take`, the outermost first.
    pub fn pop(&mut self, end: End, count: usize, mut take: impl FnMut(&[u8])) {
        if count == 1 && self.collection.buffer(end).count() == 0 {
            self.refill(end);
        }
        let list = &mut self.collection;
        let popped_count = list.buffer(end).pop(count, &mut take);
        if popped_count > 0 {
            list.pages.has_changed.set(true);
        }
        let count = count - popped_count;
        if count == 0 {
            return;
        }
        if count > list.main.len() {
            list.flush_buffer(end.other());
        }
        let (range, order) = end.outermost(count, list.main.len());
        list.main.each(range.clone(), order, |_, element| take(element));
        list.main.remove_read(range);
    }

    /// Moves elements of the tree's outermost leaf into an empty buffer, if several fit.
    fn refill(&mut self, end: End) {
        let tree = &self.collection.main;
        if !tree.has_pages() {
            return;
        }
        let leaf_count = tree.leaf_count_at(if end == End::Left { 0 } else { tree.len() });
        let (range, order) = end.outermost(leaf_count, tree.len());
        let mut buffer = Buffer::default();
        tree.scan(range, order, |_, element| {
            if !self.fit(buffer.count() + 1, buffer.len() + element.len()) {
                return ControlFlow::Break(());
            }
            buffer.push_inner(element);
            ControlFlow::Continue(())
        });
        if buffer.count() > 1 {
            let (range, _) = end.outermost(buffer.count(), tree.len());
            self.collection.main.remove_range(range);
            *self.collection.buffer(end) = buffer;
        }
    }

    /// Calls `visit` with each element in `range`. The elements count as collected for the reply.
    pub fn each(&self, range: Range<usize>, mut visit: impl FnMut(&[u8])) {
        let Collection { main, buffers, .. } = &self.collection;
        let after =
            |count: usize| range.start.saturating_sub(count)..range.end.saturating_sub(count);
        buffers.left.elements().take(range.end).skip(range.start).for_each(&mut visit);
        main.each(after(buffers.left.count()), Order::Ascending, |_, element| visit(element));
        let last = after(buffers.left.count() + main.len());
        if !last.is_empty() {
            let right: SmallVec<_, BUFFERED_COUNT_MAX> = buffers.right.elements().collect();
            right.into_iter().rev().take(last.end).skip(last.start).for_each(visit);
        }
    }
}
