//! Partial answers, called *parts*: what one server finds in its slots, and how the parts are
//! merged into one answer.
//!
//! The answer does not depend on how the slots are divided among servers: scores use counts that
//! are summed over all parts, and ties are ordered by key.

use std::borrow::Cow;
use std::cmp::Ordering;

use crate::request::Request;

/// The names and values that a hit returns. `None` is JSON's `null`.
pub type Content = Vec<(Vec<u8>, Option<Vec<u8>>)>;

/// What a hit is sorted by.
#[derive(Clone, Debug, PartialEq)]
pub enum SortValue<'a> {
    /// A score, a distance, or the value of a numeric field.
    Number(f64),
    /// The value of a tag or text field.
    Text(Cow<'a, [u8]>),
    /// The document lacks the field. Such a hit comes last in both directions.
    Missing,
}

/// A document that a search has found.
#[derive(Clone, Debug, PartialEq)]
pub struct Hit<'a> {
    /// The document's key.
    pub key: Cow<'a, [u8]>,
    /// The score, if the request needs scores.
    pub score: f64,
    /// The vector distance, if the query names one.
    pub distance: Option<f64>,
    /// The value by which the hit is sorted.
    pub sort_value: SortValue<'a>,
    /// The names and values to return.
    pub content: Content,
}

/// The statistics of all documents that BM25 needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// The number of documents.
    pub document_count: u64,
    /// The number of words in all their texts.
    pub word_count: u64,
    /// For each [scored word](crate::query::Query::scored), the number of documents that have it.
    pub frequencies: Vec<u64>,
}

/// What a search has found in some slots.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Part {
    /// The counts of these slots, if the request needs counts and did not carry them.
    pub counts: Counts,
    /// The number of documents that match.
    pub total: u64,
    /// The best of the matches.
    pub hits: Vec<Hit<'static>>,
    /// Whether this is the whole answer, with just the hits of the page.
    pub is_whole: bool,
}

/// The statistics that `FT.INFO` reports for some slots.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The documents in the index.
    pub document_count: u64,
    /// The documents that are left out, because a value does not fit its field.
    pub failure_count: u64,
    /// The key of one document that is left out, and what is wrong with it.
    pub failure: Option<(Vec<u8>, String)>,
    /// The number of slots.
    pub slot_count: u64,
    /// The number of slots that are still being indexed.
    pub unfinished_count: u64,
    /// The memory of the index at these slots' servers, including that for other copies.
    pub memory_len: u64,
    /// Whether a server has unloaded the index for lack of memory.
    pub is_unloaded: bool,
}

impl Hit<'_> {
    pub(crate) fn into_owned(self) -> Hit<'static> {
        let sort_value = match self.sort_value {
            SortValue::Number(number) => SortValue::Number(number),
            SortValue::Text(text) => SortValue::Text(text.into_owned().into()),
            SortValue::Missing => SortValue::Missing,
        };
        let Self { key, score, distance, content, .. } = self;
        Hit { key: key.into_owned().into(), score, distance, sort_value, content }
    }

    /// Returns about how many bytes of memory the hit holds.
    #[must_use]
    pub fn memory_len(&self) -> usize {
        let pair_len = |pair: &(Vec<u8>, Option<Vec<u8>>)| {
            size_of_val(pair) + pair.0.len() + pair.1.as_ref().map_or(0, Vec::len)
        };
        let text_len = if let SortValue::Text(text) = &self.sort_value { text.len() } else { 0 };
        let content_len: usize = self.content.iter().map(pair_len).sum();
        size_of::<Self>() + self.key.len() + text_len + content_len
    }
}

impl Request {
    /// Compares two hits in the order of the reply.
    fn compare(&self, one: &Hit<'_>, other: &Hit<'_>) -> Ordering {
        let directed = |order: Ordering| if self.is_descending { order.reverse() } else { order };
        let order = match (&one.sort_value, &other.sort_value) {
            (SortValue::Number(one), SortValue::Number(other)) => directed(one.total_cmp(other)),
            (SortValue::Text(one), SortValue::Text(other)) => directed(one.cmp(other)),
            (one, other) => (*one == SortValue::Missing).cmp(&(*other == SortValue::Missing)),
        };
        order.then_with(|| one.key.cmp(&other.key))
    }

    /// Compares two hits in the order that decides which are kept. For `KNN` that is by distance.
    pub(crate) fn compare_to_keep(&self, one: &Hit<'_>, other: &Hit<'_>) -> Ordering {
        match (self.query.neighbour_count, one.distance, other.distance) {
            (Some(_), Some(near), Some(far)) => {
                near.total_cmp(&far).then_with(|| one.key.cmp(&other.key))
            }
            _ => self.compare(one, other),
        }
    }

    /// Cuts the best hits of all slots down to the page, and returns the total for the reply.
    pub(crate) fn cut_page<'h, T>(
        &self,
        hits: &mut Vec<T>,
        total: u64,
        hit_in: fn(&T) -> &Hit<'h>,
    ) -> u64 {
        if let Some(count) = self.query.neighbour_count {
            hits.sort_unstable_by(|one, other| self.compare_to_keep(hit_in(one), hit_in(other)));
            hits.truncate(count);
        }
        hits.sort_unstable_by(|one, other| self.compare(hit_in(one), hit_in(other)));
        hits.truncate(self.offset + self.count);
        hits.drain(..self.offset.min(hits.len()));
        self.query.neighbour_count.map_or(total, |count| total.min(count as u64))
    }
}

impl Counts {
    /// Adds the counts of other slots.
    pub fn add(&mut self, other: &Self) {
        self.document_count += other.document_count;
        self.word_count += other.word_count;
        self.frequencies.resize(self.frequencies.len().max(other.frequencies.len()), 0);
        for (sum, frequency) in self.frequencies.iter_mut().zip(&other.frequencies) {
            *sum += frequency;
        }
    }
}

impl Part {
    /// Removes the values that are `null`, for a server that cannot decode them (R48).
    pub fn drop_nulls(&mut self) {
        self.hits.iter_mut().for_each(|hit| hit.content.retain(|(_, value)| value.is_some()));
    }

    /// Merges parts that together cover each slot once into the whole answer.
    #[must_use]
    pub fn merge(parts: Vec<Self>, request: &Request) -> Self {
        let mut merged = Self { is_whole: true, ..Self::default() };
        for mut part in parts {
            if part.is_whole {
                return part;
            }
            merged.total += part.total;
            merged.hits.append(&mut part.hits);
        }
        merged.total = request.cut_page(&mut merged.hits, merged.total, |hit| hit);
        merged
    }
}

impl Summary {
    /// Adds the summary of other slots.
    pub fn add(&mut self, other: Self) {
        self.document_count += other.document_count;
        self.failure_count += other.failure_count;
        self.failure = self.failure.take().or(other.failure);
        self.slot_count += other.slot_count;
        self.unfinished_count += other.unfinished_count;
        self.memory_len += other.memory_len;
        self.is_unloaded |= other.is_unloaded;
    }
}
