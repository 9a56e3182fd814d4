//! Maps each term of a text field to the query's words that it matches, so that a document's terms
//! can be scanned for those words.

use foldhash::HashMap;
use smallvec::SmallVec;

use super::ranking::{Search, Timer};
use super::terms::{GAP, TermId, Terms};
use super::{DocumentId, Index};
use crate::error::{Error, Result};
use crate::query::Word;
use crate::schema::Kind;

/// The most terms that the words of one query may expand to. Each takes about 40 bytes.
const TERM_COUNT_MAX: usize = 1 << 20;

/// The gap between two values of an array counts as this many words, as in Redis.
const GAP_WORD_COUNT: usize = 99;

/// A text field's terms, mapped to the query's words that they match.
pub(super) struct WordTable<'a> {
    pub(super) terms: &'a Terms,
    /// The field's weight.
    pub(super) weight: f64,
    /// For each term, the indexes of the words that it matches, in ascending order.
    pub(super) words: HashMap<TermId, SmallVec<usize, 1>>,
}

/// An occurrence of a query's word in a document.
#[derive(Clone, Copy)]
pub(super) struct Occurrence {
    /// The index of the word.
    pub(super) word: usize,
    /// The position among the words of all text fields, taken in the order of the schema.
    pub(super) position: usize,
    /// The weight of the field.
    pub(super) weight: f64,
}

/// Calls `is_last` with each occurrence of a word in a document, in order, until it returns `true`.
/// Returns whether it did. Each call is charged as `work_count` of work.
pub(super) fn walk(
    tables: &[WordTable<'_>],
    id: DocumentId,
    timer: &mut Timer<'_>,
    work_count: usize,
    mut is_last: impl FnMut(Occurrence) -> bool,
) -> Result<bool> {
    timer.spend(work_count + tables.len())?;
    let mut position = 0;
    for table in tables {
        let sequence = table.terms.sequence(id);
        timer.spend(sequence.len())?;
        for term in sequence {
            position += if *term == GAP { GAP_WORD_COUNT } else { 1 };
            for word in table.words.get(term).into_iter().flatten() {
                timer.spend(work_count)?;
                if is_last(Occurrence { word: *word, position, weight: table.weight }) {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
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
