//! Parses a query by recursive descent, with the precedence that Redis's grammars have.
//!
//! ```text
//! query   = or [ "=>" "[" "KNN" … "]" ]
//! or      = and { "|" and }              in dialect 1 these two change places
//! and     = operand { operand }
//! operand = ( "-" … | "~" … | "@" name { "|" name } ":" … | "(" or ")" | "*" | term
//!             | "ismissing(@" name ")" ) [ attributes ]
//! ```
//!
//! The scope of `-`, `~` and a text field's name depends on the dialect:
//!
//! | | dialect 1 | dialect 2 |
//! |---|---|---|
//! | `@f:` | over consecutive plain words, and over each `\|` | one operand, and then numbers, parameters, words with `*` and fuzzy words |
//! | `-` | up to the next `-`, `~` or phrase | the same as `@f:` |
//! | `~` | up to the next `~` | the same as `@f:` |
//!
//! A stop word is no condition at all, so the functions here return `None` for it.

use std::sync::Arc;

use super::scanner::Scanner;
use super::tokens::{Form, Token};
use super::{Closeness, Dialect, Distance, Node, Parameters, Query, Settings};
use crate::error::{Error, Result, shown};
use crate::limits::{DEPTH_MAX, QUERY_LEN_MAX, TERM_COUNT_MAX, TERMS_LEN_MAX};
use crate::schema::{Field, Kind, Schema};
use crate::words::lowercase;

/// The state of a parse.
pub(super) struct Parser<'a> {
    pub(super) scanner: Scanner<'a>,
    pub(super) schema: &'a Schema,
    pub(super) settings: Settings,
    pub(super) distance: Option<Distance>,
    /// A feature in the query that servers of 0.1.16 cannot parse, or interpret differently.
    pub(super) novelty: Option<&'static str>,
    /// The offset of the last word that begins a new operand, but that 0.1.16 would add to the
    /// preceding run of words. It is used to set `novelty`.
    pub(super) row_break: Option<usize>,
    named_field_count: usize,
    depth: usize,
    /// The number of operands so far at the current `depth`.
    operand_count: usize,
    term_count: usize,
    terms_len: usize,
}

/// The text fields in which words are searched.
pub(super) struct Texts {
    /// The positions of the fields.
    pub(super) fields: Arc<[usize]>,
    /// Whether the query names the fields. Otherwise all text fields are searched.
    pub(super) are_named: bool,
}

