//! Posting lists: the documents that have one tag or word. Most terms have few documents, so they
//! use a short list, because a bitmap would waste memory.

use roaring::{MultiOps, RoaringBitmap};
use smallvec::SmallVec;

use super::{ALLOCATION_LEN, DocumentId};

/// The most documents in a list before it becomes a bitmap. Each change of a list scans all of
/// them.
const LISTED_COUNT_MAX: usize = 64;

/// The approximate bytes of a bitmap's containers, and of each document in them, including spare
/// capacity.
const BITMAP_LEN: usize = 512;
const MEMBER_LEN: usize = 3;

/// A set of documents.
#[derive(Debug)]
pub(super) enum Postings {
    Listed(SmallVec<DocumentId, 2>),
    /// A bitmap, and the number of its documents.
    Mapped(Box<(RoaringBitmap, usize)>),
}

impl Default for Postings {
    fn default() -> Self {
        Self::Listed(SmallVec::new())
    }
}

impl Postings {
    pub(super) fn insert(&mut self, id: DocumentId) {
        match self {
            Self::Listed(ids) if ids.contains(&id) => {}
            Self::Listed(ids) if ids.len() < LISTED_COUNT_MAX => ids.push(id),
            Self::Listed(ids) => {
                let bitmap = ids.iter().copied().chain([id]).collect();
                *self = Self::Mapped(Box::new((bitmap, ids.len() + 1)));
            }
            Self::Mapped(mapped) => {
                let (bitmap, count) = &mut **mapped;
                // While an index is built, each new document has the highest id so far, so try to
                // append first.
                *count += usize::from(bitmap.try_push(id).is_ok() || bitmap.insert(id));
            }
        }
    }

    pub(super) fn remove(&mut self, id: DocumentId) {
        match self {
            Self::Listed(ids) => ids.retain(|other| *other != id),
            Self::Mapped(mapped) => {
                let (bitmap, count) = &mut **mapped;
                *count -= usize::from(bitmap.remove(id));
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Listed(ids) => ids.is_empty(),
            Self::Mapped(mapped) => mapped.0.is_empty(),
        }
    }

    /// Returns about how many bytes the set holds on the heap.
    pub(super) fn heap_len(&self) -> usize {
        match self {
            Self::Listed(ids) if !ids.spilled() => 0,
            Self::Listed(ids) => ALLOCATION_LEN + ids.capacity() * size_of::<DocumentId>(),
            Self::Mapped(mapped) => BITMAP_LEN + mapped.1 * MEMBER_LEN,
        }
    }

    /// Returns the candidates that are in any of these sets.
    pub(super) fn union_within<'a>(
        sets: impl Iterator<Item = &'a Self>,
        candidates: &RoaringBitmap,
    ) -> RoaringBitmap {
        let mut listed = Vec::new();
        let mut bitmaps = Vec::new();
        for set in sets {
            match set {
                Self::Listed(ids) => {
                    listed.extend(ids.iter().filter(|id| candidates.contains(**id)))
                }
                Self::Mapped(mapped) => bitmaps.push(&mapped.0),
            }
        }
        let mapped = match bitmaps[..] {
            [only] => only & candidates,
            _ => bitmaps.union() & candidates,
        };
        mapped | bitmap_of(listed)
    }
}

/// Returns a bitmap of ids that come in any order.
pub(super) fn bitmap_of(mut ids: Vec<DocumentId>) -> RoaringBitmap {
    ids.sort_unstable();
    ids.into_iter().collect()
}
