//! Parses lines as requests. [`Request`] lists the lines.

use std::borrow::Cow;

use memchr::memchr;

use crate::escape::{Place, Refusal, unescape};
use crate::request::CURSOR_START;
use crate::token::{decimal, offset_in, split_token};
use crate::{
    Condition, Dialect, Error, Fault, Limits, PATH_LEN_MAX, Part, Request, SCAN_COUNT_MAX, Verb,
    With,
};

/// Returns the command of `line` and its first argument as written, without checking the rest.
#[must_use]
pub fn peek(line: &[u8]) -> Option<(Verb, &[u8])> {
    let (word, rest) = split_token(line);
    let (argument, _) = split_token(rest.unwrap_or_default());
    Some((Verb::from_word(word)?, argument))
}

impl<'a> Request<'a> {
    /// Parses `line`, which has no line end, as a request.
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if it is not a request, [`Error::TooLong`] if a part exceeds its limit.
    #[inline]
    pub fn parse(line: &'a [u8], dialect: Dialect, limits: &Limits) -> Result<Self, Error<'a>> {
        let (word, rest) = split_token(line);
        let Some(verb) = Verb::from_word(word) else {
            let fault = if line.is_empty() { Fault::Empty } else { Fault::UnknownVerb };
            return Err(Error::Malformed { fault, column: 1 });
        };
        let parser = Parser { line, verb, dialect, limits };
        match verb {
            Verb::Put => parser.put(rest),
            Verb::Get => Ok(Self::Get { key: parser.only_key(rest)? }),
            Verb::Delete => Ok(Self::Delete { key: parser.only_key(rest)? }),
            Verb::Scan => parser.scan(rest),
            Verb::Backup => {
                let path = parser.only(rest)?;
                Ok(Self::Backup { path: parser.bytes(path, path, Part::Path)? })
            }
            Verb::With | Verb::Read | Verb::Forget | Verb::Ecs if !dialect.has_escapes() => {
                Err(parser.malformed(Fault::NotInDialect, line))
            }
            Verb::With => parse_with(&parser, rest),
            Verb::Read => Ok(Self::Read { key: parser.only_key(rest)? }),
            Verb::Forget => parser.forget(rest),
            Verb::Ecs => parser.nothing_more(rest, Self::Ecs),
            Verb::Keyrange => parser.nothing_more(rest, Self::Keyrange),
            Verb::KeyrangeRead => parser.nothing_more(rest, Self::KeyrangeRead),
            Verb::Info => parser.nothing_more(rest, Self::Info),
            Verb::Ping => parser.nothing_more(rest, Self::Ping),
            Verb::Quit => parser.nothing_more(rest, Self::Quit),
        }
    }
}

/// A parser for a line whose command is known.
struct Parser<'a, 'l> {
    line: &'a [u8],
    verb: Verb,
    dialect: Dialect,
    limits: &'l Limits,
}

impl<'a> Parser<'a, '_> {
    #[inline]
    fn put(&self, rest: Option<&'a [u8]>) -> Result<Request<'a>, Error<'a>> {
        let arguments = self.some(rest, Fault::MissingKey)?;
        let (token, value) = split_token(arguments);
        let Some(value) = value.filter(|value| !self.is_deletion(value)) else {
            let key = self.as_verb(Verb::Delete).bytes(token, token, Part::Key)?;
            return Ok(Request::Delete { key });
        };
        let key = self.bytes(token, token, Part::Key)?;
        Ok(Request::Put { key, value: self.bytes(value, token, Part::Value)? })
    }

    /// Returns a parser of the same line for the command `verb`.
    const fn as_verb(&self, verb: Verb) -> Self {
        Self { verb, ..*self }
    }

    /// Returns whether a put of `value` deletes the key in this dialect.
    fn is_deletion(&self, value: &[u8]) -> bool {
        self.dialect == Dialect::Toronto && (value.is_empty() || value == b"null")
    }

    fn only_key(&self, rest: Option<&'a [u8]>) -> Result<Cow<'a, [u8]>, Error<'a>> {
        let token = self.only(rest)?;
        self.bytes(token, token, Part::Key)
    }

    /// Returns the only argument: a token, or the rest of the line in the dialects without escapes.
    fn only(&self, rest: Option<&'a [u8]>) -> Result<&'a [u8], Error<'a>> {
        let argument = self.some(rest, Fault::MissingKey)?;
        if self.dialect.has_escapes()
            && let (_, Some(behind)) = split_token(argument)
        {
            return Err(self.malformed(Fault::TrailingText, behind));
        }
        Ok(argument)
    }

    fn scan(&self, rest: Option<&'a [u8]>) -> Result<Request<'a>, Error<'a>> {
        if !self.dialect.has_escapes() {
            return Err(self.malformed(Fault::NotInDialect, self.line));
        }
        let arguments = self.some(rest, Fault::MissingArgument)?;
        let (cursor, rest) = split_token(arguments);
        let number = self.some(rest, Fault::MissingArgument)?;
        let count = std::str::from_utf8(number).ok().and_then(|number| number.parse::<u32>().ok());
        match count {
            None | Some(0) => Err(self.malformed(Fault::BadNumber, number)),
            Some(count) => Ok(Request::Scan {
                cursor: (cursor != CURSOR_START).then_some(cursor),
                count: count.min(SCAN_COUNT_MAX),
            }),
        }
    }

