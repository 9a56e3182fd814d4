//! Reads the characters, names and parameters of a query, and knows the place of a mistake.

use super::Parameters;
use crate::error::{Error, Result, shown};
use crate::words::is_in_word;

/// A position in the text of a query.
pub(super) struct Scanner<'a> {
    text: &'a [u8],
    pub(super) offset: usize,
    parameters: &'a Parameters<'a>,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a [u8], parameters: &'a Parameters<'a>) -> Self {
        Self { text, offset: 0, parameters }
    }

    pub(super) fn rest(&self) -> &'a [u8] {
        self.text.get(self.offset..).unwrap_or_default()
    }

    /// Returns the error for a mistake at the present position.
    pub(super) fn error(&self, problem: impl Into<String>) -> Error {
        Error::Query { offset: self.offset, problem: problem.into() }
    }

    /// Takes the bytes for which `is_taken` holds.
    pub(super) fn take_while(&mut self, is_taken: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = self.rest();
        let len = rest.iter().take_while(|byte| is_taken(**byte)).count();
        self.offset += len;
        rest.split_at(len).0
    }

    /// Skips blanks, and returns the next byte.
    pub(super) fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| byte.is_ascii_whitespace());
        self.rest().first().copied()
    }

    /// Takes a symbol if it stands right at the present position.
    pub(super) fn take_adjacent(&mut self, symbol: &str) -> bool {
        let is_next = self.rest().starts_with(symbol.as_bytes());
        if is_next {
            self.offset += symbol.len();
        }
        is_next
    }

    /// Skips blanks, and takes a symbol if it is next.
    pub(super) fn take(&mut self, symbol: &str) -> bool {
        self.peek();
        self.take_adjacent(symbol)
    }

    pub(super) fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.take(symbol) { Ok(()) } else { Err(self.error(format!("expected {symbol}"))) }
    }

    /// Takes the bytes for which `is_taken` holds and all escaped ones, with their backslashes.
    pub(super) fn take_escaped(&mut self, is_taken: impl Fn(u8) -> bool) -> &'a [u8] {
        let rest = self.rest();
        let mut len = 0;
        loop {
            match rest.get(len..) {
                Some([b'\\', _, ..]) => len += 2,
                Some([byte, ..]) if is_taken(*byte) => len += 1,
                _ => break,
            }
        }
        self.offset += len;
        rest.split_at(len).0
    }

    /// Takes a word, without its backslashes. It is empty if none stands here.
    pub(super) fn word(&mut self) -> Vec<u8> {
        unescape(self.take_escaped(is_in_word))
    }

    /// Skips blanks, and takes a word in capital letters.
    pub(super) fn keyword(&mut self) -> String {
        self.peek();
        shown(&self.word()).to_ascii_uppercase()
    }

    /// Takes a text in quotes, and returns it with its backslashes.
    pub(super) fn quoted(&mut self, quote: u8) -> Result<&'a [u8]> {
        self.offset += 1;
        let text = self.take_escaped(|byte| byte != quote);
        if self.rest().is_empty() {
            return Err(self.error("a quote is not closed"));
        }
        self.offset += 1;
        Ok(text)
    }

    /// Takes the name behind a `$`, and returns the value of that parameter.
    pub(super) fn parameter(&mut self) -> Result<&'a [u8]> {
        let name = self.take_while(is_in_word);
        let value = self.parameters.get(name).copied();
        value.ok_or_else(|| self.error(format!("No such parameter `{}`", shown(name))))
    }

    /// Takes a parameter, or a number or name that is written out.
    pub(super) fn value(&mut self) -> Result<&'a [u8]> {
        if self.take("$") {
            return self.parameter();
        }
        match self.take_while(|byte| is_in_word(byte) || b"+-.".contains(&byte)) {
            [] => Err(self.error("expected a value")),
            value => Ok(value),
        }
    }
}

/// Removes the backslash before each escaped byte.
pub(super) fn unescape(text: &[u8]) -> Vec<u8> {
    let mut bytes = text.iter().copied();
    let next = || bytes.next().map(|it| if it == b'\\' { bytes.next().unwrap_or(it) } else { it });
    std::iter::from_fn(next).collect()
}
