//! The errors in a line, and the answer to each.
//!
//! | | means | answer |
//! |---|---|---|
//! | [`Error::Malformed`] | the line is not a request | `error <what> at column <n>`; the connection goes on |
//! | [`Error::TooLong`] | a part of the request is too long | `<verb>_error <key> <reason>`; the connection goes on |
//! | [`Error::LineTooLong`] | the line reaches the limit before its end | `error line too long …`; the connection closes |
//!
//! Columns count bytes from 1, without the line's end. No error text contains a value.

use std::fmt;

use crate::{Dialect, Reply, Verb};

/// What is wrong with a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error<'a> {
    /// The line is not a request.
    Malformed {
        /// What is wrong.
        fault: Fault,
        /// The column, in bytes from 1.
        column: usize,
    },
    /// A part of a request is longer than allowed.
    TooLong {
        /// The request's command.
        verb: Verb,
        /// The key (or path) as the client wrote it.
        key: &'a [u8],
        /// The part that is too long.
        part: Part,
        /// The part's length in bytes, after unescaping.
        len: usize,
        /// The part's limit in bytes.
        len_max: usize,
    },
    /// The line is longer than any request can be. The server has not read it to its end.
    LineTooLong {
        /// Longest accepted line, in bytes.
        len_max: usize,
    },
}

/// Why a line is not a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The line is empty.
    Empty,
    /// The first word is not a known command.
    UnknownVerb,
    /// The key (or path) is missing.
    MissingKey,
    /// The second argument is missing.
    MissingArgument,
    /// The line has more words than the request.
    TrailingText,
    /// A backslash does not begin a valid escape.
    BadEscape,
    /// An argument is not a number, or is zero where zero is not allowed.
    BadNumber,
    /// An option is unknown, occurs twice, or does not fit the request.
    BadOption,
    /// The line has a carriage return where this dialect could not return it in a reply.
    CarriageReturn,
    /// The command is not part of this dialect.
    NotInDialect,
}

/// Beginning of the answer to a request that the server's dialect lacks.
pub const NOT_IN_DIALECT: &str = "request not spoken in this dialect";

impl Fault {
    const fn text(self) -> &'static str {
        match self {
            Self::Empty => "empty line",
            Self::UnknownVerb => "unknown request",
            Self::MissingKey => "key missing",
            Self::MissingArgument => "argument missing",
            Self::TrailingText => "unexpected text",
            Self::BadEscape => "bad escape",
            Self::BadNumber => "bad number",
            Self::BadOption => "bad option",
            Self::CarriageReturn => "carriage return not allowed",
            Self::NotInDialect => NOT_IN_DIALECT,
        }
    }
}

/// A part of a request that has its own limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
    /// The path of a backup.
    Path,
}

impl Error<'_> {
    /// Returns whether the connection must be closed after the answer, because the beginning of the next line is unknown.
    #[must_use]
    pub const fn is_fatal(&self) -> bool {
        matches!(self, Self::LineTooLong { .. })
    }

    /// Appends the answer to the faulty line.
    pub fn encode_into(&self, dialect: Dialect, out: &mut Vec<u8>) {
        let text = self.to_string();
        match *self {
            Self::TooLong { verb, key, .. } => {
                crate::reply::encode::encode_refusal(dialect, verb, key, &text, out);
            }
            Self::Malformed { .. } | Self::LineTooLong { .. } => {
                Reply::Error { what: text.into() }.encode_into(dialect, out);
            }
        }
    }
}

impl fmt::Display for Error<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed { fault, column } => write!(f, "{} at column {column}", fault.text()),
            Self::TooLong { part, len, len_max, .. } => {
                let part = match part {
                    Part::Key => "key",
                    Part::Value => "value",
                    Part::Path => "path",
                };
                write!(f, "{part} too long: {len} bytes, the limit is {len_max}")
            }
            Self::LineTooLong { len_max } => {
                write!(f, "line too long: the limit is {len_max} bytes")
            }
        }
    }
}

impl std::error::Error for Error<'_> {}
