//! A query as a tree, whose fields are resolved and whose parameters are filled in.
//!
//! | file | what it parses |
//! |---|---|
//! | `parser` | and, or, not, parentheses and the names of fields |
//! | `terms` | words, phrases, tags and ranges |
//! | `neighbours` | `KNN` and `VECTOR_RANGE` |
//! | `scanner` | single characters, names and parameters |
//!
//! **Owns** no state.
//!
//! **May call** `schema` and `words`.

mod neighbours;
mod parser;
mod scanner;
mod terms;

use std::collections::BTreeMap;
use std::ops::Bound;

pub(crate) use parser::parse;

/// The values of `PARAMS` by their names.
pub(crate) type Parameters<'a> = BTreeMap<&'a [u8], &'a [u8]>;

/// The rules of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// `|` binds more tightly than a blank, and plain words in a row are one operand.
    One,
    /// A blank binds more tightly than `|`.
    Two,
}

/// A parsed query.
#[derive(Debug)]
pub struct Query {
    /// The condition that each hit meets.
    pub filter: Node,
    /// The number of `KNN`: only so many of the nearest documents are hits.
    pub neighbour_count: Option<usize>,
    /// The distance that each hit comes with.
    pub distance: Option<Distance>,
    /// The words that count for the score: all that stand behind no negation.
    pub scored: Vec<Word>,
}

/// A distance that can be returned and sorted by.
#[derive(Debug)]
pub struct Distance {
    /// What `RETURN` and `SORTBY` call it.
    pub name: Vec<u8>,
    /// From where it is measured.
    pub origin: Origin,
}

/// The vector from which distances are measured.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The position of the vector field.
    pub field: usize,
    /// The vector. For the cosine it has the length 1.
    pub vector: Vec<f32>,
}

/// A condition.
#[derive(Debug)]
pub enum Node {
    /// Any document meets it.
    All,
    /// All of these hold. The cheaper ones come first.
    And(Vec<Node>),
    /// One of these holds. No document meets an empty one.
    Or(Vec<Node>),
    /// This does not hold.
    Not(Box<Node>),
    /// A field has a tag that fits a pattern.
    Tags {
        /// The position of the field.
        field: usize,
        /// The alternatives.
        patterns: Vec<Pattern>,
    },
    /// A field has a number in a range.
    Range {
        /// The position of the field.
        field: usize,
        /// The low and the high end.
        bounds: (Bound<f64>, Bound<f64>),
    },
    /// A text has a word.
    Word(Word),
    /// A text has these words in a row.
    Phrase {
        /// The positions of the fields that may have them.
        fields: Vec<usize>,
        /// The words, without stop words.
        words: Vec<Vec<u8>>,
    },
    /// A field has a vector within a distance.
    Near {
        /// From where the distance is measured.
        origin: Origin,
        /// The largest distance.
        radius: f32,
    },
}

/// A word in some texts.
#[derive(Clone, Debug)]
pub struct Word {
    /// The positions of the fields that may have it.
    pub fields: Vec<usize>,
    /// The words that count as it.
    pub pattern: Pattern,
}

/// A set of tags or words.
#[derive(Clone, Debug)]
pub struct Pattern {
    /// The bytes to look for.
    pub text: Vec<u8>,
    /// Where they stand.
    pub fit: Fit,
}

/// How a tag or a word fits the text of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// It is the text.
    Whole,
    /// It is the text or its stem, or has the same stem.
    Stem,
    /// It begins with the text.
    Prefix,
    /// It ends with the text.
    Suffix,
    /// It contains the text.
    Infix,
}

impl Node {
    /// Returns a rank of the work for each candidate. An intersection begins with the lowest.
    fn cost(&self) -> u8 {
        match self {
            Self::All | Self::Tags { .. } | Self::Word(_) => 0,
            Self::Range { .. } => 1,
            Self::Phrase { .. } => 2,
            Self::Near { .. } => 3,
            Self::Not(node) => node.cost(),
            Self::And(nodes) | Self::Or(nodes) => nodes.iter().map(Self::cost).max().unwrap_or(0),
        }
    }

    fn add_scored_words(&self, scored: &mut Vec<Word>) {
        match self {
            Self::Word(word) => scored.push(word.clone()),
            Self::Phrase { fields, words } => scored.extend(words.iter().map(|word| Word {
                fields: fields.clone(),
                pattern: Pattern { text: word.clone(), fit: Fit::Whole },
            })),
            Self::And(nodes) | Self::Or(nodes) => {
                nodes.iter().for_each(|node| node.add_scored_words(scored));
            }
            Self::All
            | Self::Not(_)
            | Self::Tags { .. }
            | Self::Range { .. }
            | Self::Near { .. } => {}
        }
    }
}
