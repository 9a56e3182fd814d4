//! Parses a query by recursive descent.
//!
//! ```text
//! query   = or [ "=>" "[" "KNN" … "]" ]
//! or      = and { "|" and }              in dialect 1 these two change places
//! and     = operand { operand }
//! operand = "-" operand | "(" or ")" | "@" name { "|" name } ":" condition | "*" | word | phrase
//! ```
//!
//! A stop word is no condition at all, so the functions here return `None` for it.

use super::scanner::Scanner;
use super::{Dialect, Distance, Node, Parameters, Query};
use crate::error::{Error, Result, shown};
use crate::limits::{DEPTH_MAX, QUERY_LEN_MAX, TERM_COUNT_MAX, TERMS_LEN_MAX};
use crate::schema::{Field, Kind, Schema};
use crate::words::is_in_word;

/// Punctuation that has no meaning between words, and so only separates them.
const SEPARATORS: &[u8] = b",.!?/&^#+;`";

/// The state of a parse.
pub(super) struct Parser<'a> {
    pub(super) scanner: Scanner<'a>,
    pub(super) schema: &'a Schema,
    pub(super) distance: Option<Distance>,
    dialect: Dialect,
    depth: usize,
    term_count: usize,
    terms_len: usize,
}

/// Parses a query for an index.
pub(crate) fn parse(
    text: &[u8],
    schema: &Schema,
    parameters: &Parameters<'_>,
    dialect: Dialect,
) -> Result<Query> {
    if text.len() > QUERY_LEN_MAX {
        return Err(Error::Argument(format!("a query has at most {QUERY_LEN_MAX} bytes")));
    }
    let scanner = Scanner::new(text, parameters);
    let mut parser =
        Parser { scanner, schema, distance: None, dialect, depth: 0, term_count: 0, terms_len: 0 };
    let is_text = |(_, it): &(_, &Field)| it.is_searchable && matches!(it.kind, Kind::Text { .. });
    let texts: Vec<_> = schema.fields.iter().enumerate().filter(is_text).map(|it| it.0).collect();

    let filter = if parser.scanner.peek().is_some() { parser.expression(&texts)? } else { None };
    let filter = filter.unwrap_or(Node::Or(Vec::new()));
    let neighbour_count = if parser.scanner.take("=>") { Some(parser.knn()?) } else { None };
    if parser.scanner.peek().is_some() {
        return Err(parser.unexpected());
    }
    let mut scored = Vec::new();
    filter.add_scored_words(&mut scored);
    Ok(Query { filter, neighbour_count, distance: parser.distance, scored })
}

/// Joins conditions by `And` or `Or`, if there are several.
pub(super) fn join(mut nodes: Vec<Node>, joint: fn(Vec<Node>) -> Node) -> Option<Node> {
    if nodes.len() < 2 {
        return nodes.pop();
    }
    nodes.sort_by_cached_key(Node::cost);
    Some(joint(nodes))
}

impl<'a> Parser<'a> {
    /// Returns the error for what stands at the present position.
    pub(super) fn unexpected(&self) -> Error {
        match self.scanner.rest() {
            [] => self.scanner.error("the query ends too early"),
            [b'=', b'>', ..] => Error::Unsupported("=> inside a query".into()),
            rest => self.scanner.error(format!("unexpected `{:.16}`", shown(rest))),
        }
    }

    /// Counts a word, a tag, a range or a vector of `len` bytes against the limits.
    pub(super) fn count_term(&mut self, len: usize) -> Result<()> {
        self.term_count += 1;
        self.terms_len += len;
        if self.term_count > TERM_COUNT_MAX || self.terms_len > TERMS_LEN_MAX {
            let limits = format!("{TERM_COUNT_MAX} terms, with {TERMS_LEN_MAX} bytes together");
            return Err(self.scanner.error(format!("a query has at most {limits}")));
        }
        Ok(())
    }

    /// Parses all up to a closing parenthesis. Words are looked for in the fields `texts`.
    fn expression(&mut self, texts: &[usize]) -> Result<Option<Node>> {
        match self.dialect {
            Dialect::One => self.all_of(|it| it.any_of(|it| it.operand(texts))),
            Dialect::Two => self.any_of(|it| it.all_of(|it| it.operand(texts))),
        }
    }

