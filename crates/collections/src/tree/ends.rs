//! Adds entries at an end of a tree, as lists, streams and new collections do.
//!
//! The outermost leaf takes entries until it is full. The next entry begins a new leaf, and the
//! full leaf is not written again. One descent serves all entries of a leaf.

use super::edit::Present;
use super::node::{Entry, Node, leaf_capacity, separator};
use super::pages::Pages;
use super::{Key, Path, Place, SharedNode, Step, Tree};

/// The maximum size of an inner node's entry without its key, in bytes.
const CHILD_LEN_MAX: usize = 26;

/// An end of a list or a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// The first element.
    Left,
    /// The last element.
    Right,
}

fn has_room(pages: &Pages<'_>, leaf: &Node, entry: Entry<'_>) -> bool {
    leaf.len() + entry.stored_len() <= pages.len_max_of_leaf(leaf.entry_count() + 1)
}

fn push(leaf: &mut Node, end: End, entry: Entry<'_>) {
    let index = if end == End::Left { 0 } else { leaf.entry_count() };
    leaf.splice(index..index, Some(entry));
}

fn entry_of((key, value): &(impl AsRef<[u8]>, impl AsRef<[u8]>)) -> Entry<'_> {
    Entry { key: key.as_ref(), value: value.as_ref() }
}

impl Tree<'_> {
    /// Adds keys with their values at an end, one after the other. Unless the tree is a list, each
    /// key must lie beyond all others.
    pub(crate) fn extend(
        &mut self,
        end: End,
        entries: impl Iterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>,
    ) {
        let mut entries = entries.peekable();
        while let Some(first) = entries.next() {
            let index = if end == End::Left { 0 } else { self.len() };
            let Some(path) = self.path_to(Place::Index(index)) else { return };
            if !self.has_pages() {
                self.insert(path, entry_of(&first), Present::Stays);
                continue;
            }
            self.pages.has_changed.set(true);
            self.add_at_end(path, end, entry_of(&first), &mut |pages, leaf| {
                while let Some(next) = entries.next_if(|it| has_room(pages, leaf, entry_of(it))) {
                    push(leaf, end, entry_of(&next));
                }
            });
        }
    }

    /// Adds an entry at an end of a tree that has pages. `path` leads to that end. `add_more` then
    /// gets the entry's leaf, and may add further entries that fit there.
    pub(super) fn add_at_end(
        &mut self,
        path: Path,
        end: End,
        entry: Entry<'_>,
        add_more: &mut dyn FnMut(&Pages<'_>, &mut Node),
    ) {
        let Path { inner: mut steps, leaf: Step { node: mut leaf, .. }, .. } = path;
        if leaf.entry_count() == 0 || has_room(&self.pages, &leaf, entry) {
            self.release_below(steps.last());
            let edited = leaf.edit();
            push(edited, end, entry);
            add_more(&self.pages, edited);
            return self.store_path(steps, leaf, None, Some(end));
        }

        let key = Key::from(match end {
            End::Left => separator(entry.key, leaf.entry(0).key),
            End::Right => separator(leaf.entry(leaf.entry_count() - 1).key, entry.key),
        });
        let new_leaf = SharedNode::build(0, 1, leaf_capacity(entry.stored_len()), |new| {
            push(new, end, entry);
            add_more(&self.pages, new);
        });
        let new = self.pages.store(None, new_leaf);
        let Some(Step { node: mut parent, index }) = steps.pop() else {
            unreachable!("a tree with pages has an inner node")
        };
        // A split compares its parts with the old node, so that node must not be edited in place.
        let mut old = None;
        if parent.len() + key.len() + CHILD_LEN_MAX > self.pages.len_max(&parent) {
            old = Some(parent.clone());
        } else {
            self.release_below(steps.last());
        }
        let edited = parent.edit();
        if end == End::Left {
            edited.insert_child(index + 1, &key, edited.child(index));
            edited.set_child(index, new);
        } else {
            edited.insert_child(index + 1, &key, new);
        }
        self.store_path(steps, parent, old, Some(end));
    }
}
