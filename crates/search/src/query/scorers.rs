//! The names of the scorers, and the words that count for each.

use std::sync::Arc;

use super::{Fit, Node, Pattern, Word};
use crate::error::{Error, Result};
use crate::schema::Schema;

/// How hits are scored. `index/scoring.rs` has the formula of the default, and
/// `index/tree_scoring.rs` the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scorer {
    /// `BM25STD`: Okapi BM25.
    #[default]
    Bm25Std,
    /// `BM25`: Redis's older formula, which ignores a document's length.
    Bm25,
    /// `TFIDF`, relative to the document's most frequent word.
    TfIdf,
    /// `TFIDF.DOCNORM`, relative to the document's length.
    TfIdfDocNorm,
    /// `DISMAX`: only the frequencies count, and in a union only the highest.
    DisMax,
    /// `DOCSCORE`: the index's `SCORE`.
    DocScore,
}

impl Scorer {
    pub(crate) fn parse(name: &str) -> Result<Self> {
        Ok(match name {
            "BM25STD" => Self::Bm25Std,
            "BM25" => Self::Bm25,
            "TFIDF" => Self::TfIdf,
            "TFIDF.DOCNORM" => Self::TfIdfDocNorm,
            "DISMAX" => Self::DisMax,
            "DOCSCORE" => Self::DocScore,
            _ => return Err(Error::Unsupported(format!("SCORER {name}"))),
        })
    }

    /// Returns whether the score follows the tree of the query, and not only its words.
    pub(crate) fn follows_tree(self) -> bool {
        !matches!(self, Self::Bm25Std | Self::DocScore)
    }

    /// Returns the words that count for the score. May rewrite `filter` into an equivalent form.
    pub(super) fn scored_in(self, filter: &mut Node, schema: &Schema) -> Vec<Word> {
        match self {
            Self::Bm25Std => filter.words(),
            Self::DocScore => Vec::new(),
            _ => {
                let mut scored = Vec::new();
                filter.split_alternatives();
                filter.add_leaves(&schema.searchable_texts().collect(), &mut scored);
                scored
            }
        }
    }
}

impl Word {
    /// Makes the word match only itself, and returns separate conditions for its stem.
    fn take_forms(&mut self) -> Vec<Node> {
        let Some(stem) = self.pattern.stem.take() else { return Vec::new() };
        let form = |fit| {
            let pattern = Pattern { text: stem.clone(), fit, stem: None };
            Node::Word(Self { pattern, ..self.clone() })
        };
        let mut forms = vec![form(Fit::Stem)];
        if stem != self.pattern.text {
            forms.push(form(Fit::Whole));
        }
        forms
    }
}

impl Node {
    fn unite_with(&mut self, mut others: Vec<Self>) {
        if !others.is_empty() {
            others.insert(0, std::mem::replace(self, Self::All));
            *self = Self::Or(others);
        }
    }

    /// Rewrites each list of tags, and each word with a stem, as a union. Redis gives separate
    /// scores to the word, to the words with its stem, and to the stem itself.
    fn split_alternatives(&mut self) {
        match self {
            Self::And(nodes, _) | Self::Or(nodes) => {
                nodes.iter_mut().for_each(Self::split_alternatives);
            }
            Self::Weighted(node, _) => {
                let Self::Word(word) = &mut **node else { return node.split_alternatives() };
                // The weight of a single word does not apply to its other forms.
                let forms = word.take_forms();
                self.unite_with(forms);
            }
            Self::Optional(node) => node.split_alternatives(),
            Self::Tags { field, patterns } if patterns.len() > 1 => {
                let single = |pattern| Self::Tags { field: *field, patterns: vec![pattern] };
                *self = Self::Or(patterns.drain(..).map(single).collect());
            }
            Self::Word(word) => {
                let forms = word.take_forms();
                self.unite_with(forms);
            }
            _ => {}
        }
    }

    /// Adds the words and tags that are not negated, from left to right. As in Redis, a word is
    /// counted in all `texts`, whichever fields it is searched in.
    fn add_leaves(&self, texts: &Arc<[usize]>, all: &mut Vec<Word>) {
        let in_texts = |pattern| Word { fields: Arc::clone(texts), pattern, weight: 1.0 };
        match self {
            Self::Word(word) => all.push(in_texts(word.pattern.clone())),
            Self::Phrase { .. } => {
                all.extend(self.words().into_iter().map(|it| in_texts(it.pattern)))
            }
            Self::Tags { field, patterns } => all.extend(patterns.iter().map(|pattern| Word {
                fields: Arc::from([*field]),
                pattern: pattern.clone(),
                weight: 1.0,
            })),
            Self::Not(_) => {}
            _ => self.children().iter().for_each(|node| node.add_leaves(texts, all)),
        }
    }
}
