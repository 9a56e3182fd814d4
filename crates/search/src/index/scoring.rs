//! The counts that scores need, and the default scorer `BM25STD`.
//!
//! The scorer is Okapi BM25, with Lucene's inverse document frequency, which is never negative:
//!
//! ```text
//! score = SCORE × Σ ln(1 + (N − n + 0.5) / (n + 0.5)) × f × (k + 1) / (f + k × (1 − b + b × len / mean len))
//! ```
//!
//! The sum is over the query's words. `n` of the `N` documents have the word, and `f` is how often
//! this document has it, weighted by field. All terms that match a stem or a prefix count as one
//! word. `$weight` multiplies a word's term of the sum.

use roaring::RoaringBitmap;

use super::norms::Norms;
use super::ranking::{DOCUMENT_WORK_COUNT, Search, Timer};
use super::tree_scoring::TreeScorer;
use super::word_tables::WordTable;
use super::{DocumentId, Index};
use crate::error::Result;
use crate::part::Counts;
use crate::query::{Scorer, Word};

/// BM25's usual constants, which Redis uses too.
const K: f64 = 1.2;
const B: f64 = 0.75;

/// Scores the hits of one search.
pub(super) enum Scoring<'a> {
    /// Every hit gets the same score, which is this value.
    Equal(f64),
    Okapi(Okapi<'a>),
    Tree(Box<TreeScorer<'a>>),
}

/// Scores by `BM25STD`.
pub(super) struct Okapi<'a> {
    index: &'a Index,
    fields: Vec<WordTable<'a>>,
    /// For each word its inverse document frequency, times its weight.
    rarities: Vec<f64>,
    mean_word_count: f64,
    /// A reusable buffer for one document's frequencies.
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
        // Send at least one frequency, because a part without any would be taken for a final
        // answer.
        if frequencies.is_empty() {
            frequencies.push(0);
        }
        let document_count = totals.document_count;
        let word_count = match search.request.query.scorer {
            Scorer::Bm25 => self.weighted_word_count(search)?,
            _ => totals.word_count,
        };
        Ok(Counts { document_count, word_count, frequencies })
    }

    /// Counts the words that a search sees, weighted by their fields.
    fn weighted_word_count(&self, search: &Search<'_>) -> Result<u64> {
        let norms = Norms::new(self);
        let timer = &mut search.timer();
        let mut count = 0.0;
        for id in &self.all {
            timer.spend(DOCUMENT_WORK_COUNT)?;
            if search.view.has(self.row(id)) {
                count += norms.length(id, timer)?;
            }
        }
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is whole")]
        Ok(count as u64)
    }
}

impl<'a> Scoring<'a> {
    /// Prepares to score `hits`. Without counts, all scores are equal.
    pub(super) fn new(
        index: &'a Index,
        search: &'a Search<'a>,
        counts: Option<&Counts>,
        hits: &RoaringBitmap,
    ) -> Result<Self> {
        Ok(match counts {
            None => Self::Equal(index.schema.score),
            Some(counts) if search.request.query.scorer.follows_tree() => {
                Self::Tree(Box::new(TreeScorer::new(index, search, counts, hits)?))
            }
            Some(counts) => Self::Okapi(Okapi::new(index, search, counts)?),
        })
    }

    #[inline]
    pub(super) fn score(&mut self, id: DocumentId, timer: &mut Timer<'_>) -> Result<f64> {
        match self {
            Self::Equal(score) => Ok(*score),
            Self::Okapi(okapi) => okapi.score(id, timer),
            Self::Tree(tree) => tree.score(id, timer),
        }
    }
}

impl<'a> Okapi<'a> {
    fn new(index: &'a Index, search: &Search<'_>, counts: &Counts) -> Result<Self> {
        let scored = &search.request.query.scored;
        let mut fields = index.word_tables(scored, search)?;
        fields.retain(|field| !field.words.is_empty());

        // Guard against counts that are too low, because they may be a little older than the
        // documents.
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

    fn score(&mut self, id: DocumentId, timer: &mut Timer<'_>) -> Result<f64> {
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
