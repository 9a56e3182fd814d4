//! Okapi BM25, with Lucene's inverse document frequency, which is never negative:
//!
//! ```text
//! score = SCORE × Σ ln(1 + (N − n + 0.5) / (n + 0.5)) × f × (k + 1) / (f + k × (1 − b + b × len / mean len))
//! ```
//!
//! The sum is over the query's words. `n` of the `N` documents have the word, and `f` is how often
//! this document has it, with the fields' weights. All that fit a stem or a prefix count as one word.

use foldhash::HashMap;
use smallvec::SmallVec;

use super::ranking::{Search, Timer};
use super::terms::{TermId, Terms};
use super::{DocumentId, Index};
use crate::error::{Error, Result};
use crate::part::Counts;
use crate::schema::Kind;

/// The usual constants, which Redis has too.
const K: f64 = 1.2;
const B: f64 = 0.75;

/// Most terms that the words of one query stand for. Each takes about 40 bytes.
const TERM_COUNT_MAX: usize = 1 << 20;

/// A text field with the query's words.
struct ScoredField<'a> {
    terms: &'a Terms,
    weight: f64,
    /// For each term, the positions of the words that it fits.
    words: HashMap<TermId, SmallVec<usize, 1>>,
}

/// Scores the documents of one search.
pub(super) struct Scorer<'a> {
    index: &'a Index,
    fields: Vec<ScoredField<'a>>,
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
        let mut fields = Vec::new();
        let mut term_count = 0;
        for (position, field) in index.schema.fields.iter().enumerate() {
            let Kind::Text { weight, .. } = field.kind else { continue };
            let terms = index.terms(position);
            let mut words = HashMap::<_, SmallVec<_, 1>>::default();
            for (at, word) in scored.iter().enumerate().filter(|it| it.1.fields.contains(&position))
            {
                search.check_time()?;
                let ids = terms.fitting(&word.pattern, search.request.is_stemmed);
                term_count += ids.len();
                if term_count > TERM_COUNT_MAX {
                    let problem =
                        format!("the query's words stand for over {TERM_COUNT_MAX} words");
                    return Err(Error::Argument(problem));
                }
                ids.into_iter().for_each(|id| words.entry(id).or_default().push(at));
            }
            if !words.is_empty() {
                fields.push(ScoredField { terms, weight, words });
            }
        }

        // The counts may be a little older than the documents.
        let document_count = counts.document_count.max(1) as f64;
        let rarity_of = |frequency: &u64| {
            let frequency = *frequency as f64;
            (((document_count - frequency).max(0.0) + 0.5) / (frequency + 0.5)).ln_1p()
        };
        Ok(Self {
            index,
            fields,
            rarities: counts.frequencies.iter().map(rarity_of).collect(),
            mean_word_count: counts.word_count.max(1) as f64 / document_count,
            frequencies: vec![0.0; scored.len()],
        })
    }

    pub(super) fn score(&mut self, id: DocumentId, timer: &mut Timer<'_>) -> Result<f64> {
        timer.spend(self.frequencies.len() + self.fields.len())?;
        self.frequencies.fill(0.0);
        for ScoredField { terms, weight, words } in &self.fields {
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
