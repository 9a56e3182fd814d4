//! Parses the simple conditions: words, phrases, tags and ranges.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use super::parser::Parser;
use super::scanner::unescape;
use super::{Fit, Node, Pattern, Word};
use crate::arguments::parse_number;
use crate::error::{Error, Result};
use crate::words::{self, lowercase};

/// Returns how a text fits, by the stars before and behind it.
fn fit_of(has_star_before: bool, has_star_behind: bool) -> Fit {
    match (has_star_before, has_star_behind) {
        (false, false) => Fit::Whole,
        (false, true) => Fit::Prefix,
        (true, false) => Fit::Suffix,
        (true, true) => Fit::Infix,
    }
}

/// Returns whether the byte behind `text` is escaped.
fn escapes_next(text: &[u8]) -> bool {
    text.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1
}

/// Removes the blanks at the end of a tag that are not escaped.
fn trim_end(mut tag: &[u8]) -> &[u8] {
    while let [rest @ .., last] = tag
        && last.is_ascii_whitespace()
        && !escapes_next(rest)
    {
        tag = rest;
    }
    tag
}

impl Parser<'_> {
    /// Refuses what Redis would take for an operator here, and what would otherwise pass as a word.
    fn check_supported(&self) -> Result<()> {
        let what = match self.scanner.rest() {
            [b'%', ..] => "fuzzy matching with %",
            [b'~', ..] => "an optional term with ~",
            [b'w', b'\'' | b'"', ..] => "wildcard matching with w'…'",
            rest if rest.starts_with(b"ismissing(") => "ismissing",
            _ => return Ok(()),
        };
        Err(Error::Unsupported(what.into()))
    }

    /// Parses a word or a parameter with its stars, or a star alone.
    pub(super) fn word(&mut self, texts: &[usize]) -> Result<Option<Node>> {
        self.check_supported()?;
        let has_star_before = self.scanner.take_adjacent("*");
        let text = if self.scanner.take_adjacent("$") {
            lowercase(self.scanner.parameter()?)
        } else {
            lowercase(&self.scanner.word())
        };
        self.count_term(text.len() + size_of_val(texts))?;
        if text.is_empty() {
            return if has_star_before { Ok(Some(Node::All)) } else { Err(self.unexpected()) };
        }
        let fit = match fit_of(has_star_before, self.scanner.take_adjacent("*")) {
            Fit::Whole => Fit::Stem,
            fit => fit,
        };
        // An apostrophe inside a word begins no phrase.
        self.scanner.take_adjacent("'");
        if fit == Fit::Stem && self.schema.is_stop_word(&text) {
            return Ok(None);
        }
        Ok(Some(Node::Word(Word { fields: texts.to_vec(), pattern: Pattern { text, fit } })))
    }

    /// Parses words in quotes.
    pub(super) fn phrase(&mut self, quote: u8, texts: &[usize]) -> Result<Option<Node>> {
        let text = self.scanner.quoted(quote)?;
        if text.is_empty() {
            return Err(Error::Unsupported("a search for an empty text".into()));
        }
        let mut words = Vec::new();
        words::split(text, |word| words.push(word.to_vec()));
        words.iter().try_for_each(|word| self.count_term(word.len() + size_of_val(texts)))?;
        words.retain(|word| !self.schema.is_stop_word(word));
        Ok((!words.is_empty()).then(|| Node::Phrase { fields: texts.to_vec(), words }))
    }

    /// Parses tags up to the closing brace. `normalize` gives a tag the form that the index has.
    pub(super) fn tags(
        &mut self,
        field: usize,
        normalize: fn(&[u8]) -> Vec<u8>,
    ) -> Result<Option<Node>> {
        let mut patterns = Vec::new();
        while patterns.is_empty() || self.scanner.take("|") {
            let Pattern { text, fit } = self.tag()?;
            if text.is_empty() {
                return Err(self.scanner.error("a tag is empty"));
            }
            self.count_term(text.len())?;
            patterns.push(Pattern { text: normalize(&text), fit });
        }
        self.scanner.expect("}")?;
        Ok(Some(Node::Tags { field, patterns }))
    }

    fn tag(&mut self) -> Result<Pattern> {
        let has_star_before = self.scanner.take("*");
        if self.scanner.rest().starts_with(b"w'") {
            self.check_supported()?;
        }
        let text = if self.scanner.take_adjacent("$") {
            self.scanner.parameter()?.to_vec()
        } else if let Some(quote @ (b'"' | b'\'')) = self.scanner.rest().first() {
            unescape(self.scanner.quoted(*quote)?)
        } else {
            let written = trim_end(self.scanner.take_escaped(|byte| !b"|{}".contains(&byte)));
            let starred = written.strip_suffix(b"*").filter(|rest| !escapes_next(rest));
            let fit = fit_of(has_star_before, starred.is_some());
            return Ok(Pattern { text: unescape(starred.unwrap_or(written)), fit });
        };
        Ok(Pattern { text, fit: fit_of(has_star_before, self.scanner.take_adjacent("*")) })
    }

    pub(super) fn number(&mut self) -> Result<f64> {
        self.scanner.peek();
        let offset = self.scanner.offset;
        let sign = if self.scanner.take("-") { -1.0 } else { 1.0 };
        let number = parse_number(self.scanner.value()?).map(|number| sign * number + 0.0);
        number.ok_or_else(|| Error::Query { offset, problem: "expected a number".into() })
    }

    fn bound(&mut self) -> Result<Bound<f64>> {
        if self.scanner.take("(") {
            self.number().map(Excluded)
        } else {
            self.number().map(Included)
        }
    }

    /// Parses one or two numbers up to the closing bracket.
    pub(super) fn range(&mut self, field: usize) -> Result<Node> {
        self.count_term(0)?;
        let low = self.bound()?;
        self.scanner.take(",");
        let is_single = matches!(low, Included(_)) && self.scanner.peek() == Some(b']');
        let high = if is_single { low } else { self.bound()? };
        self.scanner.expect("]")?;
        Ok(Node::Range { field, bounds: (low, high) })
    }

    /// Parses an operator such as `>=`, and a number.
    pub(super) fn comparison(&mut self, field: usize) -> Result<Node> {
        self.count_term(0)?;
        let operators = ["==", "!=", ">=", "<=", ">", "<"];
        let operator = operators.into_iter().find(|operator| self.scanner.take(operator));
        let operator = operator.ok_or_else(|| self.scanner.error("expected : or a comparison"))?;
        let number = self.number()?;
        let bounds = match operator {
            ">=" => (Included(number), Unbounded),
            ">" => (Excluded(number), Unbounded),
            "<=" => (Unbounded, Included(number)),
            "<" => (Unbounded, Excluded(number)),
            _ => (Included(number), Included(number)),
        };
        let range = Node::Range { field, bounds };
        Ok(if operator == "!=" { Node::Not(Box::new(range)) } else { range })
    }
}
