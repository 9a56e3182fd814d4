//! Checks `SLOP` and `INORDER`: whether a document has the parts of an intersection close together.
//!
//! As in Redis, a document's text fields count as one text, in the order of the schema. A part of
//! the intersection occurs wherever one of its words does. A part without a word in the document,
//! such as a tag, is ignored.

use super::ranking::{Search, Timer};
use super::word_tables::{WordTable, walk};
use super::{DocumentId, Index};
use crate::error::Result;
use crate::query::{Closeness, Node};

/// The `SLOP` and `INORDER` test of one intersection.
pub(super) struct ClosenessTest<'a> {
    closeness: Closeness,
    tables: Vec<WordTable<'a>>,
    /// For each word, the index of its part.
    parts: Vec<usize>,
    part_count: usize,
}

impl<'a> ClosenessTest<'a> {
    pub(super) fn new(
        index: &'a Index,
        nodes: &[Node],
        closeness: Closeness,
        search: &Search<'_>,
    ) -> Result<Self> {
        let mut words = Vec::new();
        let mut parts = Vec::new();
        for (part, node) in nodes.iter().enumerate() {
            words.append(&mut node.words());
            parts.resize(words.len(), part);
        }
        let tables = index.word_tables(&words, search)?;
        Ok(Self { closeness, tables, parts, part_count: nodes.len() })
    }

    pub(super) fn passes(&self, id: DocumentId, timer: &mut Timer<'_>) -> Result<bool> {
        let mut is_present = vec![false; self.part_count];
        self.find(id, timer, |part, _| {
            is_present.get_mut(part).into_iter().for_each(|it| *it = true);
            false
        })?;
        let present: Vec<_> = (0..).zip(is_present).filter(|it| it.1).map(|it| it.0).collect();
        if present.len() < 2 {
            return Ok(true);
        }

        // The window may span the parts themselves, plus the slop.
        let distance_max =
            self.closeness.slop.unwrap_or(usize::MAX).saturating_add(present.len() - 1);
        // For each present part, `starts` holds the part's last position. If the order matters, it
        // holds instead the latest position at which an in-order sequence of all parts up to this
        // one begins.
        let mut starts = vec![None; present.len()];
        self.find(id, timer, |part, position| {
            let rank = present.partition_point(|other| *other < part);
            let start = match rank.checked_sub(1) {
                Some(before) if self.closeness.is_in_order => starts.get(before).copied().flatten(),
                _ => Some(position),
            };
            starts.get_mut(rank).into_iter().for_each(|it| *it = start);
            let Some(first) = starts.iter().min().copied().flatten() else { return false };
            if self.closeness.is_in_order {
                rank + 1 == starts.len() && position - first <= distance_max
            } else {
                (1..=distance_max).contains(&(position - first))
            }
        })
    }

    /// Calls `is_found` with each occurrence of a part, in the order of the document, until it
    /// returns `true`.
    fn find(
        &self,
        id: DocumentId,
        timer: &mut Timer<'_>,
        mut is_found: impl FnMut(usize, usize) -> bool,
    ) -> Result<bool> {
        walk(&self.tables, id, timer, self.part_count, |found| {
            self.parts.get(found.word).is_some_and(|part| is_found(*part, found.position))
        })
    }
}
