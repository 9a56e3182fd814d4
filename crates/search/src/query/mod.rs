//! Parses a query into a tree, with its fields resolved and its parameters filled in.
//!
//! | file | what it parses |
//! |---|---|
//! | `parser` | and, or, not, parentheses, attributes and the names of fields |
//! | `terms` | words, phrases and fuzzy words |
//! | `values` | tags, ranges, circles and `ismissing()` |
//! | `neighbours` | `KNN` and `VECTOR_RANGE` |
//! | `scorers` | the names of scorers, and the words that count for each |
//! | `tokens`, `scanner` | single tokens; characters, names and parameters |
//!
//! **Owns** no state.
//!
//! **May call** `schema` and `words`.

mod neighbours;
mod parser;
mod scanner;
mod scorers;
mod terms;
mod tokens;
mod values;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

pub(crate) use parser::parse;
pub use scorers::Scorer;

use crate::arguments::{self, parse_number};
use crate::error::{Error, Result};
use crate::grid::{self, Point};
use crate::limits::WEIGHT_MAX;
use crate::schema::Field;
pub use crate::vector::Floats;
use crate::words::is_in_word;

/// The values of `PARAMS` by their names.
pub(crate) type Parameters<'a> = BTreeMap<&'a [u8], &'a [u8]>;

/// The query dialect, which determines precedence. `parser` describes all the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// `|` binds more tightly than a space, and consecutive plain words are one operand.
    One,
    /// A space binds more tightly than `|`.
    Two,
}

/// The options of a search that change the meaning of its query.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) dialect: Dialect,
    /// Whether stemming is off.
    pub(crate) is_verbatim: bool,
    /// The closeness of each intersection that has no attributes.
    pub(crate) closeness: Closeness,
    pub(crate) scorer: Scorer,
}

/// How close together the words of an intersection must be. The default sets no constraint.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Closeness {
    /// The most other words between the first word and the last.
    pub slop: Option<usize>,
    /// Whether the words must be in the query's order.
    pub is_in_order: bool,
}

/// A parsed query.
#[derive(Debug)]
pub struct Query {
    /// The condition that each hit meets.
    pub filter: Node,
    /// The number of the schema's fields up to the last one that the query names.
    pub(crate) named_field_count: usize,
    /// The count of `KNN`: only this many of the nearest documents are hits.
    pub neighbour_count: Option<usize>,
    /// The distance that each hit comes with.
    pub distance: Option<Distance>,
    /// How hits are scored.
    pub scorer: Scorer,
    /// The words or tags that count for the score: all that are not negated.
    pub scored: Vec<Word>,
    /// The number of the query's words, tags and ranges.
    pub(crate) term_count: usize,
    /// A feature in the query that servers of 0.1.16 cannot parse.
    pub(crate) novelty: Option<&'static str>,
}

/// A distance that can be returned and sorted by.
#[derive(Debug)]
pub struct Distance {
    /// The distance's name in `RETURN` and `SORTBY`.
    pub name: Vec<u8>,
    /// The vector from which the distance is measured.
    pub origin: Origin,
}

/// The vector from which distances are measured.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The position of the vector field.
    pub field: usize,
    /// The vector.
    pub vector: Floats,
}

/// A property of a document's field that an index can track, besides its values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    /// The document lacks the field. JSON's `null` is not missing.
    Missing,
    /// One of the field's texts or tags is empty.
    Empty,
}

/// The points within a distance of a centre.
#[derive(Clone, Copy, Debug)]
pub struct Circle {
    /// From where the distance is measured.
    pub centre: Point,
    /// The largest distance.
    pub radius_m: f64,
}

