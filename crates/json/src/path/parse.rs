//! Parses a path by recursive descent.
//!
//! ```text
//! segment   = "." child | ".." child | brackets
//! child     = name | "*" | brackets
//! brackets  = "[" selector { "," selector } "]"
//! selector  = string | "*" | index | [ index ] ":" [ index ] [ ":" [ index ] ] | "?" any
//! any       = all { "||" all }
//! all       = test { "&&" test }
//! test      = "!" test | "(" any ")" | query | operand ( comparison | "=~" ) operand
//! operand   = query | string | a JSON value
//! query     = ( "@" | "$" ) { segment }
//! ```

use serde_json::value::RawValue;

use super::pattern::Pattern;
use super::syntax::{Comparison, Filter, Operand, Query, Segment, Selector, Slice};
use super::{FILTER_DEPTH_MAX, Tilde};
use crate::cost::{Cost, Meter};
use crate::error::Error;
use crate::value::Value;

/// The characters, besides whitespace, that end a name after a dot.
const NAME_ENDS: &str = ".[]()*,'\"=!<>&|?\\";

/// The approximate memory of a parsed path, per byte of its text: `.a` becomes a segment, a
/// selector and a name.
const PARSED_LEN: usize = 48;

/// The comparison operators. The longer ones come first, so that they match before their prefixes.
const COMPARISONS: [(&str, Comparison); 6] = [
    ("==", Comparison::Equal),
    ("!=", Comparison::NotEqual),
    ("<=", Comparison::LessOrEqual),
    (">=", Comparison::GreaterOrEqual),
    ("<", Comparison::Less),
    (">", Comparison::Greater),
];

/// Parses a path that begins with `$`.
pub(super) fn json_path(
    text: &str,
    tilde: Tilde,
    meter: &mut dyn Meter,
) -> Result<Vec<Segment>, Error> {
    let mut parser = Parser::new(text, tilde, meter)?;
    parser.expect("$", "'$'")?;
    parser.finish(Vec::new())
}

/// Parses a legacy path, whose first dot is optional.
pub(super) fn legacy_path(
    text: &str,
    tilde: Tilde,
    meter: &mut dyn Meter,
) -> Result<Vec<Segment>, Error> {
    if text == "." {
        return Ok(Vec::new());
    }
    let mut parser = Parser::new(text, tilde, meter)?;
    let mut segments = Vec::new();
    if !text.starts_with('.') {
        segments.push(Segment { is_descendant: false, selectors: parser.child()? });
    }
    parser.finish(segments)
}

struct Parser<'p> {
    text_len: usize,
    rest: &'p str,
    /// The number of open filters, parentheses and negations.
    depth: usize,
    tilde: Tilde,
    meter: &'p mut dyn Meter,
}

impl<'p> Parser<'p> {
    fn new(text: &'p str, tilde: Tilde, meter: &'p mut dyn Meter) -> Result<Self, Error> {
        meter.spend(Cost::allocation(PARSED_LEN * text.len()))?;
        Ok(Self { text_len: text.len(), rest: text, depth: 0, tilde, meter })
    }

    fn error(&self, expected: &'static str) -> Error {
        Error::Path { offset: self.text_len - self.rest.len(), expected }
    }

