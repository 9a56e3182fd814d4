//! A copy-on-write node. Commands share it, and it is copied only if one command edits it while
//! another reads it.
//!
//! The last owner of a node gives its memory to the thread's [spares](crate::spares), and the next
//! node is built there.

use std::ops::Deref;
use std::sync::Arc;
use std::thread::LocalKey;

use super::node::Node;
use crate::spares::{SPARE_LEN_MAX, Spares};

thread_local! {
    static LEAVES: Spares<Arc<Node>> = const { Spares::new() };
    static INNER_NODES: Spares<Arc<Node>> = const { Spares::new() };
}

static EMPTY: Node = Node::EMPTY;

/// A reference to a node. The default is a leaf without entries, which takes no memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedNode(Option<Arc<Node>>);

#[inline]
fn spares_for(level: u8) -> &'static LocalKey<Spares<Arc<Node>>> {
    if level == 0 { &LEAVES } else { &INNER_NODES }
}

#[inline]
fn sole(node: &mut Arc<Node>) -> &mut Node {
    Arc::get_mut(node).unwrap_or_else(|| unreachable!("the node has no other owner"))
}

impl SharedNode {
    /// Builds a node by calling `fill` with an empty node, which has capacity for `count` entries
    /// with a total of `len` bytes.
    #[inline]
    pub(super) fn build(level: u8, count: usize, len: usize, fill: impl FnOnce(&mut Node)) -> Self {
        let mut shared = Spares::take(spares_for(level)).unwrap_or_default();
        let node = sole(&mut shared);
        node.reset(level, count, len);
        fill(node);
        Self(Some(shared))
    }

    /// Returns the node for editing. Copies it first if it has another owner.
    #[inline]
    pub(super) fn edit(&mut self) -> &mut Node {
        if self.0.as_ref().is_none_or(|node| Arc::strong_count(node) > 1) {
            *self = self.part(0..self.entry_count());
        }
        sole(self.0.get_or_insert_default())
    }

    /// Returns the node's encoding. A large node's own memory is reused for it.
    pub(crate) fn into_bytes(mut self) -> Vec<u8> {
        if self.len() > SPARE_LEN_MAX
            && let Some(node) = self.0.as_mut().and_then(Arc::get_mut)
        {
            return std::mem::take(node).into_bytes();
        }
        self.to_bytes()
    }
}

impl Deref for SharedNode {
    type Target = Node;

    #[inline(always)]
    fn deref(&self) -> &Node {
        self.0.as_deref().unwrap_or(&EMPTY)
    }
}

impl Drop for SharedNode {
    #[inline]
    fn drop(&mut self) {
        if let Some(node) = self.0.take()
            && Arc::strong_count(&node) == 1
        {
            keep_spare(node);
        }
    }
}

fn keep_spare(node: Arc<Node>) {
    if node.memory_len() <= SPARE_LEN_MAX {
        Spares::keep(spares_for(node.level), node);
    }
}
