//! Keeps removed keys out of inner nodes.
//!
//! The *separator* before a child is a prefix of the child's first key, and may be the whole key.
//! So if members of a sorted set have equal scores, separators contain bytes of those members. An
//! ordinary removal leaves separators unchanged. A removed member would then stay in a live page,
//! where no compaction erases it (R187).
//!
//! The removals in this file replace such a separator with a prefix of the child's new first key.
//! The new separator is never longer than the old one, so no node overflows.

use std::ops::Range;

use super::{Place, Step, Tree};

/// Returns the shortest prefix of `first` that is not below `separator`.
fn renewed<'k>(separator: &[u8], first: &'k [u8]) -> &'k [u8] {
    let common_len = separator.iter().zip(first).take_while(|(a, b)| a == b).count();
    first.get(..separator.len().min(common_len + 1)).unwrap_or(first)
}

impl Tree<'_> {
    /// Removes a key, and erases it from the separators too, except for its first `order_len`
    /// bytes. Returns whether the tree had the key.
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

    /// Like `erase`, for the entries in `range`, which the command has read.
    pub(crate) fn erase_read(&mut self, range: Range<usize>, order_len: usize) {
        let rank = range.start;
        self.remove_read(range);
        self.renew_separators(rank, order_len);
    }

    /// Returns whether a separator right before a position is longer than `order_len` bytes. Reads
    /// no page, because a removal has already loaded every node in which it can make a separator
    /// stale.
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

    /// Replaces the long separators right before a position with prefixes of the key at that
    /// position.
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
