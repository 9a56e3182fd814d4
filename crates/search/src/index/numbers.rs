//! The values of a numeric or geo field. They are kept twice: sorted by value, for searches of
//! narrow ranges, and by document, for wide ranges.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::ops::RangeBounds;

use roaring::RoaringBitmap;

use super::column::Column;
use super::postings::bitmap_of;
use super::{DocumentId, TREE_ITEM_LEN};

/// One step through the sorted values costs as much as checking this many candidates.
const STEP_COST: u64 = 8;

/// A document's first number. NaN, which is never a valid value, means that it has none.
#[derive(Clone, Copy, Debug)]
struct First(f64);

/// The values of one field.
#[derive(Debug, Default)]
pub(super) struct Numbers {
    ordered: BTreeSet<(u64, DocumentId)>,
    firsts: Column<First>,
    /// The values after the first, for documents that have an array.
    others: BTreeMap<DocumentId, Box<[f64]>>,
    others_len: usize,
}

impl Default for First {
    fn default() -> Self {
        Self(f64::NAN)
    }
}

/// Maps a number to an integer that sorts in the same order.
fn rank_of(number: f64) -> u64 {
    if number.is_sign_negative() { !number.to_bits() } else { number.to_bits() | 1 << 63 }
}

fn others_len(others: &[f64]) -> usize {
    2 * TREE_ITEM_LEN + size_of_val(others)
}

impl Numbers {
    pub(super) fn insert(&mut self, id: DocumentId, numbers: &[f64]) {
        let Some((first, others)) = numbers.split_first() else { return };
        self.ordered.extend(numbers.iter().map(|number| (rank_of(*number), id)));
        self.firsts.set(id, First(*first));
        if !others.is_empty() {
            self.others_len += others_len(others);
            self.others.insert(id, others.into());
        }
    }

    pub(super) fn remove(&mut self, id: DocumentId) {
        let First(first) = self.firsts.take(id);
        let others = self.others.remove(&id);
        self.others_len -= others.as_deref().map_or(0, others_len);
        for number in others.iter().flatten().chain([&first]) {
            self.ordered.remove(&(rank_of(*number), id));
        }
    }

    pub(super) fn first(&self, id: DocumentId) -> Option<f64> {
        self.firsts.get(id).map(|first| first.0).filter(|number| !number.is_nan())
    }

    /// Returns all numbers of a document.
    pub(super) fn all(&self, id: DocumentId) -> impl Iterator<Item = f64> {
        self.first(id).into_iter().chain(self.others.get(&id).into_iter().flatten().copied())
    }

    /// Returns the candidates that have a number within the bounds.
    pub(super) fn within(
        &self,
        bounds: (Bound<f64>, Bound<f64>),
        candidates: &RoaringBitmap,
    ) -> RoaringBitmap {
        let start = match bounds.0 {
            Included(low) => rank_of(low),
            Excluded(low) => rank_of(low) + 1,
            Unbounded => 0,
        };
        let end = match bounds.1 {
            Included(high) => rank_of(high) + 1,
            Excluded(high) => rank_of(high),
            Unbounded => u64::MAX,
        };
        let mut ordered = self.ordered.range((start, 0)..(end.max(start), 0));
        let step_count_max = usize::try_from(candidates.len() / STEP_COST).unwrap_or(0);
        let ids: Vec<_> = ordered.by_ref().take(step_count_max).map(|(_, id)| *id).collect();
        if ordered.next().is_none() {
            return bitmap_of(ids) & candidates;
        }

        // The range has too many documents to list, so check each candidate instead.
        let has_other = |id| {
            self.others.get(&id).is_some_and(|others| others.iter().any(|it| bounds.contains(it)))
        };
        let has_first = |id| self.first(id).is_some_and(|first| bounds.contains(&first));
        candidates.iter().filter(|id| has_first(*id) || has_other(*id)).collect()
    }

    pub(super) fn memory_len(&self) -> usize {
        self.ordered.len() * TREE_ITEM_LEN + self.firsts.memory_len() + self.others_len
    }
}
