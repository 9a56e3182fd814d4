//! The query parser's scanner. It reads tokens, characters, names and parameters, and tracks the
//! offset for error messages.

use super::tokens::{Token, escaped_len, word_len};
use super::{Dialect, Parameters};
use crate::error::{Error, Result, shown};
use crate::words::{is_in_word, unescape};

/// A position in the text of a query.
pub(super) struct Scanner<'a> {
    text: &'a [u8],
    pub(super) offset: usize,
    parameters: &'a Parameters<'a>,
    dialect: Dialect,
    /// Whether a `'` was skipped as a mere separator. For servers of 0.1.16 it begins a phrase.
    pub(super) has_skipped_quote: bool,
}

impl<'a> Scanner<'a> {
    pub(super) fn new(text: &'a [u8], parameters: &'a Parameters<'a>, dialect: Dialect) -> Self {
        Self { text, offset: 0, parameters, dialect, has_skipped_quote: false }
    }

    pub(super) fn rest(&self) -> &'a [u8] {
        self.text.get(self.offset..).unwrap_or_default()
    }

    /// Returns the error for a mistake at the current position.
    pub(super) fn error(&self, problem: impl Into<String>) -> Error {
        Error::Query { offset: self.offset, problem: problem.into() }
    }

    /// Skips separators, and returns the next token and its length.
    fn find_token(&mut self) -> (Token<'a>, usize) {
        loop {
            match Token::at(self.rest(), self.dialect) {
                Some(found) => return found,
                None => {
                    let before = self.offset.checked_sub(1).and_then(|at| self.text.get(at));
                    let is_apostrophe = before.is_some_and(|byte| is_in_word(*byte));
                    self.has_skipped_quote |= self.take_len(1) == b"'" && !is_apostrophe;
                }
            }
        }
    }

    /// Skips separators, and returns the next token.
    pub(super) fn peek_token(&mut self) -> Token<'a> {
        self.find_token().0
    }

    pub(super) fn take_token(&mut self) -> Token<'a> {
        let (token, len) = self.find_token();
        self.offset += len;
        token
    }

    /// Skips separators, and takes the next token if it is this sign.
    pub(super) fn take_sign(&mut self, sign: u8) -> bool {
        let is_next = self.peek_token() == Token::Sign(sign);
        self.offset += usize::from(is_next);
        is_next
    }

    fn take_len(&mut self, len: usize) -> &'a [u8] {
        let (taken, _) = self.rest().split_at(len);
        self.offset += len;
        taken
    }

    /// Takes the bytes for which `is_taken` holds.
    fn take_while(&mut self, is_taken: impl Fn(u8) -> bool) -> &'a [u8] {
        self.take_len(self.rest().iter().take_while(|byte| is_taken(**byte)).count())
    }

    /// Skips whitespace, and returns the next byte.
    pub(super) fn peek(&mut self) -> Option<u8> {
        self.take_while(|byte| byte.is_ascii_whitespace());
        self.rest().first().copied()
    }

    /// Skips whitespace, and takes a symbol if it is next.
    pub(super) fn take(&mut self, symbol: &str) -> bool {
        self.peek();
        let is_next = self.rest().starts_with(symbol.as_bytes());
        if is_next {
            self.offset += symbol.len();
        }
        is_next
    }

    pub(super) fn expect(&mut self, symbol: &str) -> Result<()> {
        if self.take(symbol) { Ok(()) } else { Err(self.error(format!("expected {symbol}"))) }
    }

    /// Takes the bytes for which `is_taken` holds and all escaped ones, with their backslashes.
    pub(super) fn take_escaped(&mut self, is_taken: impl Fn(u8) -> bool) -> &'a [u8] {
        self.take_len(escaped_len(self.rest(), is_taken))
    }

    /// Takes a word, and removes its backslashes. The result is empty if there is no word here.
    pub(super) fn word(&mut self) -> Vec<u8> {
        unescape(self.take_len(word_len(self.rest())))
    }

    /// Skips whitespace, and takes a word, converted to upper case.
    pub(super) fn keyword(&mut self) -> String {
        self.peek();
        shown(&self.word()).to_ascii_uppercase()
    }

    /// Takes the name after a `$`, and returns the value of that parameter.
    pub(super) fn parameter(&mut self) -> Result<&'a [u8]> {
        let name = self.take_while(is_in_word);
        self.value_of(name)
    }

    /// Returns the value of a parameter.
    pub(super) fn value_of(&self, name: &[u8]) -> Result<&'a [u8]> {
        let value = self.parameters.get(name).copied();
        value.ok_or_else(|| self.error(format!("No such parameter `{}`", shown(name))))
    }

    /// Takes a parameter, or a literal number or name.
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