/// Tells whether the operand that begins with a token still belongs to an intersection.
type Reach = fn(Token<'_>) -> bool;

/// Parses a query for an index.
pub(crate) fn parse(
    text: &[u8],
    schema: &Schema,
    parameters: &Parameters<'_>,
    settings: Settings,
) -> Result<Query> {
    if text.len() > QUERY_LEN_MAX {
        return Err(Error::Argument(format!("a query has at most {QUERY_LEN_MAX} bytes")));
    }
    let scanner = Scanner::new(text, parameters, settings.dialect);
    let mut parser = Parser {
        scanner,
        schema,
        settings,
        distance: None,
        novelty: None,
        row_break: None,
        named_field_count: 0,
        depth: 0,
        operand_count: 0,
        term_count: 0,
        terms_len: 0,
    };
    let texts = &Texts { fields: schema.searchable_texts().collect(), are_named: false };

    let is_empty = parser.scanner.peek_token() == Token::End;
    let filter = if is_empty { None } else { parser.expression(texts)? };
    let mut filter = filter.unwrap_or(Node::NONE);
    let neighbour_count = if parser.scanner.take("=>") { Some(parser.knn()?) } else { None };
    if parser.scanner.peek_token() != Token::End {
        return Err(parser.unexpected());
    }
    filter.prepare()?;
    let scorer = settings.scorer;
    let scored = scorer.scored_in(&mut filter, schema);
    let Parser { distance, mut novelty, term_count, named_field_count, scanner, .. } = parser;
    if scanner.has_skipped_quote {
        novelty = Some("a single quote in dialect 1");
    }
    Ok(Query {
        filter,
        neighbour_count,
        distance,
        scorer,
        scored,
        term_count,
        named_field_count,
        novelty,
    })
}

/// Returns whether a token binds more tightly in dialect 2 than `-`, `~` and a field's name.
fn binds_tightly(token: Token<'_>) -> bool {
    match token {
        Token::Term(_) => !matches!(token.plain_form(), Some(Form::Word | Form::Quoted)),
        _ => token == Token::Sign(b'%'),
    }
}

impl<'a> Parser<'a> {
    /// Returns the error for unexpected input at the current position.
    pub(super) fn unexpected(&self) -> Error {
        match self.scanner.rest() {
            [] => self.scanner.error("the query ends too early"),
            [b'"', ..] => self.scanner.error("a quote is not closed"),
            [b'=', b'>', ..] => Error::Unsupported("KNN inside a query".into()),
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

    /// Parses an expression up to a closing parenthesis.
    fn expression(&mut self, texts: &Texts) -> Result<Option<Node>> {
        match self.settings.dialect {
            Dialect::One => self.all_of(texts, |_| true),
            Dialect::Two => self.any_of(|it| it.all_of(texts, |_| true)),
        }
    }

    fn is_at_row_break(&mut self) -> bool {
        self.scanner.peek_token();
        self.row_break == Some(self.scanner.offset)
    }

    fn any_of(&mut self, part: impl Fn(&mut Self) -> Result<Option<Node>>) -> Result<Option<Node>> {
        let begins_in_row = self.is_at_row_break();
        let mut nodes = Vec::from_iter(part(self)?);
        while self.scanner.take_sign(b'|') {
            nodes.extend(part(self)?);
            if begins_in_row || self.is_at_row_break() {
                self.novelty = Some("a | beside several terms without parentheses");
            }
        }
        Ok(if nodes.len() < 2 { nodes.pop() } else { Some(Node::Or(nodes)) })
    }

    /// Parses the parts of an intersection, for as long as `reach` accepts the next token.
    fn all_of(&mut self, texts: &Texts, reach: Reach) -> Result<Option<Node>> {
        let mut nodes = Vec::new();
        loop {
            let has_field = self.scanner.peek_token() == Token::Sign(b'@');
            let part = match self.settings.dialect {
                Dialect::One => self.any_of(|it| it.operand(texts))?,
                Dialect::Two => self.operand(texts)?,
            };
            match part {
                // Flatten a leading group, so that `(a b) c` means `a b c`. That matters for
                // `SLOP`.
                Some(Node::And(first, closeness))
                    if nodes.is_empty() && !has_field && closeness == self.settings.closeness =>
                {
                    nodes = first;
                }
                part => nodes.extend(part),
            }
            let next = self.scanner.peek_token();
            if matches!(next, Token::End | Token::Arrow | Token::Sign(b'|' | b')')) || !reach(next)
            {
                return Ok(self.intersection(nodes));
            }
        }
    }

    pub(super) fn intersection(&self, mut nodes: Vec<Node>) -> Option<Node> {
        if nodes.len() < 2 { nodes.pop() } else { Some(Node::And(nodes, self.settings.closeness)) }
    }

    fn operand(&mut self, texts: &Texts) -> Result<Option<Node>> {
        if self.depth > DEPTH_MAX {
            return Err(self.scanner.error(format!("a query has at most {DEPTH_MAX} levels")));
        }
        self.depth += 1;
        let earlier_count = std::mem::take(&mut self.operand_count);
        let node = if self.scanner.take_sign(b'-') {
            let reach: Reach = |next| {
                !matches!(next, Token::Sign(b'-' | b'~')) && next.plain_form() != Some(Form::Quoted)
            };
            self.governed(texts, reach)?.map(|node| Node::Not(Box::new(node)))
        } else if self.scanner.take_sign(b'~') {
            self.novelty = Some("an optional term with ~");
            let node = self.governed(texts, |next| next != Token::Sign(b'~'))?;
            node.map(|node| Node::Optional(Box::new(node)))
        } else if self.scanner.take_sign(b'(') {
            let node = self.expression(texts)?;
            if !self.scanner.take_sign(b')') {
                return Err(self.unexpected());
            }
            node
        } else if self.scanner.take_sign(b'@') {
            self.condition_of_field(texts)?
        } else if let Token::IsMissing(name) = self.scanner.peek_token() {
            Some(self.missing(name)?)
        } else {
            self.terms(texts)?
        };
        self.depth -= 1;
        self.operand_count = earlier_count + 1;
        self.with_attributes(node)
    }

    /// Parses the operand of a `-`, a `~` or a field's name. `reach` applies only in dialect 1.
    fn governed(&mut self, texts: &Texts, reach: Reach) -> Result<Option<Node>> {
        let node = match self.settings.dialect {
            Dialect::One => self.all_of(texts, reach),
            Dialect::Two => self.all_of(texts, binds_tightly),
        };
        if self.operand_count > 1 || self.is_at_row_break() {
            self.novelty.get_or_insert("a - or @field: before several terms without parentheses");
        }
        node
    }

    /// Parses the attributes of a condition, if any follow, and applies them.
    fn with_attributes(&mut self, mut node: Option<Node>) -> Result<Option<Node>> {
        let mut weight = None;
        let mut closeness = self.settings.closeness;
        for (name, value) in self.attributes()? {
            self.novelty = Some("an attribute such as $weight");
            match &*name {
                "WEIGHT" => weight = Some(Node::parse_weight(value)?),
                "SLOP" => closeness.slop = Closeness::parse_slop(value)?,
                "INORDER" => closeness.is_in_order |= Closeness::parse_order(value)?,
                _ => return Err(Error::Unsupported(format!("the attribute ${name}"))),
            }
        }
        if let Some(node) = &mut node
            && closeness != self.settings.closeness
        {
            node.set_closeness(closeness);
        }
        Ok(node.map(|node| match weight {
            Some(weight) => Node::Weighted(Box::new(node), weight),
            None => node,
        }))
    }

    /// Parses `=>{$name: value; …}`, if it follows. Returns the names in upper case.
    pub(super) fn attributes(&mut self) -> Result<Vec<(String, &'a [u8])>> {
        let offset = self.scanner.offset;
        let mut attributes = Vec::new();
        if !(self.scanner.take("=>") && self.scanner.take("{")) {
            self.scanner.offset = offset;
            return Ok(attributes);
        }
        while !self.scanner.take("}") {
            self.scanner.expect("$")?;
            let name = self.scanner.keyword();
            self.scanner.expect(":")?;
            let value = self.scanner.value()?;
            self.count_term(value.len())?;
            attributes.push((name, value));
            self.scanner.take(";");
        }
        Ok(attributes)
    }

    /// Parses the name after an `@`, and returns the field with its position.
    pub(super) fn field(&mut self) -> Result<(usize, &'a Field)> {
        let offset = self.scanner.offset;
        let name = self.scanner.word();
        self.field_named(&name, offset)
    }

    /// Returns the field that the query names at `offset`, with its position.
    pub(super) fn field_named(&mut self, name: &[u8], offset: usize) -> Result<(usize, &'a Field)> {
        let problem = || format!("Unknown field `{}`", shown(name));
        let (position, field) =
            self.schema.find(name).ok_or_else(|| Error::Query { offset, problem: problem() })?;
        self.named_field_count = self.named_field_count.max(position + 1);
        Ok((position, field))
    }

    /// Parses what follows an `@`. As in Redis, a field with `NOINDEX` has no values.
    fn condition_of_field(&mut self, outer: &Texts) -> Result<Option<Node>> {
        let (position, field) = self.field()?;
        let node = match &field.kind {
            Kind::Text { .. } => return self.condition_of_texts(position, outer),
            Kind::Numeric if self.scanner.peek() != Some(b':') => {
                return self.comparison(position, field).map(Some);
            }
            Kind::Numeric => {
                self.open(field, "[")?;
                self.range(position)?
            }
            Kind::Tag { is_case_sensitive, .. } => {
                self.open(field, "{")?;
                let normalize = if *is_case_sensitive { <[u8]>::to_vec } else { lowercase };
                self.tags(position, normalize)?
            }
            Kind::Geo => {
                self.open(field, "[")?;
                self.circle(position)?
            }
            Kind::Vector(kind) => {
                self.open(field, "[")?;
                self.vector_range(position, kind)?
            }
        };
        Ok(Some(if field.is_searchable { node } else { Node::NONE }))
    }

    /// Consumes the colon after a field's name, and the opening bracket that its type needs.
    fn open(&mut self, field: &Field, bracket: &str) -> Result<()> {
        self.scanner.expect(":")?;
        if !self.scanner.take(bracket) {
            let kind = field.kind.name();
            return Err(self.scanner.error(format!("expected {bracket} for a {kind} field")));
        }
        Ok(())
    }

    /// Parses what follows the name of a text field: further names, and their condition.
    fn condition_of_texts(&mut self, first: usize, outer: &Texts) -> Result<Option<Node>> {
        let mut fields = vec![first];
        while self.scanner.take("|") {
            self.scanner.peek();
            let (position, Field { kind: Kind::Text { .. }, .. }) = self.field()? else {
                return Err(self.scanner.error("only TEXT fields can share a condition"));
            };
            if !fields.contains(&position) {
                fields.push(position);
            }
        }
        self.scanner.expect(":")?;
        fields.retain(|position| {
            self.schema.fields.get(*position).is_some_and(|it| it.is_searchable)
        });
        // In dialect 1, a nested field condition searches only the fields that the outer condition
        // names too. So `@a:x|@b:y` looks for `y` in no field.
        if self.settings.dialect == Dialect::One && outer.are_named {
            self.novelty = Some("a TEXT field inside another one's condition in dialect 1");
            fields.retain(|position| outer.fields.contains(position));
        }
        self.governed(&Texts { fields: fields.into(), are_named: true }, |_| false)
    }
}