    fn forget(&self, rest: Option<&'a [u8]>) -> Result<Request<'a>, Error<'a>> {
        let arguments = self.some(rest, Fault::MissingArgument)?;
        let (number, behind) = split_token(arguments);
        match (decimal(number), behind) {
            (None, _) => Err(self.malformed(Fault::BadNumber, number)),
            (Some(_), Some(behind)) => Err(self.malformed(Fault::TrailingText, behind)),
            (Some(client), None) => Ok(Request::Forget { client }),
        }
    }

    fn nothing_more(
        &self,
        rest: Option<&'a [u8]>,
        request: Request<'a>,
    ) -> Result<Request<'a>, Error<'a>> {
        match rest {
            None => Ok(request),
            Some(rest) => Err(self.malformed(Fault::TrailingText, rest)),
        }
    }

    /// Returns the arguments, which must not be empty or begin with a space.
    fn some(&self, rest: Option<&'a [u8]>, fault: Fault) -> Result<&'a [u8], Error<'a>> {
        match rest {
            Some(rest) if !rest.is_empty() && !rest.starts_with(b" ") => Ok(rest),
            Some(rest) => Err(self.malformed(fault, rest)),
            None => Err(Error::Malformed { fault, column: self.line.len() + 1 }),
        }
    }

    /// Returns the bytes that `text`, a part of the line, stands for. An error reply names `key`.
    #[inline]
    fn bytes(&self, text: &'a [u8], key: &'a [u8], part: Part) -> Result<Cow<'a, [u8]>, Error<'a>> {
        let (place, len_max) = match part {
            Part::Key => (Place::Key, self.limits.key_len_max),
            Part::Value => (Place::Value, self.limits.value_len_max),
            Part::Path => (Place::Key, PATH_LEN_MAX),
        };
        let bytes = if self.dialect.has_escapes() {
            unescape(text, place, len_max)
        } else {
            self.check_showable(text, part)?;
            if text.len() > len_max {
                Err(Refusal::TooLong(text.len()))
            } else {
                Ok(Cow::Borrowed(text))
            }
        };
        bytes.map_err(|refusal| match refusal {
            Refusal::TooLong(len) => Error::TooLong { verb: self.verb, key, part, len, len_max },
            Refusal::BadEscape(offset) => {
                self.malformed(Fault::BadEscape, text.get(offset..).unwrap_or_default())
            }
        })
    }

    /// Checks that a dialect without escapes can return `text` in a reply.
    fn check_showable(&self, text: &'a [u8], part: Part) -> Result<(), Error<'a>> {
        let at = match part {
            Part::Key | Part::Path => memchr(b'\r', text),
            Part::Value => text.strip_suffix(b"\r").map(<[u8]>::len),
        };
        match at {
            None => Ok(()),
            Some(at) => {
                Err(self.malformed(Fault::CarriageReturn, text.get(at..).unwrap_or_default()))
            }
        }
    }

    /// Returns the error `fault` with the column at which `at`, a part of the line, begins.
    fn malformed(&self, fault: Fault, at: &[u8]) -> Error<'a> {
        Error::Malformed { fault, column: offset_in(self.line, at) + 1 }
    }
}

/// Parses what follows the word `with`.
fn parse_with<'a>(
    parser: &Parser<'a, '_>,
    rest: Option<&'a [u8]>,
) -> Result<Request<'a>, Error<'a>> {
    let mut with = With::default();
    let mut rest = parser.some(rest, Fault::MissingArgument)?;
    let (verb, rest) = loop {
        let (word, behind) = split_token(rest);
        if !take_option(parser, &mut with, word)? {
            break (word, behind);
        }
        rest = parser.some(behind, Fault::MissingArgument)?;
    };
    let inner = match Verb::from_word(verb) {
        Some(Verb::Put) => parser.as_verb(Verb::Put).put(rest)?,
        Some(Verb::Delete) => Request::Delete { key: parser.as_verb(Verb::Delete).only_key(rest)? },
        _ => return Err(parser.malformed(Fault::UnknownVerb, verb)),
    };
    match inner {
        Request::Put { key, value } => {
            (with.key, with.value) = (key, Some(value));
        }
        Request::Delete { key } if with.condition.is_none() && with.ttl_ms.is_none() => {
            with.key = key;
        }
        _ => return Err(parser.malformed(Fault::BadOption, verb)),
    }
    Ok(Request::With(with))
}

/// Parses `word` if it is an option, and returns whether it is one.
fn take_option<'a>(
    parser: &Parser<'a, '_>,
    with: &mut With<'_>,
    word: &'a [u8],
) -> Result<bool, Error<'a>> {
    let Some(equals) = memchr::memchr(b'=', word) else { return Ok(false) };
    let (name, value) = word.split_at(equals);
    let value = value.get(1..).unwrap_or_default();
    let number = |text: &'a [u8]| {
        let number = decimal(text);
        number.ok_or_else(|| parser.malformed(Fault::BadNumber, text))
    };
    match name {
        b"id" if with.id.is_none() => {
            let colon = memchr::memchr(b':', value);
            let Some((client, rest)) = colon.and_then(|at| value.split_at_checked(at)) else {
                return Err(parser.malformed(Fault::BadNumber, value));
            };
            with.id = Some((number(client)?, number(rest.get(1..).unwrap_or_default())?));
        }
        b"if" if with.condition.is_none() => {
            with.condition = Some(match value {
                b"absent" => Condition::Absent,
                version => Condition::Version(number(version)?),
            });
        }
        b"ttl" if with.ttl_ms.is_none() => match number(value)? {
            0 => return Err(parser.malformed(Fault::BadNumber, value)),
            ttl_ms => with.ttl_ms = Some(ttl_ms),
        },
        _ => return Err(parser.malformed(Fault::BadOption, word)),
    }
    Ok(true)
}
