//! Parses an expression by precedence climbing. The precedence is that of Redis 8:
//!
//! | binds | operators |
//! |---|---|
//! | least | `\|\|` |
//! | | `&&` |
//! | | `!` |
//! | | `==`, `!=`, `<`, `<=`, `>`, `>=` |
//! | | `+`, `-` |
//! | | `*`, `/`, `%` |
//! | most | `^`, from right to left |
//!
//! A sign is part of its number, so `-2 ^ 2` is 4.

use std::cmp::Ordering;

use super::functions::Function;
use super::{Expression, Operator};
use crate::aggregate::table::Column;
use crate::aggregate::value::Value;
use crate::arguments::parse_number;
use crate::error::{Error, Result, shown};
use crate::limits::DEPTH_MAX;

/// The precedence level of comparisons. After a `!`, operators of at least this level belong to its
/// operand.
const COMPARISON: u8 = 2;

/// The precedence level of `^`, the only right-associative operator.
const POWER: u8 = 5;

/// The operators with their precedence levels. An operator that is a prefix of another is listed
/// after it.
const OPERATORS: [(&str, u8, Operator); 14] = [
    ("||", 0, Operator::Or),
    ("&&", 1, Operator::And),
    ("==", COMPARISON, Operator::Equal),
    ("!=", COMPARISON, Operator::Unequal),
    ("<=", COMPARISON, Operator::Order(Ordering::is_le)),
    (">=", COMPARISON, Operator::Order(Ordering::is_ge)),
    ("<", COMPARISON, Operator::Order(Ordering::is_lt)),
    (">", COMPARISON, Operator::Order(Ordering::is_gt)),
    ("+", 3, Operator::Arithmetic(|left, right| left + right)),
    ("-", 3, Operator::Arithmetic(|left, right| left - right)),
    ("*", 4, Operator::Arithmetic(|left, right| left * right)),
    ("/", 4, Operator::Arithmetic(|left, right| left / right)),
    ("%", 4, Operator::Arithmetic(|left, right| left % right)),
    ("^", POWER, Operator::Arithmetic(f64::powf)),
];

/// Finds the column of a property.
type ColumnOf<'a> = &'a mut dyn FnMut(&[u8]) -> Result<Column>;

struct Parser<'a> {
    text: &'a [u8],
    /// The unread remainder of `text`.
    rest: &'a [u8],
    depth: usize,
    column_of: ColumnOf<'a>,
}

impl Expression {
    pub(in crate::aggregate) fn parse<'a>(text: &'a [u8], column_of: ColumnOf<'a>) -> Result<Self> {
        let mut parser = Parser { text, rest: text, depth: 0, column_of };
        let expression = parser.expression(0)?;
        if parser.peek().is_some() {
            return Err(parser.error("expected an operator"));
        }
        Ok(expression)
    }
}

fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

impl<'a> Parser<'a> {
    fn error(&self, problem: &str) -> Error {
        let offset = self.text.len() - self.rest.len();
        Error::Query { offset, problem: format!("{problem} in `{}`", shown(self.text)) }
    }

    /// Skips whitespace, and returns the next byte without consuming it.
    fn peek(&mut self) -> Option<u8> {
        self.rest = self.rest.trim_ascii_start();
        self.rest.first().copied()
    }

    fn take(&mut self, token: &str) -> bool {
        let rest = self.rest.trim_ascii_start().strip_prefix(token.as_bytes());
        rest.inspect(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, token: &str) -> Result<()> {
        if self.take(token) { Ok(()) } else { Err(self.error(&format!("expected {token}"))) }
    }

    fn take_while(&mut self, belongs: impl Fn(u8) -> bool) -> &'a [u8] {
        let len = self.rest.iter().take_while(|byte| belongs(**byte)).count();
        self.rest.split_off(..len).unwrap_or_default()
    }

    /// Consumes bytes while `belongs` accepts them. Punctuation and whitespace are always accepted
    /// after a backslash.
    fn take_escaped(&mut self, belongs: impl Fn(u8) -> bool) -> Vec<u8> {
        let mut bytes = Vec::new();
        loop {
            let (byte, rest) = match self.rest {
                [b'\\', byte, rest @ ..]
                    if byte.is_ascii_punctuation() || byte.is_ascii_whitespace() =>
                {
                    (byte, rest)
                }
                [byte, rest @ ..] if belongs(*byte) => (byte, rest),
                _ => return bytes,
            };
            bytes.push(*byte);
            self.rest = rest;
        }
    }

