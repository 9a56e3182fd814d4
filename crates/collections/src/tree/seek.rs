//! Looks up many keys in ascending order. The search descends once for each leaf, and steps through
//! the leaf's entries. Like a scan, it drops the leaves that it has passed.

use super::{Path, Place, SharedNode, Tree};

/// A position in a tree that only moves forward.
pub(crate) struct Seeker<'t, 's> {
    tree: &'t Tree<'s>,
    leaf: SharedNode,
    /// The leaf's page, unless it is the root.
    page: Option<u64>,
    /// The index of the leaf's first entry that is not before the last key sought.
    index: usize,
}

impl<'t, 's> Seeker<'t, 's> {
    pub(crate) fn new(tree: &'t Tree<'s>) -> Self {
        Self { tree, leaf: SharedNode::default(), page: None, index: 0 }
    }

    /// Returns a key's value, if the key exists. `key` must not be lower than the key of an earlier
    /// call.
    pub(crate) fn seek(&mut self, key: &[u8]) -> Option<&[u8]> {
        let mut found = self.leaf.search_forward(self.index, key);
        if found == Err(self.leaf.entry_count()) {
            let Path { inner, leaf: step, .. } = self.tree.path_to(Place::Key(key))?;
            let page = inner.last().map(|parent| parent.node.child(parent.index).page);
            if let Some(passed) = std::mem::replace(&mut self.page, page)
                && page != Some(passed)
            {
                self.tree.pages.drop_if_kept(passed);
            }
            self.leaf = step.node;
            found = self.leaf.search_forward(step.index, key);
        }
        self.index = found.unwrap_or_else(|index| index);
        found.ok().map(|index| self.leaf.entry(index).value)
    }
}
