//! Keeps removed keys out of inner nodes.
//!
//! The *separator* before a child is a prefix of the child's first key, and may be all of it. Where
//! the members of a sorted set have equal scores, separators therefore have members' bytes. A usual
//! removal leaves separators as they are, so a removed member would stay in a live page, where no
//! compaction erases it (R187).
//!
//! The removals in this file give such a child a prefix of its new first key. That is never longer
//! than the old separator, so no node overflows.

use std::ops::Range;

use super::{Place, Step, Tree};

/// Returns the shortest prefix of `first` that is not below `separator`.
fn renewed<'k>(separator: &[u8], first: &'k [u8]) -> &'k [u8] {
    let common_len = separator.iter().zip(first).take_while(|(a, b)| a == b).count();
    first.get(..separator.len().min(common_len + 1)).unwrap_or(first)
}

impl Tree<'_> {
    /// Removes a key, also from the separators. Its first `order_len` bytes may stay in them.
    /// Returns whether the tree had the key.
    pub(crate) fn erase(&mut self, key: &[u8], order_len: usize) -> bool {
        let path = self.path_to(Place::Key(key));
        let Some(path) = path.filter(|path| path.value_of(key).is_some()) else { return false };
        let rank = path.rank;
        let is_first_of_leaf = path.leaf.index == 0;
        self.remove_at(path);
        if is_first_of_leaf {
            self.renew_separators(rank, order_len);
        }
        true
    }

    /// Does the same for the entries at some positions, which the command has read.
    pub(crate) fn erase_read(&mut self, range: Range<usize>, order_len: usize) {
        let rank = range.start;
        self.remove_read(range);
        self.renew_separators(rank, order_len);
    }

    /// Returns whether a separator right before a position has over `order_len` bytes. It reads no
    /// page, because a removal has loaded all nodes in which it can outdate a separator.
    fn has_long_separator(&self, mut position: usize, order_len: usize) -> bool {
        let mut node = self.root.clone();
        while node.level > 0 {
            let index = node.child_at(position);
            position -= node.count_before(index);
            if position == 0 && node.entry(index).key.len() > order_len {
                return true;
            }
            let Some(below) = self.pages.loaded(node.child(index).page) else { break };
            node = below;
        }
        false
    }

    /// Makes the long separators right before a position prefixes of the key at that position.
    fn renew_separators(&mut self, position: usize, order_len: usize) {
        if position >= self.len() || !self.has_long_separator(position, order_len) {
            return;
        }
        let Some(mut path) = self.path_to(Place::Index(position)) else { return };
        let first = path.leaf.node.entry(0).key;
        while let Some(Step { node, index }) = path.inner.pop() {
            let old = node.entry(index).key;
            // The key of a first child separates nothing.
            let new = if index == 0 { &[] } else { renewed(old, first) };
            if old.len() > order_len && new != old {
                let child = node.child(index);
                let changed = node.spliced(index..index + 1, 0, |it| it.push_child(new, child));
                match path.inner.last() {
                    Some(above) => {
                        let page = above.node.child(above.index).page;
                        self.pages.store(Some(page), changed);
                    }
                    None => self.root = changed,
                }
            }
            if index > 0 {
                return;
            }
        }
    }
}
