//! Redis's scorers that follow the query's tree. Only the parts of the query that a document
//! matches count for its score.
//!
//! | scorer | a word or tag | the sum of all is divided by |
//! |---|---|---|
//! | `TFIDF` | `f × idf` | the spread, and the frequency of the document's most frequent word |
//! | `TFIDF.DOCNORM` | `f × idf` | the spread, and the document's length |
//! | `BM25` | `idf × f / (f + k × (1 − b + b × mean length))` | the spread |
//! | `DISMAX` | `f`; of a union only the highest counts | nothing |
//!
//! `f` is how often the document has the word, and is 1 for a tag. If `n` of `N` documents have the
//! word or tag, `idf` is `⌊log₂(1 + (N + 1) / n)⌋`. For a range, a circle or `*`, both `f` and
//! `idf` are 1.
//!
//! The *spread* is the square root of the sum of the squared distances between neighbouring parts
//! of the query's top level. If there are no such distances, it is the number of these parts minus
//! one.

use roaring::RoaringBitmap;

use super::norms::{Norms, frequency_of};
use super::ranking::{Search, Timer};
use super::word_tables::{WordTable, walk};
use super::{DocumentId, Index};
use crate::error::Result;
use crate::part::Counts;
use crate::query::{Fit, Node, Scorer};

/// The constants of `BM25`. Redis stores them as 32-bit floats.
const K: f32 = 1.2;
const B: f64 = 0.5;

/// The contribution of a part of the query to the score.
enum Share {
    Nothing,
    /// A condition without words or tags.
    Plain,
    /// A word or a tag, by its index among the query's scored words.
    Word(usize),
    Tag(usize),
    All(Vec<Share>),
    /// The alternatives of a union, each with the hits that match it.
    Any(Vec<(Share, RoaringBitmap)>),
    Optional(Box<(Share, RoaringBitmap)>),
    Weighted(Box<Share>, f64),
}

/// Turns a query into a tree of score contributions.
struct Planner<'a> {
    index: &'a Index,
    search: &'a Search<'a>,
    counts: &'a Counts,
    /// The number of scored words so far. They are visited in the order in which the query lists
    /// them.
    word_count: usize,
    /// The memory of the sets of hits.
    len: usize,
}

/// Scores the documents of one search.
pub(super) struct TreeScorer<'a> {
    search: &'a Search<'a>,
    /// The index's `SCORE`.
    factor: f64,
    root: Share,
    tables: Vec<WordTable<'a>>,
    norms: Norms<'a>,
    /// The `idf` of each scored word.
    rarities: Vec<f64>,
    mean_length: f64,
    /// A reusable buffer for one document's frequencies.
    frequencies: Vec<f64>,
}

impl Planner<'_> {
    fn next_word(&mut self) -> usize {
        self.word_count += 1;
        self.word_count - 1
    }

    /// Returns the contribution of a condition that all `hits` match.
    fn share(&mut self, node: &Node, hits: &RoaringBitmap) -> Result<Share> {
        Ok(match node {
            Node::Not(_) | Node::Marked { .. } | Node::Near { .. } => Share::Nothing,
            Node::All if self.search.request.query.neighbour_count.is_some() => Share::Nothing,
            Node::All | Node::Range { .. } | Node::Inside { .. } => Share::Plain,
            Node::Tags { patterns, .. } if patterns.is_empty() => Share::Nothing,
            Node::Tags { .. } => Share::Tag(self.next_word()),
            Node::Word(_) => Share::Word(self.next_word()),
            Node::Phrase { words, .. } => {
                Share::All(words.iter().map(|_| Share::Word(self.next_word())).collect())
            }
            Node::And(nodes, closeness) => {
                let shares = nodes.iter().map(|node| self.share(node, hits));
                let mut shares = shares.collect::<Result<Vec<_>>>()?;
                // Sort the parts as Redis does, the rarest first, because that order decides which
                // parts are neighbours.
                if !closeness.is_in_order {
                    shares.sort_by_cached_key(|share| share.estimate(self.counts));
                }
                Share::All(shares)
            }
            Node::Or(nodes) => {
                Share::Any(nodes.iter().map(|it| self.choice(it, hits)).collect::<Result<_>>()?)
            }
            Node::Optional(node) => Share::Optional(Box::new(self.choice(node, hits)?)),
            Node::Weighted(node, weight) => {
                Share::Weighted(Box::new(self.share(node, hits)?), *weight)
            }
        })
    }

    /// Returns the contribution of a condition that only some of `hits` match, and the hits that
    /// do.
    fn choice(&mut self, node: &Node, hits: &RoaringBitmap) -> Result<(Share, RoaringBitmap)> {
        let found = self.index.matching(node, hits, self.search)?;
        self.len += found.serialized_size();
        self.search.check_len(self.len)?;
        Ok((self.share(node, &found)?, found))
    }
}

