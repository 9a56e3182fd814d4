//! Caches the pages that a run has read recently, or will read soon. During a scan, the pages that
//! it has passed are dropped (R53).
//!
//! The cache has two generations. When the newer one is full, it replaces the older one. A page
//! that is found in the older generation moves back to the newer one.

use foldhash::fast::RandomState;
use hashbrown::HashMap;

use crate::txn::steps::Found;
use crate::types::Bytes;

/// The size of a full generation, in bytes. Both generations fit into the memory that a request may
/// use without a claim.
const GENERATION_LEN: usize = 128 << 10;

#[derive(Debug, Default)]
struct Generation {
    /// The pages by name. Nothing depends on the map's iteration order, so it may be random.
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
