//! Document norms: the values that `TFIDF` and `BM25` divide a score by. They are computed for each
//! search, so that an index pays nothing for these rarely used scorers.

use foldhash::HashMap;

use super::ranking::{Search, Timer};
use super::terms::{GAP, TermId, Terms};
use super::{DocumentId, Index};
use crate::error::Result;
use crate::schema::{Field, Kind};

/// The fraction of a field's weight that a word's stem gets, as in Redis.
const STEM_FACTOR: f64 = 0.2;

/// The cost of stemming a word, measured in words examined.
const STEM_WORK_COUNT: usize = 64;

/// The approximate memory of a cached word, besides its text and its stem.
const KNOWN_LEN: usize = 192;

/// A word, or a stem.
#[derive(PartialEq, Eq, Hash)]
enum Form<'a> {
    Word(&'a [u8]),
    Stem(Vec<u8>),
}

/// Computes the norms of documents.
pub(super) struct Norms<'a> {
    /// The text fields, with their weights.
    texts: Vec<(&'a Terms, f64)>,
    /// A number for each word and stem seen so far, which is the same in all fields.
    numbers: HashMap<Form<'a>, usize>,
    /// For each term that has been seen, the numbers of its word and of its stem. The key is an
    /// index into `texts`, and the term's id.
    known: HashMap<(usize, TermId), [Option<usize>; 2]>,
    /// The memory of `numbers` and `known`.
    len: usize,
}

/// Returns how much one occurrence of a word counts in a field of this weight. Redis counts in
/// whole numbers.
pub(super) fn frequency_of(weight: f64, is_stem: bool) -> f64 {
    let factor = if is_stem { STEM_FACTOR } else { 1.0 };
    (weight * factor).floor().max(1.0)
}

impl<'a> Norms<'a> {
    pub(super) fn new(index: &'a Index) -> Self {
        let text_at = |position| match index.schema.fields.get(position) {
            Some(Field { kind: Kind::Text { weight, .. }, .. }) => (index.terms(position), *weight),
            _ => unreachable!("it is a text field"),
        };
        let texts = index.schema.searchable_texts().map(text_at).collect();
        Self { texts, numbers: HashMap::default(), known: HashMap::default(), len: 0 }
    }

    /// Returns the number of a document's words, weighted by their fields.
    pub(super) fn length(&self, id: DocumentId, timer: &mut Timer<'_>) -> Result<f64> {
        let mut length = 0.0;
        for (terms, weight) in &self.texts {
            let sequence = terms.sequence(id);
            timer.spend(1 + sequence.len())?;
            let word_count = sequence.iter().filter(|term| **term != GAP).count();
            length += word_count as f64 * frequency_of(*weight, false);
        }
        Ok(length)
    }

    /// Returns the frequency of a document's most frequent word or stem.
    pub(super) fn highest_frequency(
        &mut self,
        id: DocumentId,
        search: &Search<'_>,
        timer: &mut Timer<'_>,
    ) -> Result<f64> {
        let Self { texts, numbers, known, len } = self;
        let mut frequencies = HashMap::<usize, f64>::default();
        for (at, &(terms, weight)) in texts.iter().enumerate() {
            timer.spend(1)?;
            for &term in terms.sequence(id) {
                let Some(word) = terms.text(term) else { continue };
                timer.spend(STEM_WORK_COUNT)?;
                let forms = known.entry((at, term)).or_insert_with(|| {
                    *len += KNOWN_LEN + word.len();
                    [Some(Form::Word(word)), terms.stem(word).map(Form::Stem)].map(|form| {
                        let next = numbers.len();
                        Some(*numbers.entry(form?).or_insert(next))
                    })
                });
                for (form, is_stem) in forms.iter().zip([false, true]) {
                    let Some(number) = form else { continue };
                    *frequencies.entry(*number).or_default() += frequency_of(weight, is_stem);
                }
                search.check_len(*len)?;
            }
        }
        Ok(frequencies.into_values().fold(0.0, f64::max))
    }
}
