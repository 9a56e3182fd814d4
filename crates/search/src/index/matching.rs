//! Finds the documents that meet a condition.
//!
//! Each condition of an intersection gets only the *candidates* that passed the earlier ones. So a
//! range, a phrase or a distance examines only the documents that passed the cheap conditions.

use std::ops::Bound::{Excluded, Included};

use roaring::RoaringBitmap;

use super::closeness::ClosenessTest;
use super::numbers::Numbers;
use super::postings::Postings;
use super::ranking::{DOCUMENT_WORK_COUNT, Search, Timer};
use super::terms::{TermId, Terms};
use super::vectors::Vectors;
use super::{DocumentId, FieldIndex, Index};
use crate::error::Result;
use crate::grid::{Point, Shape};
use crate::query::{Circle, Closeness, Node, Pattern, Word};
use crate::vector::Floats;

/// The cost of computing a distance on the earth, measured in words examined.
const PLACE_WORK_COUNT: usize = 64;

impl Index {
    pub(super) fn terms(&self, field: usize) -> &Terms {
        let Some(FieldIndex::Terms(terms)) = self.fields.get(field) else {
            unreachable!("the parser has checked the field's type")
        };
        terms
    }

    pub(super) fn numbers(&self, field: usize) -> &Numbers {
        let Some(FieldIndex::Numbers(numbers)) = self.fields.get(field) else {
            unreachable!("the parser has checked the field's type")
        };
        numbers
    }

    pub(super) fn vectors(&self, field: usize) -> &Vectors {
        let Some(FieldIndex::Vectors(vectors)) = self.fields.get(field) else {
            unreachable!("the parser has checked the field's type")
        };
        vectors
    }

    /// Returns the distance from `origin` to the nearest vector that a document has in a field.
    pub(super) fn distance(
        &self,
        field: usize,
        id: DocumentId,
        origin: &Floats,
        timer: &mut Timer<'_>,
    ) -> Result<Option<f64>> {
        let vectors = self.vectors(field);
        timer.spend(vectors.number_count(id))?;
        Ok(vectors.distance(id, origin))
    }

    /// Returns the candidates that meet a condition.
    pub(super) fn matching(
        &self,
        node: &Node,
        candidates: &RoaringBitmap,
        search: &Search<'_>,
    ) -> Result<RoaringBitmap> {
        search.check_time()?;
        let mut found = RoaringBitmap::new();
        match node {
            Node::All | Node::Optional(_) => found = candidates.clone(),
            Node::Weighted(node, _) => found = self.matching(node, candidates, search)?,
            Node::And(nodes, closeness) => {
                for (index, node) in nodes.iter().enumerate() {
                    let left = if index == 0 { candidates } else { &found };
                    found = self.matching(node, left, search)?;
                }
                if *closeness != Closeness::default() {
                    let test = ClosenessTest::new(self, nodes, *closeness, search)?;
                    found = filter(&found, search, |id, timer| test.passes(id, timer))?;
                }
            }
            Node::Or(nodes) => {
                for node in nodes {
                    found |= self.matching(node, candidates, search)?;
                }
            }
            Node::Not(node) => found = candidates - self.matching(node, candidates, search)?,
            Node::Tags { field, patterns } => {
                for pattern in patterns {
                    found |= self.with_term(*field, pattern, candidates, search)?;
                }
            }
            Node::Range { field, bounds } => {
                found = self.numbers(*field).within(*bounds, candidates)
            }
            Node::Inside { field, circle } => {
                found = inside(self.numbers(*field), *circle, candidates, search)?;
            }
            Node::Marked { fields, mark } => {
                let sets = fields.iter().filter_map(|field| self.marked.get(&(*field, *mark)));
                found = Postings::union_within(sets, candidates);
            }
            Node::Word(word) => found = self.with_word(word, candidates, search)?,
            Node::Phrase { fields, words } => {
                for field in fields.iter() {
                    found |= with_phrase(self.terms(*field), words, candidates, search)?;
                }
            }
            Node::Near { origin, radius } => {
                found = filter(candidates, search, |id, timer| {
                    let distance = self.distance(origin.field, id, &origin.vector, timer)?;
                    Ok(distance.is_some_and(|it| it <= *radius))
                })?;
            }
        }
        Ok(found)
    }

    fn with_term(
        &self,
        field: usize,
        pattern: &Pattern,
        candidates: &RoaringBitmap,
        search: &Search<'_>,
    ) -> Result<RoaringBitmap> {
        search.check_time()?;
        let terms = self.terms(field);
        Ok(terms.having(&terms.fitting(pattern), candidates))
    }

    pub(super) fn with_word(
        &self,
        word: &Word,
        candidates: &RoaringBitmap,
        search: &Search<'_>,
    ) -> Result<RoaringBitmap> {
        let mut found = RoaringBitmap::new();
        for field in word.fields.iter() {
            found |= self.with_term(*field, &word.pattern, candidates, search)?;
        }
        Ok(found)
    }
}

/// Returns the candidates with a point inside a circle. Distances are computed only for those in
/// the cells around the circle.
fn inside(
    scores: &Numbers,
    Circle { centre, radius_m }: Circle,
    candidates: &RoaringBitmap,
    search: &Search<'_>,
) -> Result<RoaringBitmap> {
    let shape = Shape::Circle { radius_m };
    let mut near = RoaringBitmap::new();
    if shape.is_polar(centre) {
        near.clone_from(candidates);
    } else {
        for cell in shape.score_ranges(centre) {
            search.check_time()?;
            let bounds = (Included(cell.start as f64), Excluded(cell.end as f64));
            near |= scores.within(bounds, candidates);
        }
    }
    filter(&near, search, |id, timer| {
        for score in scores.all(id) {
            timer.spend(PLACE_WORK_COUNT)?;
            if shape.distance_inside(centre, Point::of_score(score)).is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

fn with_phrase(
    terms: &Terms,
    words: &[Vec<u8>],
    candidates: &RoaringBitmap,
    search: &Search<'_>,
) -> Result<RoaringBitmap> {
    let Some(ids) = words.iter().map(|word| terms.id_of(word)).collect::<Option<Vec<_>>>() else {
        return Ok(RoaringBitmap::new());
    };
    let mut left = candidates.clone();
    for id in &ids {
        search.check_time()?;
        left = terms.having(&[*id], &left);
    }
    if ids.len() == 1 {
        return Ok(left);
    }
    filter(&left, search, |id, timer| has_phrase(terms.sequence(id), &ids, timer))
}

/// Returns whether a document's sequence of terms contains a phrase.
fn has_phrase(sequence: &[TermId], phrase: &[TermId], timer: &mut Timer<'_>) -> Result<bool> {
    timer.spend(sequence.len())?;
    for row in sequence.windows(phrase.len()).filter(|row| row.first() == phrase.first()) {
        timer.spend(phrase.len())?;
        if row == phrase {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the candidates that pass a test, which may take long.
fn filter(
    candidates: &RoaringBitmap,
    search: &Search<'_>,
    passes: impl Fn(DocumentId, &mut Timer<'_>) -> Result<bool>,
) -> Result<RoaringBitmap> {
    let mut found = Vec::new();
    let timer = &mut search.timer();
    for id in candidates {
        timer.spend(DOCUMENT_WORK_COUNT)?;
        if passes(id, timer)? {
            found.push(id);
        }
    }
    Ok(found.into_iter().collect())
}