    fn advance(&mut self, len: usize) -> &'p str {
        let (taken, rest) = self.rest.split_at(len);
        self.rest = rest;
        taken
    }

    /// Returns the length of the longest prefix in which each character is wanted.
    fn len_while(&self, is_wanted: impl Fn(char) -> bool) -> usize {
        self.rest.len() - self.rest.trim_start_matches(is_wanted).len()
    }

    fn skip_space(&mut self) {
        self.rest = self.rest.trim_ascii_start();
    }

    /// Consumes `sign` if it comes next, after any whitespace.
    fn take(&mut self, sign: &str) -> bool {
        self.skip_space();
        let is_next = self.rest.starts_with(sign);
        if is_next {
            self.advance(sign.len());
        }
        is_next
    }

    fn expect(&mut self, sign: &str, expected: &'static str) -> Result<(), Error> {
        if self.take(sign) { Ok(()) } else { Err(self.error(expected)) }
    }

    /// Appends the remaining segments, which must end the text.
    fn finish(mut self, mut segments: Vec<Segment>) -> Result<Vec<Segment>, Error> {
        segments.append(&mut self.segments()?);
        if self.rest.is_empty() { Ok(segments) } else { Err(self.error("'.', '[' or the end")) }
    }

    fn segments(&mut self) -> Result<Vec<Segment>, Error> {
        let mut segments = Vec::new();
        loop {
            let is_descendant = self.take("..");
            if !is_descendant && !self.take(".") && !self.rest.starts_with('[') {
                return if self.rest.starts_with('~') { Err(Error::Tilde) } else { Ok(segments) };
            }
            segments.push(Segment { is_descendant, selectors: self.child()? });
        }
    }

    fn child(&mut self) -> Result<Vec<Selector>, Error> {
        let name_len = self.len_while(|it| !it.is_ascii_whitespace() && !NAME_ENDS.contains(it));
        if name_len > 0 {
            let name = self.advance(name_len);
            if name.ends_with('~') && self.tilde != Tilde::Letter {
                return Err(Error::Tilde);
            }
            return Ok(vec![Selector::Name(name.to_owned())]);
        }
        if self.take("*") {
            return Ok(vec![Selector::Wildcard]);
        }
        self.expect("[", "a name, '*' or '['")?;
        let selectors = self.list(",", Self::selector)?;
        self.expect("]", "',' or ']'")?;
        Ok(selectors)
    }

    /// Parses one or more items, separated by `sign`.
    fn list<T>(
        &mut self,
        sign: &str,
        item: fn(&mut Self) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let mut items = vec![item(self)?];
        while self.take(sign) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn selector(&mut self) -> Result<Selector, Error> {
        if self.take("*") {
            return Ok(Selector::Wildcard);
        }
        if self.take("?") {
            return Ok(Selector::Filter(Box::new(self.nested(Self::any)?)));
        }
        if let Some(name) = self.string()? {
            return Ok(Selector::Name(name));
        }
        let start = self.index()?;
        if !self.take(":") {
            let expected = "a name in quotes, an index, a slice, '*' or '?'";
            return start.map(Selector::Index).ok_or_else(|| self.error(expected));
        }
        let end = self.index()?;
        let step = if self.take(":") { self.index()? } else { None };
        Ok(Selector::Slice(Slice { start, end, step: step.unwrap_or(1) }))
    }

    fn index(&mut self) -> Result<Option<i64>, Error> {
        self.skip_space();
        let len = self.len_while(|it| it.is_ascii_digit() || it == '-');
        if len == 0 {
            return Ok(None);
        }
        let error = self.error("an integer of 64 bits");
        self.advance(len).parse().map(Some).or(Err(error))
    }

    /// Parses a string in single or double quotes, if one comes next. It may use JSON's escapes,
    /// and `\'`.
    fn string(&mut self) -> Result<Option<String>, Error> {
        self.skip_space();
        let mut chars = self.rest.chars();
        let Some(quote @ ('"' | '\'')) = chars.next() else { return Ok(None) };
        let mut json = String::from('"');
        loop {
            match chars.next().ok_or_else(|| self.error("a string with a closing quote"))? {
                '\\' => match chars.next() {
                    Some('\'') => json.push('\''),
                    escaped => json.extend(['\\'].into_iter().chain(escaped)),
                },
                next if next == quote => break,
                '"' => json.push_str("\\\""),
                next => json.push(next),
            }
        }
        json.push('"');
        let string =
            serde_json::from_str(&json).or(Err(self.error("a string with JSON's escapes")));
        self.rest = chars.as_str();
        string.map(Some)
    }

    fn nested(&mut self, parse: fn(&mut Self) -> Result<Filter, Error>) -> Result<Filter, Error> {
        if self.depth == FILTER_DEPTH_MAX {
            return Err(self.error("at most 32 filters, parentheses and negations in each other"));
        }
        self.depth += 1;
        let filter = parse(self);
        self.depth -= 1;
        filter
    }

    fn any(&mut self) -> Result<Filter, Error> {
        self.list("||", |this| this.list("&&", Self::test).map(Filter::All)).map(Filter::Any)
    }

    fn test(&mut self) -> Result<Filter, Error> {
        if self.take("!") {
            return Ok(Filter::Not(Box::new(self.nested(Self::test)?)));
        }
        if self.take("(") {
            let filter = self.nested(Self::any)?;
            self.expect(")", "an operator or ')'")?;
            return Ok(filter);
        }
        let left = self.operand()?;
        if self.take("=~") {
            return self.pattern_test(left);
        }
        match (COMPARISONS.into_iter().find(|(sign, _)| self.take(sign)), left) {
            (Some((_, comparison)), left) => Ok(Filter::Compare(left, comparison, self.operand()?)),
            (None, Operand::Query(query)) => Ok(Filter::Exists(query)),
            (None, Operand::Literal(_)) => Err(self.error("a comparison")),
        }
    }

    fn pattern_test(&mut self, left: Operand) -> Result<Filter, Error> {
        self.skip_space();
        let error = self.error("a valid regular expression of moderate size, in quotes");
        match self.operand()? {
            Operand::Query(query) => Ok(Filter::MatchesQuery(left, query)),
            Operand::Literal(Value::String(text)) => {
                Ok(Filter::Matches(left, Pattern::compile(&text, self.meter)?.ok_or(error)?))
            }
            Operand::Literal(_) => Err(error),
        }
    }

    fn operand(&mut self) -> Result<Operand, Error> {
        let is_from_root = self.take("$");
        if is_from_root || self.take("@") {
            return Ok(Operand::Query(Query { is_from_root, segments: self.segments()? }));
        }
        if let Some(text) = self.string()? {
            return Ok(Operand::Literal(Value::String(text.into())));
        }
        let error = self.error("'@', '$' or a JSON value");
        let len = if self.rest.starts_with(['[', '{']) {
            let mut values = serde_json::Deserializer::from_str(self.rest).into_iter::<&RawValue>();
            values.next().and_then(Result::ok).map_or(0, |value| value.get().len())
        } else {
            self.len_while(|it| it.is_ascii_alphanumeric() || "+-.".contains(it))
        };
        match Value::parse(self.advance(len).as_bytes(), self.meter) {
            Err(Error::Text(_)) => Err(error),
            literal => Ok(Operand::Literal(literal?.copy(self.meter)?)),
        }
    }
}