impl Share {
    /// Estimates how many documents of all slots match this part of the query.
    fn estimate(&self, counts: &Counts) -> u64 {
        match self {
            Self::Word(at) | Self::Tag(at) => counts.frequencies.get(*at).copied().unwrap_or(0),
            Self::All(shares) => {
                let lowest = shares.iter().map(|share| share.estimate(counts)).min();
                lowest.and_then(|it| it.checked_div(shares.len() as u64)).unwrap_or(0)
            }
            Self::Any(choices) => choices.iter().map(|(share, _)| share.estimate(counts)).sum(),
            Self::Weighted(share, _) => share.estimate(counts),
            Self::Nothing | Self::Plain | Self::Optional(_) => counts.document_count,
        }
    }

    /// Returns the direct children that a document matches.
    fn parts(&self, id: DocumentId) -> impl Iterator<Item = &Self> {
        let (shares, choices): (&[Self], &[(Self, RoaringBitmap)]) = match self {
            Self::All(shares) => (shares, &[]),
            Self::Weighted(share, _) => (std::slice::from_ref(&**share), &[]),
            Self::Any(choices) => (&[], choices),
            Self::Optional(choice) => (&[], std::slice::from_ref(&**choice)),
            _ => (&[], &[]),
        };
        let met = choices.iter().filter(move |(_, hits)| hits.contains(id));
        shares.iter().chain(met.map(|(share, _)| share))
    }

    /// Returns the parts of the query's top level that a document matches.
    fn top_parts(&self, id: DocumentId) -> Vec<&Self> {
        let parts = self.parts(id);
        match self {
            Self::Weighted(..) | Self::Optional(_) => {
                parts.flat_map(|it| it.top_parts(id)).collect()
            }
            _ => parts.collect(),
        }
    }

    /// Adds the indexes of the words that count for a document.
    fn add_words(&self, id: DocumentId, words: &mut Vec<usize>) {
        match self {
            Self::Word(at) => words.push(*at),
            _ => self.parts(id).for_each(|part| part.add_words(id, words)),
        }
    }
}

impl<'a> TreeScorer<'a> {
    pub(super) fn new(
        index: &'a Index,
        search: &'a Search<'a>,
        counts: &Counts,
        hits: &RoaringBitmap,
    ) -> Result<Self> {
        let query = &search.request.query;
        let mut planner = Planner { index, search, counts, word_count: 0, len: 0 };
        let rarity_of = |frequency: &u64| {
            f64::from((1 + (counts.document_count + 1) / (*frequency).max(1)).ilog2())
        };
        Ok(Self {
            search,
            factor: index.schema.score,
            root: planner.share(&query.filter, hits)?,
            tables: index.word_tables(&query.scored, search)?,
            norms: Norms::new(index),
            rarities: counts.frequencies.iter().map(rarity_of).collect(),
            mean_length: counts.word_count as f64 / counts.document_count.max(1) as f64,
            frequencies: vec![0.0; query.scored.len()],
        })
    }

