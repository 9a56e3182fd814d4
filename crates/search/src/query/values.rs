//! Parses the conditions on whole values: tags, ranges, circles and `ismissing()`.

use std::ops::Bound::{self, Excluded, Included, Unbounded};

use super::parser::Parser;
use super::terms::WILDCARDS;
use super::tokens::{Form, Term, Token};
use super::{Circle, Dialect, Fit, Mark, Node, Pattern};
use crate::arguments::parse_number;
use crate::error::{Error, Result, shown};
use crate::schema::Field;
use crate::words::unescape;

/// Returns whether the byte after `text` is escaped.
fn escapes_next(text: &[u8]) -> bool {
    text.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1
}

/// Removes unescaped whitespace from the end of a tag.
fn trim_end(mut tag: &[u8]) -> &[u8] {
    while let [rest @ .., last] = tag
        && last.is_ascii_whitespace()
        && !escapes_next(rest)
    {
        tag = rest;
    }
    tag
}

/// Removes each backslash that escapes a byte.
fn without_backslashes(text: &[u8]) -> Vec<u8> {
    let mut bytes = text.iter().copied();
    let next = || bytes.next().map(|it| if it == b'\\' { bytes.next().unwrap_or(it) } else { it });
    std::iter::from_fn(next).collect()
}

impl Parser<'_> {
    /// Parses tags up to the closing brace. `normalize` converts a tag to the form that the index
    /// stores.
    pub(super) fn tags(&mut self, field: usize, normalize: fn(&[u8]) -> Vec<u8>) -> Result<Node> {
        let mut patterns = Vec::new();
        let mut has_empty = false;
        let mut add = |this: &mut Self, (text, fit): (Vec<u8>, Fit)| {
            if !text.is_empty() {
                patterns.push(Pattern { text: normalize(&text), fit, stem: None });
            } else if fit == Fit::Whole {
                this.check_indexes_empty(&[field])?;
                has_empty = true;
            } else {
                return Err(this.scanner.error("a tag is empty"));
            }
            this.count_term(text.len())
        };
        loop {
            let tag = self.tag()?;
            add(self, tag)?;
            if !self.scanner.take("|") {
                break;
            }
        }
        self.scanner.expect("}")?;
        while let Some(tag) = self.tag_behind_brace()? {
            add(self, tag)?;
        }
        let tags = Node::Tags { field, patterns };
        if !has_empty {
            return Ok(tags);
        }
        Ok(Node::Or(vec![tags, Node::Marked { fields: vec![field], mark: Mark::Empty }]))
    }

    /// Parses one tag. Unless it is a parameter or quoted, it extends to the next `|` or `}`.
    fn tag(&mut self) -> Result<(Vec<u8>, Fit)> {
        self.scanner.peek();
        let rest = self.scanner.rest();
        if rest.starts_with(b"w'") {
            return Err(Error::Unsupported(WILDCARDS.into()));
        }
        if let Some((Token::Term(term), len)) = Token::at(rest, Dialect::Two)
            && matches!(term.form, Form::Parameter | Form::Quoted)
        {
            self.scanner.offset += len;
            return Ok((self.text_of(term)?, term.fit));
        }
        let has_star_before = self.scanner.take("*");
        let written = trim_end(self.scanner.take_escaped(|byte| !b"|{}".contains(&byte)));
        if written.is_empty() {
            return Err(self.scanner.error("a tag is empty"));
        }
        let starred = written.strip_suffix(b"*").filter(|rest| !escapes_next(rest));
        let fit = Fit::by_stars(has_star_before, starred.is_some());
        Ok((without_backslashes(starred.unwrap_or(written)), fit))
    }

    /// Parses a further tag if one follows: in Redis's dialect 1, `@f:{a}|b c` is `@f:{a|b c}`.
    fn tag_behind_brace(&mut self) -> Result<Option<(Vec<u8>, Fit)>> {
        let offset = self.scanner.offset;
        if self.settings.dialect == Dialect::One
            && self.scanner.take_sign(b'|')
            && let Token::Term(first @ Term { form: Form::Word | Form::Number, fit, .. }) =
                self.scanner.take_token()
        {
            let mut words = vec![self.text_of(first)?];
            while self.is_in_row(Token::Term(first))
                && let next @ Token::Term(term) = self.scanner.peek_token()
                && matches!(next.plain_form(), Some(Form::Word | Form::Number))
                && (words.len() > 1 || self.is_in_row(next))
            {
                self.scanner.take_token();
                if self.is_in_row(next) {
                    words.push(self.text_of(term)?);
                }
            }
            return Ok(Some((words.join(&b' '), fit)));
        }
        self.scanner.offset = offset;
        Ok(None)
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

    /// Parses a longitude, a latitude, a radius and its unit up to the closing bracket.
    pub(super) fn circle(&mut self, field: usize) -> Result<Node> {
        self.count_term(0)?;
        let mut numbers = [0.0; 3];
        for number in &mut numbers {
            *number = self.number()?;
            self.scanner.take(",");
        }
        let circle = Circle::new(numbers, self.scanner.value()?)?;
        self.scanner.expect("]")?;
        Ok(Node::Inside { field, circle })
    }

    /// Takes the token `ismissing(@name)`.
    pub(super) fn missing(&mut self, name: &[u8]) -> Result<Node> {
        self.count_term(0)?;
        let (position, field) = self.field_named(&unescape(name), self.scanner.offset)?;
        if !field.indexes_missing {
            let name = shown(&field.name);
            return Err(self.scanner.error(format!("ismissing needs INDEXMISSING for `{name}`")));
        }
        self.scanner.take_token();
        Ok(Node::Marked { fields: vec![position], mark: Mark::Missing })
    }

    /// Parses an operator such as `>=`, and a number.
    pub(super) fn comparison(&mut self, position: usize, field: &Field) -> Result<Node> {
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
        let range =
            if field.is_searchable { Node::Range { field: position, bounds } } else { Node::NONE };
        Ok(if operator == "!=" { Node::Not(Box::new(range)) } else { range })
    }
}
