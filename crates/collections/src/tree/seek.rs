//! Finds keys in ascending order. It descends once for each leaf, and steps through its entries.

use super::{Place, SharedNode, Tree};

/// A position in a tree that only moves forward.
pub(crate) struct Seeker<'t, 's> {
    tree: &'t Tree<'s>,
    leaf: SharedNode,
    /// The first entry of the leaf that is not before the last key.
    index: usize,
}

impl<'t, 's> Seeker<'t, 's> {
    pub(crate) fn new(tree: &'t Tree<'s>) -> Self {
        Self { tree, leaf: SharedNode::default(), index: 0 }
    }

    /// Returns a key's value, if it has one. The key must not be before an earlier one.
    pub(crate) fn seek(&mut self, key: &[u8]) -> Option<&[u8]> {
        let mut found = self.leaf.search_forward(self.index, key);
        if found == Err(self.leaf.entry_count()) {
            let step = self.tree.path_to(Place::Key(key))?.leaf;
            self.leaf = step.node;
            found = self.leaf.search_forward(step.index, key);
        }
        self.index = found.unwrap_or_else(|index| index);
        found.ok().map(|index| self.leaf.entry(index).value)
    }
}
