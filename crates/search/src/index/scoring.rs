//! Okapi BM25, with Lucene's inverse document frequency, which is never negative:
//!
//! ```text
//! score = SCORE × Σ ln(1 + (N − n + 0.5) / (n + 0.5)) × f × (k + 1) / (f + k × (1 − b + b × len / mean len))
//! ```
//!
//! The sum is over the query's words. `n` of the `N` documents have the word, and `f` is how often
//! this document has it, with the fields' weights. All that fit a stem or a prefix count as one word.
//! `$weight` multiplies a word's term of the sum.

use super::ranking::{Search, Timer};
use super::word_tables::WordTable;
use super::{DocumentId, Index};
use crate::error::Result;
use crate::part::Counts;
use crate::query::Word;

/// The usual constants, which Redis has too.
const K: f64 = 1.2;
const B: f64 = 0.75;

/// Scores the documents of one search.
pub(super) struct Scorer<'a> {
    index: &'a Index,
    fields: Vec<WordTable<'a>>,
    /// For each word its inverse document frequency, times its weight.
    rarities: Vec<f64>,
    mean_word_count: f64,
    /// Memory for one document's frequencies.
    frequencies: Vec<f64>,
}

impl Index {
    /// Counts the documents that a search sees, their words, and those with each scored word.
    pub(super) fn counts(&self, search: &Search<'_>) -> Result<Counts> {
        let totals = self.totals_in(&search.view);
        let has_all = totals.document_count == self.all.len();
        let mut frequencies = Vec::new();
        for word in &search.request.query.scored {
            let found = self.with_word(word, &self.all, search)?;
            let seen = found.iter().filter(|id| search.view.has(self.row(*id)));
            frequencies.push(if has_all { found.len() } else { seen.count() as u64 });
        }
        let document_count = totals.document_count;
        let word_count = totals.word_count;
        Ok(Counts { document_count, word_count, frequencies })
    }
}

impl<'a> Scorer<'a> {
    pub(super) fn new(index: &'a Index, search: &Search<'_>, counts: &Counts) -> Result<Self> {
        let scored = &search.request.query.scored;
        let mut fields = index.word_tables(scored, search)?;
        fields.retain(|field| !field.words.is_empty());

        // The counts may be a little older than the documents.
        let document_count = counts.document_count.max(1) as f64;
        let rarity_of = |(frequency, word): (&u64, &Word)| {
            let frequency = *frequency as f64;
            word.weight
                * (((document_count - frequency).max(0.0) + 0.5) / (frequency + 0.5)).ln_1p()
        };
        Ok(Self {
            index,
            fields,
            rarities: counts.frequencies.iter().zip(scored).map(rarity_of).collect(),
            mean_word_count: counts.word_count.max(1) as f64 / document_count,
            frequencies: vec![0.0; scored.len()],
        })
    }

    pub(super) fn score(&mut self, id: DocumentId, timer: &mut Timer<'_>) -> Result<f64> {
        timer.spend(self.frequencies.len() + self.fields.len())?;
        self.frequencies.fill(0.0);
        for WordTable { terms, weight, words } in &self.fields {
            let sequence = terms.sequence(id);
            timer.spend(sequence.len())?;
            for positions in sequence.iter().filter_map(|term| words.get(term)) {
                timer.spend(positions.len())?;
                for at in positions {
                    if let Some(frequency) = self.frequencies.get_mut(*at) {
                        *frequency += weight;
                    }
                }
            }
        }
        let length = f64::from(self.index.row(id).word_count) / self.mean_word_count;
        let damping = K * (1.0 - B + B * length);
        let term = |(frequency, rarity): (&f64, &f64)| {
            rarity * frequency * (K + 1.0) / (frequency + damping)
        };
        let sum: f64 = self.frequencies.iter().zip(&self.rarities).map(term).sum();
        Ok(self.index.schema.score * sum)
    }
}
