//! Caches decoded inner nodes with their offsets and sums, so that a search need not decode them
//! again.
//!
//! A cached node is used only if the stored page has the same bytes. So nothing is ever
//! invalidated, and an uncommitted change does no harm. The cache is direct-mapped: each page has
//! one place, and replaces the node that was there. All places together hold about 2 MiB, and 8 MiB
//! at most.
//!
//! A page is validated once when it is loaded, and then searched by its offsets and sums. A write
//! descends once, and changes its leaf and the counts on its path in place. A read of one member
//! searches its leaf directly in the storage engine's buffer.

use std::sync::{Mutex, MutexGuard, PoisonError};

use record_names::PagesId;

use super::node::Node;
use super::shared_node::SharedNode;

/// The size of the cache: enough for the inner pages of half a million elements of 100 bytes.
const PLACE_COUNT: usize = 2048;

/// The maximum size of a cached node. Only long keys make an inner node larger.
const KEPT_LEN_MAX: usize = 1024;

/// The page numbers under which the two roots of a head are cached. No real page has these numbers.
pub(crate) const ROOT_NUMBERS: [u64; 2] = [u64::MAX, u64::MAX - 1];

static PLACES: [Mutex<Option<SharedNode>>; PLACE_COUNT] = [const { Mutex::new(None) }; PLACE_COUNT];

/// The inner nodes that this process has used recently.
pub(crate) struct NodeCache;

#[inline]
fn place_of(id: PagesId, number: u64) -> MutexGuard<'static, Option<SharedNode>> {
    // Ids are random, and a collection's pages have successive numbers.
    let index = id.0.wrapping_add(number.into()) % PLACE_COUNT as u128;
    let place = usize::try_from(index).ok().and_then(|index| PLACES.get(index));
    let Some(place) = place else { unreachable!("it is a remainder") };
    place.lock().unwrap_or_else(PoisonError::into_inner)
}

impl NodeCache {
    /// Decodes a page's bytes, or returns the cached node. Returns `None` if the bytes are not a
    /// node.
    #[inline]
    pub(crate) fn parse(id: PagesId, number: u64, bytes: &[u8]) -> Option<SharedNode> {
        match bytes {
            [0] => Some(SharedNode::default()),
            [0, ..] => Node::parse(bytes),
            _ => Self::parse_inner(id, number, bytes),
        }
    }

    fn parse_inner(id: PagesId, number: u64, bytes: &[u8]) -> Option<SharedNode> {
        if let Some(kept) = &*place_of(id, number)
            && kept.is_stored_as(bytes)
        {
            return Some(kept.clone());
        }
        let node = Node::parse(bytes)?;
        Self::keep(id, number, &node);
        Some(node)
    }

    /// Caches the node that a page holds, or is about to hold.
    #[inline]
    pub(crate) fn keep(id: PagesId, number: u64, node: &SharedNode) {
        if node.level > 0 && node.len() <= KEPT_LEN_MAX {
            *place_of(id, number) = Some(node.clone());
        }
    }

    /// Drops a page's node, so that a command can edit it without a copy.
    #[inline]
    pub(crate) fn release(id: PagesId, number: u64) {
        *place_of(id, number) = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_is_decoded_again_only_when_its_bytes_have_changed() {
        // Try a few times, because another test's page may briefly take this page's place in the
        // cache.
        let parse = |count: u8| NodeCache::parse(PagesId(7), 1, &[1, 0, 2, 9, count]).unwrap();
        assert!((0..9).any(|_| std::ptr::eq(&*parse(5), &*parse(5))));
        assert_eq!([parse(5).count(), parse(6).count(), parse(5).count()], [5, 6, 5]);
        assert!(NodeCache::parse(PagesId(7), 1, &[1, 0, 2, 9]).is_none());
    }
}