/// A condition.
#[derive(Debug)]
pub enum Node {
    /// Matches every document.
    All,
    /// All of these conditions hold. The cheaper ones come first, unless the order of words
    /// matters.
    And(Vec<Node>, Closeness),
    /// At least one of these conditions holds. An empty list matches no document.
    Or(Vec<Node>),
    /// This condition does not hold.
    Not(Box<Node>),
    /// Matches every document, but the inner condition's words count for the score.
    Optional(Box<Node>),
    /// This condition holds, and its words' scores are multiplied by this factor.
    Weighted(Box<Node>, f64),
    /// A field has a tag that matches a pattern.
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
    /// A field has a point inside a circle.
    Inside {
        /// The position of the field.
        field: usize,
        /// The circle.
        circle: Circle,
    },
    /// A field is missing, or has an empty value.
    Marked {
        /// The positions of the fields. A match in any of them suffices.
        fields: Vec<usize>,
        /// Whether the field must be missing or empty.
        mark: Mark,
    },
    /// A text contains a word.
    Word(Word),
    /// A text contains these words consecutively.
    Phrase {
        /// The positions of the fields to search.
        fields: Arc<[usize]>,
        /// The words, without stop words.
        words: Vec<Vec<u8>>,
    },
    /// A field has a vector within a distance.
    Near {
        /// From where the distance is measured.
        origin: Origin,
        /// The largest distance.
        radius: f64,
    },
}

/// A word to search for in some text fields.
#[derive(Clone, Debug)]
pub struct Word {
    /// The positions of the fields to search.
    pub fields: Arc<[usize]>,
    /// The terms that match the word.
    pub pattern: Pattern,
    /// The factor for the word's contribution to the score.
    pub weight: f64,
}

/// A pattern that matches tags or words.
#[derive(Clone, Debug)]
pub struct Pattern {
    /// The bytes to look for.
    pub text: Vec<u8>,
    /// How a tag or word must match the text.
    pub fit: Fit,
    /// The stem of the text, if the stem and all words with that stem match too.
    pub stem: Option<Vec<u8>>,
}

/// How a tag or a word must match the text of a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// The term equals the text.
    Whole,
    /// The text is the term's stem, and differs from the term.
    Stem,
    /// The term is within this many insertions, deletions or replacements of a character from the
    /// text.
    Fuzzy(u8),
    /// The term begins with the text.
    Prefix,
    /// The term ends with the text.
    Suffix,
    /// The term contains the text.
    Infix,
}

impl Dialect {
    /// Returns the dialect of a search that names none.
    ///
    /// Redis's default is dialect 1, which has no parameters. Clients that use parameters without
    /// naming a dialect are made for Valkey, whose precedence is that of dialect 2.
    pub(crate) fn default_for(text: &[u8], parameters: &Parameters<'_>) -> Self {
        let behind_dollars = text.split(|byte| *byte == b'$').skip(1);
        let mut names = behind_dollars.filter_map(|it| it.split(|byte| !is_in_word(*byte)).next());
        if names.any(|name| parameters.contains_key(name)) { Self::Two } else { Self::One }
    }
}

impl Closeness {
    /// Parses the value of `SLOP` or `$slop`, where -1 means no limit.
    pub(crate) fn parse_slop(text: &[u8]) -> Result<Option<usize>> {
        if text == b"-1" {
            return Ok(None);
        }
        let wrong = || Error::Argument("SLOP needs a whole number from -1 on".into());
        arguments::parse(text).map(Some).ok_or_else(wrong)
    }

    /// Parses the value of `$inorder`.
    fn parse_order(text: &[u8]) -> Result<bool> {
        match &*text.to_ascii_lowercase() {
            b"true" | b"1" => Ok(true),
            b"false" | b"0" => Ok(false),
            _ => Err(Error::Argument("$inorder needs true or false".into())),
        }
    }
}

impl Mark {
    /// Returns whether a field has the option that makes the index track this mark.
    pub(crate) fn is_indexed_in(self, field: &Field) -> bool {
        match self {
            Self::Missing => field.indexes_missing,
            Self::Empty => field.indexes_empty,
        }
    }
}

impl Circle {
    /// Returns a circle, after validating its longitude, latitude, radius and unit.
    pub(crate) fn new([longitude, latitude, radius]: [f64; 3], unit: &[u8]) -> Result<Self> {
        let centre = Point { longitude, latitude };
        let problem = match grid::unit_m(unit) {
            _ if !centre.is_on_map() => {
                "a longitude within ±180 and a latitude within ±85.05112878"
            }
            _ if radius <= 0.0 => "a radius above 0",
            None => "the unit m, km, mi or ft",
            Some(unit_m) => return Ok(Self { centre, radius_m: radius * unit_m }),
        };
        Err(Error::Argument(format!("a search of a GEO field needs {problem}")))
    }
}

