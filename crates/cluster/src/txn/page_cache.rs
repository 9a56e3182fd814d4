//! The pages that a run has read lately, or will read soon. A scan drops those behind it (R53).
//!
//! There are two generations. When the newer one is full it replaces the older one, and a page that
//! is found in the older one moves back.

use foldhash::fast::RandomState;
use hashbrown::HashMap;

use crate::txn::steps::Found;
use crate::types::Bytes;

/// The bytes of a full generation. Both fit into what a request may use without a claim.
const GENERATION_LEN: usize = 128 << 10;

#[derive(Debug, Default)]
struct Generation {
    /// Nothing depends on its order.
    pages: HashMap<Bytes, Found, RandomState>,
    len: usize,
}

#[derive(Debug, Default)]
pub(super) struct PageCache {
    newer: Generation,
    older: Generation,
}

impl PageCache {
    pub(super) fn byte_len(&self) -> usize {
        self.newer.len + self.older.len
    }

    pub(super) fn get(&mut self, name: &[u8]) -> Option<Found> {
        if let Some(found) = self.newer.pages.get(name) {
            return Some(found.clone());
        }
        let (name, found) = self.older.pages.remove_entry(name)?;
        let len = name.len() + found.value_len();
        self.older.len -= len;
        self.newer.len += len;
        self.newer.pages.insert(name, found.clone());
        Some(found)
    }

    /// Adds pages that were read together. They stay at least until others are added.
    pub(super) fn add(&mut self, pages: impl IntoIterator<Item = (Bytes, Found)>) {
        if self.newer.len >= GENERATION_LEN {
            self.older = std::mem::take(&mut self.newer);
        }
        for (name, found) in pages {
            self.newer.len += name.len() + found.value_len();
            self.newer.pages.insert(name, found);
        }
    }
}