    /// Parses operands, joined by operators whose precedence level is at least `level_min`.
    fn expression(&mut self, level_min: u8) -> Result<Expression> {
        if self.depth == DEPTH_MAX {
            return Err(self.error(&format!("more than {DEPTH_MAX} levels")));
        }
        self.depth += 1;
        let first = self.operand()?;
        let mut rest = Vec::new();
        while let Some((_, level, operator)) =
            OPERATORS.iter().find(|(token, level, _)| *level >= level_min && self.take(token))
        {
            rest.push((*operator, self.expression(POWER.min(level + 1))?));
        }
        self.depth -= 1;
        rest.shrink_to_fit();
        Ok(if rest.is_empty() { first } else { Expression::Chain(Box::new(first), rest) })
    }

    fn operand(&mut self) -> Result<Expression> {
        if self.take("(") {
            let inner = self.expression(0)?;
            return self.expect(")").map(|()| inner);
        }
        if self.take("!") {
            return Ok(Expression::Not(Box::new(self.expression(COMPARISON)?)));
        }
        if self.take("@") {
            let name = self.take_escaped(is_in_name);
            return Ok(Expression::Property((self.column_of)(&name)?, name.into()));
        }
        match self.peek() {
            Some(quote @ (b'"' | b'\'')) => self.string(quote),
            Some(b'0'..=b'9' | b'+' | b'-') => self.number(),
            Some(b'$') => Err(Error::Unsupported("a parameter in an expression".into())),
            Some(byte) if byte.is_ascii_alphabetic() => self.symbol(),
            _ => Err(self.error("expected a value")),
        }
    }

    fn string(&mut self, quote: u8) -> Result<Expression> {
        self.rest.split_off_first();
        let text = self.take_escaped(|byte| byte != quote);
        self.rest.split_off_first().ok_or_else(|| self.error("a quote is not closed"))?;
        Ok(Expression::Literal(Value::Text(text.into())))
    }

    fn number(&mut self) -> Result<Expression> {
        // A sign may come first, or after the `e` of an exponent.
        let mut previous = b'e';
        let belonging = self.rest.iter().take_while(|byte| {
            let is_sign = b"+-".contains(byte) && previous.eq_ignore_ascii_case(&b'e');
            previous = **byte;
            is_sign || byte.is_ascii_alphanumeric() || **byte == b'.'
        });
        let (text, rest) = self.rest.split_at(belonging.count());
        let number = parse_number(text).ok_or_else(|| self.error("expected a number"))?;
        self.rest = rest;
        Ok(Expression::Literal(Value::Number(number)))
    }

    /// Parses a constant, or a call of a function.
    fn symbol(&mut self) -> Result<Expression> {
        let name = self.take_while(is_in_name);
        if !self.take("(") {
            return match name {
                b"NULL" => Ok(Expression::Literal(Value::Null)),
                b"inf" => Ok(Expression::Literal(Value::Number(f64::INFINITY))),
                _ => Err(self.error(&format!("`{}` needs an @ or quotes", shown(name)))),
            };
        }
        let mut args = Vec::new();
        while !self.take(")") {
            if !args.is_empty() {
                self.expect(",")?;
            }
            args.push(self.expression(0)?);
        }
        call(&shown(name).to_ascii_lowercase(), args)
    }
}

fn call(name: &str, args: Vec<Expression>) -> Result<Expression> {
    let wrong_count = || Error::Argument(format!("{name}() has the wrong number of arguments"));
    match name {
        "exists" => {
            let [inner] = args.try_into().or(Err(wrong_count()))?;
            Ok(Expression::Exists(Box::new(inner)))
        }
        "case" => Ok(Expression::Case(args.try_into().or(Err(wrong_count()))?)),
        _ => {
            let unknown = || Error::Unsupported(format!("the function {name}"));
            let function = Function::find(name).ok_or_else(unknown)?;
            if !function.takes(args.len()) {
                return Err(wrong_count());
            }
            Ok(Expression::Call(function, args))
        }
    }
}