impl Query {
    /// Adds a condition that has no words.
    pub(crate) fn restrict(&mut self, condition: Node) {
        if let Node::And(nodes, _) = &mut self.filter {
            nodes.push(condition);
        } else {
            let filter = std::mem::replace(&mut self.filter, Node::All);
            self.filter = Node::And(vec![filter, condition], Closeness::default());
        }
    }
}

impl Node {
    /// The condition that no document meets.
    pub(crate) const NONE: Self = Self::Or(Vec::new());

    /// Parses the value of `$weight`.
    fn parse_weight(text: &[u8]) -> Result<f64> {
        let wrong = || Error::Argument(format!("$weight needs a number from 0 to {WEIGHT_MAX}"));
        parse_number(text).filter(|weight| (0.0..=WEIGHT_MAX).contains(weight)).ok_or_else(wrong)
    }

    /// Sets the closeness of an intersection. Other conditions have none.
    fn set_closeness(&mut self, closeness: Closeness) {
        match self {
            Self::And(_, own) => *own = closeness,
            Self::Weighted(node, _) => node.set_closeness(closeness),
            _ => {}
        }
    }

    fn children(&self) -> &[Self] {
        match self {
            Self::And(nodes, _) | Self::Or(nodes) => nodes,
            Self::Not(node) | Self::Optional(node) | Self::Weighted(node, _) => {
                std::slice::from_ref(node)
            }
            _ => &[],
        }
    }

    /// Returns a rank of the condition's cost per candidate. An intersection evaluates the lowest
    /// rank first.
    fn cost(&self) -> u8 {
        let own = match self {
            Self::Range { .. } => 1,
            Self::Phrase { .. } | Self::Inside { .. } => 2,
            Self::And(_, closeness) if *closeness != Closeness::default() => 2,
            Self::Near { .. } => 3,
            _ => 0,
        };
        self.children().iter().map(Self::cost).fold(own, u8::max)
    }

    /// Puts the cheaper conditions first, and refuses a closeness that cannot be checked.
    fn prepare(&mut self) -> Result<()> {
        match self {
            Self::And(nodes, closeness) if *closeness != Closeness::default() => {
                if nodes.iter().any(Self::has_optional_group) {
                    let what = "SLOP or INORDER around several words that stand behind | or ~";
                    return Err(Error::Unsupported(what.into()));
                }
                nodes.iter_mut().try_for_each(Self::prepare)
            }
            Self::And(nodes, _) | Self::Or(nodes) => {
                nodes.sort_by_cached_key(Self::cost);
                nodes.iter_mut().try_for_each(Self::prepare)
            }
            Self::Not(node) | Self::Optional(node) | Self::Weighted(node, _) => node.prepare(),
            _ => Ok(()),
        }
    }

    /// Returns whether this condition has an alternative or optional part with several words. A
    /// document may then have one of those words although that part does not match.
    fn has_optional_group(&self) -> bool {
        match self {
            Self::Not(_) => false,
            Self::Or(_) | Self::Optional(_) => self.children().iter().any(Self::has_group),
            _ => self.children().iter().any(Self::has_optional_group),
        }
    }

    /// Returns whether this condition has a word that is not enough for a match on its own.
    fn has_group(&self) -> bool {
        match self {
            Self::Not(_) => false,
            Self::And(..) => !self.words().is_empty(),
            Self::Phrase { words, .. } => words.len() > 1,
            _ => self.children().iter().any(Self::has_group),
        }
    }

    /// Returns this condition's words that are not negated.
    pub(crate) fn words(&self) -> Vec<Word> {
        let mut words = Vec::new();
        self.add_words(1.0, &mut words);
        words
    }

    fn add_words(&self, weight: f64, all: &mut Vec<Word>) {
        match self {
            Self::Word(word) => all.push(Word { weight, ..word.clone() }),
            Self::Phrase { fields, words } => all.extend(words.iter().map(|word| Word {
                fields: Arc::clone(fields),
                pattern: Pattern { text: word.clone(), fit: Fit::Whole, stem: None },
                weight,
            })),
            Self::Not(_) => {}
            Self::Weighted(node, factor) => node.add_words(weight * factor, all),
            _ => self.children().iter().for_each(|node| node.add_words(weight, all)),
        }
    }
}