    pub(super) fn score(&mut self, id: DocumentId, timer: &mut Timer<'_>) -> Result<f64> {
        let query = &self.search.request.query;
        timer.spend(query.term_count)?;
        self.frequencies.fill(0.0);
        walk(&self.tables, id, timer, 1, |found| {
            let is_stem =
                query.scored.get(found.word).is_some_and(|it| it.pattern.fit == Fit::Stem);
            if let Some(frequency) = self.frequencies.get_mut(found.word) {
                *frequency += frequency_of(found.weight, is_stem);
            }
            false
        })?;
        let sum = self.sum(&self.root, id);
        let norm = match query.scorer {
            Scorer::DisMax => return Ok(sum),
            Scorer::TfIdf => self.norms.highest_frequency(id, self.search, timer)?,
            Scorer::TfIdfDocNorm => self.norms.length(id, timer)?,
            _ => 1.0,
        };
        if norm == 0.0 {
            return Ok(0.0);
        }
        Ok(self.factor * sum / norm / self.spread(id, timer)? as f64)
    }

    fn sum(&self, share: &Share, id: DocumentId) -> f64 {
        let scorer = self.search.request.query.scorer;
        let value_at = |values: &[f64], at: usize| values.get(at).copied().unwrap_or(0.0);
        let sums = share.parts(id).map(|part| self.sum(part, id));
        let (frequency, rarity) = match *share {
            Share::Plain => (1.0, 1.0),
            Share::Word(at) => (value_at(&self.frequencies, at), value_at(&self.rarities, at)),
            Share::Tag(at) => (1.0, value_at(&self.rarities, at)),
            Share::Weighted(_, weight) => return sums.fold(weight, |product, sum| product * sum),
            Share::Any(_) if scorer == Scorer::DisMax => return sums.fold(0.0, f64::max),
            // Use `fold`, because `sum()` gives -0 when there are no parts.
            _ => return sums.fold(0.0, |total, sum| total + sum),
        };
        match scorer {
            Scorer::DisMax => frequency,
            Scorer::Bm25 => {
                rarity * frequency / (frequency + f64::from(K) * (1.0 - B + B * self.mean_length))
            }
            _ => frequency * rarity,
        }
    }

    fn spread(&self, id: DocumentId, timer: &mut Timer<'_>) -> Result<usize> {
        let parts = self.root.top_parts(id);
        if parts.len() < 2 || self.search.request.query.neighbour_count.is_some() {
            return Ok(1);
        }
        // Give each word the rank of its part among the parts that have words.
        let mut ranks = vec![None::<usize>; self.frequencies.len()];
        let mut rank_count = 0;
        for part in &parts {
            let mut words = Vec::new();
            part.add_words(id, &mut words);
            for word in &words {
                ranks.get_mut(*word).into_iter().for_each(|it| *it = Some(rank_count));
            }
            rank_count += usize::from(!words.is_empty());
        }

        // `gaps[rank]` is the smallest distance between that part and the next.
        let mut last_positions = vec![None::<usize>; rank_count];
        let mut gaps = vec![None::<usize>; rank_count];
        walk(&self.tables, id, timer, 1, |found| {
            let Some(&Some(rank)) = ranks.get(found.word) else { return false };
            for other in [rank.checked_sub(1), Some(rank + 1)].into_iter().flatten() {
                // Redis stops looking once two parts are adjacent.
                if let Some(&Some(last)) = last_positions.get(other)
                    && let Some(gap) = gaps.get_mut(rank.min(other))
                    && gap.is_none_or(|gap| gap > 1 && gap > found.position - last)
                {
                    *gap = Some(found.position - last);
                }
            }
            last_positions.get_mut(rank).into_iter().for_each(|it| *it = Some(found.position));
            false
        })?;
        let squares = gaps.into_iter().flatten().map(|gap| gap.saturating_pow(2));
        Ok(match squares.fold(0, usize::saturating_add) {
            0 => parts.len() - 1,
            sum => sum.isqrt(),
        })
    }
}
