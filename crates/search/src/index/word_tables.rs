//! Tells which words of a query each term of a text fits, for a walk over a document's terms.

use foldhash::HashMap;
use smallvec::SmallVec;

use super::Index;
use super::ranking::Search;
use super::terms::{TermId, Terms};
use crate::error::{Error, Result};
use crate::query::Word;
use crate::schema::Kind;

/// Most terms that the words of one query stand for. Each takes about 40 bytes.
const TERM_COUNT_MAX: usize = 1 << 20;

/// A text field with some words of a query.
pub(super) struct WordTable<'a> {
    pub(super) terms: &'a Terms,
    /// The field's weight.
    pub(super) weight: f64,
    /// For each term, the indexes of the words that it fits, in ascending order.
    pub(super) words: HashMap<TermId, SmallVec<usize, 1>>,
}

impl Index {
    /// Returns a table for each text field without `NOINDEX`, in the order of the schema.
    pub(super) fn word_tables(
        &self,
        words: &[Word],
        search: &Search<'_>,
    ) -> Result<Vec<WordTable<'_>>> {
        let mut tables = Vec::new();
        let mut term_count = 0;
        let fields = self.schema.fields.iter().enumerate();
        for (position, field) in fields.filter(|(_, field)| field.is_searchable) {
            let Kind::Text { weight, .. } = field.kind else { continue };
            let terms = self.terms(position);
            let mut table = WordTable { terms, weight, words: HashMap::default() };
            for (at, word) in words.iter().enumerate().filter(|it| it.1.fields.contains(&position))
            {
                search.check_time()?;
                let ids = terms.fitting(&word.pattern);
                term_count += ids.len();
                if term_count > TERM_COUNT_MAX {
                    let problem =
                        format!("the query's words stand for over {TERM_COUNT_MAX} words");
                    return Err(Error::Argument(problem));
                }
                ids.into_iter().for_each(|id| table.words.entry(id).or_default().push(at));
            }
            tables.push(table);
        }
        Ok(tables)
    }
}
