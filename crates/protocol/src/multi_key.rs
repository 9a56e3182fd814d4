//! Multi-key requests, which use several keys atomically.
//!
//! ```text
//!   txn [id=<client>:<number>] <clause> …      if <key> <version>|absent|present
//!                                              [ttl=<ms>] put <key> <value>
//!                                              delete <key>
//!   snapshot <key> …
//! ```
//!
//! Each request is one line, so a server that rejects it, or does not know it, executes no part of
//! it. To fit on that line, a value is one word here, escaped like a key. Only the native dialect
//! has these requests. Their replies are in [`MultiKeyReply`](crate::MultiKeyReply).

use std::borrow::Cow;
use std::fmt;

use crate::escape::{Place, Refusal, unescape};
use crate::token::{decimal, offset_in, push_token, split_token};
use crate::{Dialect, Error, Fault, Limits, Part};

/// The most clauses in a transaction, and the most keys in a snapshot. Limits the memory of a
/// parsed line.
pub const CLAUSE_COUNT_MAX: usize = 16_384;

/// Changes that are made together, and only if all conditions hold.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transaction<'a> {
    /// The client's id and the number of its request. A retry gets the first reply again.
    pub id: Option<(u64, u64)>,
    /// Keys, and the states that they must have before any change.
    pub conditions: Vec<(Cow<'a, [u8]>, Expected)>,
    /// The changes. If a key has several, the last one wins.
    pub changes: Vec<Change<'a>>,
}

/// The state that a transaction expects of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expected {
    /// The key has no value.
    Absent,
    /// The key has any value.
    Present,
    /// The key has the value of this version.
    Version(u64),
}

/// The change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change<'a> {
    /// The key.
    pub key: Cow<'a, [u8]>,
    /// The key's new value. `None` deletes the key.
    pub value: Option<Cow<'a, [u8]>>,
    /// Delete the new value after this many milliseconds, at least 1. `None` keeps it.
    pub ttl_ms: Option<u64>,
}

/// An atomic read of several keys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Snapshot<'a> {
    /// The keys.
    pub keys: Vec<Cow<'a, [u8]>>,
}

/// Why a line that begins with `txn` or `snapshot` is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MultiKeyError {
    /// The line is [malformed](Error::Malformed).
    Malformed(Error<'static>),
    /// A key or value is longer than allowed.
    TooLong {
        /// Whether it is a key or a value.
        part: Part,
        /// The part's length in bytes, after unescaping.
        len: usize,
        /// The part's limit in bytes.
        len_max: usize,
    },
    /// The line has more than [`CLAUSE_COUNT_MAX`] clauses or keys.
    TooMany,
}

impl Expected {
    /// Returns whether a key is as expected. `found` is its version, or `None` if it has no value.
    #[must_use]
    pub fn is_met_by(self, found: Option<u64>) -> bool {
        match self {
            Self::Absent => found.is_none(),
            Self::Present => found.is_some(),
            Self::Version(version) => found == Some(version),
        }
    }

    /// Parses `absent`, `present` or a version.
    #[must_use]
    pub fn from_word(word: &[u8]) -> Option<Self> {
        match word {
            b"absent" => Some(Self::Absent),
            b"present" => Some(Self::Present),
            _ => decimal(word).map(Self::Version),
        }
    }
}

impl<'a> Change<'a> {
    /// Returns the change that stores a value.
    #[must_use]
    pub fn put(key: Cow<'a, [u8]>, value: Cow<'a, [u8]>, ttl_ms: Option<u64>) -> Self {
        Self { key, value: Some(value), ttl_ms }
    }

    /// Returns the change that deletes a key.
    #[must_use]
    pub fn delete(key: Cow<'a, [u8]>) -> Self {
        Self { key, value: None, ttl_ms: None }
    }
}

impl<'a> Transaction<'a> {
    /// Parses `line`, which has no line end. Returns `None` unless its first word is `txn`.
    #[must_use]
    pub fn parse(
        line: &'a [u8],
        dialect: Dialect,
        limits: &Limits,
    ) -> Option<Result<Self, MultiKeyError>> {
        Some(Words::after(b"txn", line, dialect, limits)?.and_then(Words::transaction))
    }

    /// Returns the keys of the conditions, and then those of the changes.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let conditions = self.conditions.iter().map(|(key, _)| &**key);
        conditions.chain(self.changes.iter().map(|change| &*change.key))
    }

    /// Appends the transaction as a line, with its end (LF).
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"txn");
        if let Some((client, number)) = self.id {
            out.extend_from_slice(format!(" id={client}:{number}").as_bytes());
        }
        for (key, expected) in &self.conditions {
            out.extend_from_slice(b" if");
            push_token(key, out);
            out.extend_from_slice(format!(" {expected}").as_bytes());
        }
        for Change { key, value, ttl_ms } in &self.changes {
            if let Some(ttl_ms) = ttl_ms.filter(|_| value.is_some()) {
                out.extend_from_slice(format!(" ttl={ttl_ms}").as_bytes());
            }
            out.extend_from_slice(if value.is_some() { b" put" } else { b" delete" });
            [key].into_iter().chain(value).for_each(|word| push_token(word, out));
        }
        out.push(b'\n');
    }
}

impl<'a> Snapshot<'a> {
    /// Returns the request for these keys.
    #[must_use]
    pub fn of(keys: Vec<Cow<'a, [u8]>>) -> Self {
        Self { keys }
    }

    /// Parses `line`, which has no line end. Returns `None` unless its first word is `snapshot`.
    #[must_use]
    pub fn parse(
        line: &'a [u8],
        dialect: Dialect,
        limits: &Limits,
    ) -> Option<Result<Self, MultiKeyError>> {
        Some(Words::after(b"snapshot", line, dialect, limits)?.and_then(Words::snapshot))
    }