    fn any_of(&mut self, part: impl Fn(&mut Self) -> Result<Option<Node>>) -> Result<Option<Node>> {
        let mut nodes = Vec::from_iter(part(self)?);
        while self.scanner.take("|") {
            nodes.extend(part(self)?);
        }
        Ok(join(nodes, Node::Or))
    }

    fn all_of(&mut self, part: impl Fn(&mut Self) -> Result<Option<Node>>) -> Result<Option<Node>> {
        let mut nodes = Vec::from_iter(part(self)?);
        while !matches!(self.skip_separators(), None | Some(b'|' | b')' | b'=')) {
            nodes.extend(part(self)?);
        }
        Ok(join(nodes, Node::And))
    }

    /// Skips blanks and separators, and returns the next byte.
    fn skip_separators(&mut self) -> Option<u8> {
        self.scanner.take_while(|byte| byte.is_ascii_whitespace() || SEPARATORS.contains(&byte));
        self.scanner.peek()
    }

    fn operand(&mut self, texts: &[usize]) -> Result<Option<Node>> {
        if self.depth > DEPTH_MAX {
            return Err(self.scanner.error(format!("a query has at most {DEPTH_MAX} levels")));
        }
        self.depth += 1;
        let next = self.skip_separators();
        let node = if self.scanner.take("-") {
            self.operand(texts)?.map(|node| Node::Not(Box::new(node)))
        } else if self.scanner.take("(") {
            let node = self.expression(texts)?;
            if !self.scanner.take(")") {
                return Err(self.unexpected());
            }
            node
        } else if self.scanner.take("@") {
            self.condition_of_field()?
        } else if let Some(quote @ (b'"' | b'\'')) = next {
            self.phrase(quote, texts)?
        } else {
            self.words(texts)?
        };
        self.depth -= 1;
        Ok(node)
    }

    /// Parses a word, and in dialect 1 also the plain words behind it.
    fn words(&mut self, texts: &[usize]) -> Result<Option<Node>> {
        let mut nodes = Vec::from_iter(self.word(texts)?);
        while self.dialect == Dialect::One && self.skip_separators().is_some_and(is_in_word) {
            nodes.extend(self.word(texts)?);
        }
        Ok(join(nodes, Node::And))
    }

    /// Parses the name behind an `@`, and returns the field with its position.
    pub(super) fn field(&mut self) -> Result<(usize, &'a Field)> {
        let offset = self.scanner.offset;
        let name = self.scanner.word();
        let problem = match self.schema.find(&name) {
            Some(found @ (_, field)) if field.is_searchable => return Ok(found),
            Some(_) => format!("the field `{}` has NOINDEX", shown(&name)),
            None => format!("Unknown field `{}`", shown(&name)),
        };
        Err(Error::Query { offset, problem })
    }

    /// Parses what follows an `@`.
    fn condition_of_field(&mut self) -> Result<Option<Node>> {
        let (position, field) = self.field()?;
        if matches!(field.kind, Kind::Numeric) && self.scanner.peek() != Some(b':') {
            return self.comparison(position).map(Some);
        }
        let mut texts = vec![position];
        while matches!(field.kind, Kind::Text { .. }) && self.scanner.take_adjacent("|") {
            let (position, Field { kind: Kind::Text { .. }, .. }) = self.field()? else {
                return Err(self.scanner.error("only TEXT fields can share a condition"));
            };
            if !texts.contains(&position) {
                texts.push(position);
            }
        }
        self.scanner.expect(":")?;
        let opening = match field.kind {
            Kind::Tag { .. } => "{",
            Kind::Numeric | Kind::Vector(_) => "[",
            Kind::Text { .. } => "",
        };
        if !self.scanner.take(opening) {
            let kind = field.kind.name();
            return Err(self.scanner.error(format!("expected {opening} for a {kind} field")));
        }
        match &field.kind {
            Kind::Text { .. } => self.operand(&texts),
            Kind::Tag { is_case_sensitive: true, .. } => self.tags(position, <[u8]>::to_vec),
            Kind::Tag { .. } => self.tags(position, crate::words::lowercase),
            Kind::Numeric => self.range(position).map(Some),
            Kind::Vector(kind) => self.vector_range(position, kind).map(Some),
        }
    }
}