    /// Appends the request as a line, with its end (LF).
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"snapshot");
        self.keys.iter().for_each(|key| push_token(key, out));
        out.push(b'\n');
    }
}

/// The words of a line that are not parsed yet.
struct Words<'a> {
    line: &'a [u8],
    /// What follows the space after the last parsed word; `None` at the line's end.
    rest: Option<&'a [u8]>,
    limits: Limits,
}

type Parsed<T> = Result<T, MultiKeyError>;

impl<'a> Words<'a> {
    /// Returns the words after the first one, if the first is `verb`.
    fn after(
        verb: &[u8],
        line: &'a [u8],
        dialect: Dialect,
        limits: &Limits,
    ) -> Option<Parsed<Self>> {
        let (word, rest) = split_token(line);
        let words = Self { line, rest, limits: *limits };
        word.eq_ignore_ascii_case(verb).then(|| match dialect.has_escapes() {
            true => Ok(words),
            false => Err(words.malformed(Fault::NotInDialect, line)),
        })
    }

    fn transaction(mut self) -> Parsed<Transaction<'a>> {
        let mut transaction = Transaction::default();
        let mut word = self.word(Fault::MissingArgument)?;
        if let Some(id) = word.strip_prefix(b"id=") {
            let mut numbers = id.splitn(2, |byte| *byte == b':').map(decimal);
            let both = numbers.next().flatten().zip(numbers.next().flatten());
            transaction.id = Some(both.ok_or_else(|| self.malformed(Fault::BadNumber, id))?);
            word = self.word(Fault::MissingArgument)?;
        }
        for _ in 0..CLAUSE_COUNT_MAX {
            match word.eq_ignore_ascii_case(b"if") {
                true => transaction.conditions.push((self.key()?, self.expected()?)),
                false => transaction.changes.push(self.change(word)?),
            }
            if self.rest.is_none() {
                return Ok(transaction);
            }
            word = self.word(Fault::MissingArgument)?;
        }
        Err(MultiKeyError::TooMany)
    }

    fn snapshot(mut self) -> Parsed<Snapshot<'a>> {
        let mut keys = Vec::new();
        while keys.len() < CLAUSE_COUNT_MAX {
            keys.push(self.key()?);
            if self.rest.is_none() {
                return Ok(Snapshot { keys });
            }
        }
        Err(MultiKeyError::TooMany)
    }

    /// Parses the change that begins with `word`.
    fn change(&mut self, mut word: &'a [u8]) -> Parsed<Change<'a>> {
        let mut ttl_ms = None;
        if let Some(number) = word.strip_prefix(b"ttl=") {
            let positive = decimal(number).filter(|ms| *ms > 0);
            ttl_ms = Some(positive.ok_or_else(|| self.malformed(Fault::BadNumber, number))?);
            word = self.word(Fault::MissingArgument)?;
        }
        if word.eq_ignore_ascii_case(b"put") {
            let (key, value) = (self.key()?, self.word(Fault::MissingArgument)?);
            Ok(Change::put(key, self.bytes(value, Part::Value, self.limits.value_len_max)?, ttl_ms))
        } else if ttl_ms.is_some() || word.contains(&b'=') {
            Err(self.malformed(Fault::BadOption, word))
        } else if word.eq_ignore_ascii_case(b"delete") {
            self.key().map(Change::delete)
        } else {
            Err(self.malformed(Fault::TrailingText, word))
        }
    }

    fn expected(&mut self) -> Parsed<Expected> {
        let word = self.word(Fault::MissingArgument)?;
        Expected::from_word(word).ok_or_else(|| self.malformed(Fault::BadNumber, word))
    }

    fn key(&mut self) -> Parsed<Cow<'a, [u8]>> {
        match self.word(Fault::MissingKey)? {
            empty @ [] => Err(self.malformed(Fault::MissingKey, empty)),
            word => self.bytes(word, Part::Key, self.limits.key_len_max),
        }
    }

    /// Returns the next word, which may be empty, or `fault` at the line's end.
    fn word(&mut self, fault: Fault) -> Parsed<&'a [u8]> {
        let at_end = Error::Malformed { fault, column: self.line.len() + 1 };
        let (word, rest) = split_token(self.rest.ok_or(MultiKeyError::Malformed(at_end))?);
        self.rest = rest;
        Ok(word)
    }

    fn bytes(&self, word: &'a [u8], part: Part, len_max: usize) -> Parsed<Cow<'a, [u8]>> {
        unescape(word, Place::Key, len_max).map_err(|refusal| match refusal {
            Refusal::TooLong(len) => MultiKeyError::TooLong { part, len, len_max },
            Refusal::BadEscape(offset) => {
                self.malformed(Fault::BadEscape, word.get(offset..).unwrap_or_default())
            }
        })
    }

    fn malformed(&self, fault: Fault, at: &[u8]) -> MultiKeyError {
        MultiKeyError::Malformed(Error::Malformed { fault, column: offset_in(self.line, at) + 1 })
    }
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Absent => f.write_str("absent"),
            Self::Present => f.write_str("present"),
            Self::Version(version) => version.fmt(f),
        }
    }
}

impl fmt::Display for MultiKeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed(error) => error.fmt(f),
            Self::TooLong { part, len, len_max } => {
                let part = if *part == Part::Value { "value" } else { "key" };
                write!(f, "{part} too long: {len} bytes, the limit is {len_max}")
            }
            Self::TooMany => write!(f, "too many clauses or keys: the limit is {CLAUSE_COUNT_MAX}"),
        }
    }
}

impl std::error::Error for MultiKeyError {}
