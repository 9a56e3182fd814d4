//! The client's side of the dialects without escapes, `toronto` and `tum`.
//!
//! * **Requests** are written without escapes. [`Unsayable`] refuses what the server would misunderstand: a space in
//!   the key of a put, a line end, and in `toronto` the values that delete.
//! * **Replies** repeat the key, including any spaces. Only the request's key shows where the
//!   repeated key ends, so it is needed to parse the reply.
//! * A request that is [the same line](Request::is_same_everywhere) in every dialect can be sent before the server's
//!   dialect is known.

use std::borrow::Cow;
use std::fmt;

use crate::escape::{Place, escape_into};
use crate::reply::NOT_FOUND;
use crate::token::split_token;
use crate::{Dialect, Error, Fault, Reply, Request};

/// The value whose put deletes the key in `toronto`. An empty value does too.
const NULL: &[u8] = b"null";

/// Why a request cannot be written in a dialect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unsayable {
    /// The dialect.
    pub dialect: Dialect,
    /// What the dialect cannot do, worded to follow "has no way to".
    pub what: &'static str,
}

impl fmt::Display for Unsayable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "its dialect {} has no way to {}", self.dialect, self.what)
    }
}

impl std::error::Error for Unsayable {}

impl Request<'_> {
    /// Checks that `dialect` can express this request.
    ///
    /// # Errors
    ///
    /// [`Unsayable`] if the dialect lacks the request, or would read it as another one.
    pub fn check_in(&self, dialect: Dialect) -> Result<(), Unsayable> {
        let fault = match self {
            _ if dialect.has_escapes() => None,
            Self::Put { key, value } => fault_of_put(dialect, key, value),
            Self::Get { key } | Self::Delete { key } | Self::Backup { path: key } => {
                let is_led_by_space = key.starts_with(b" ");
                fault_of_key(key)
                    .or_else(|| is_led_by_space.then_some("ask for a key that begins with a space"))
            }
            Self::Scan { .. } => Some("list records (`scan`)"),
            Self::With(_) => Some("write with a condition, a time to live or an id (`with`)"),
            Self::Read { .. } => Some("tell a value's version (`read`)"),
            Self::Forget { .. } => Some("forget ids (`forget`)"),
            // Allow `ecs`: these dialects lack it, but every server answers it, and the answer
            // shows the dialect.
            Self::Ecs => None,
            Self::Keyrange | Self::KeyrangeRead | Self::Info | Self::Ping | Self::Quit => None,
        };
        fault.map_or(Ok(()), |what| Err(Unsayable { dialect, what }))
    }

    /// Appends this request as a line of `dialect`, with its end. The request must pass
    /// [`check_in`](Self::check_in).
    pub fn encode_in(&self, dialect: Dialect, out: &mut Vec<u8>) {
        if dialect.has_escapes() {
            return self.encode_into(out);
        }
        out.extend_from_slice(self.verb().name().as_bytes());
        let (key, value) = match self {
            Self::Put { key, value } => (Some(key), Some(value)),
            Self::Get { key } | Self::Delete { key } | Self::Backup { path: key } => {
                (Some(key), None)
            }
            _ => (None, None),
        };
        for part in [key, value].into_iter().flatten() {
            out.push(b' ');
            out.extend_from_slice(part);
        }
        out.push(b'\n');
    }

    /// Returns whether servers of every dialect read this request in the same way, or refuse it.
    #[must_use]
    pub fn is_same_everywhere(&self) -> bool {
        match self {
            Self::Put { key, value } => {
                is_plain(key, Place::Key)
                    && is_plain(value, Place::Value)
                    && !is_deletion(Dialect::Toronto, value)
            }
            Self::Get { key } | Self::Delete { key } | Self::Backup { path: key } => {
                is_plain(key, Place::Key)
            }
            _ => true,
        }
    }
}

impl<'a> Reply<'a> {
    /// Parses `line`, a line of `dialect` without its end, as the reply to a request for `key`. For
    /// `backup`, pass the path as `key`; for a request without a key, pass an empty one.
    ///
    /// Fields that only `toronto` sends are left empty, as in [`parse`](Self::parse).
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if it is not a reply, or is for another key.
    pub fn parse_in(dialect: Dialect, line: &'a [u8], key: &[u8]) -> Result<Self, Error<'a>> {
        if dialect.has_escapes() {
            return Self::parse(line);
        }
        let (word, rest) = split_token(line);
        let word = word.to_ascii_lowercase();
        if let b"server_not_responsible" = &*word {
            return Ok(Self::NotResponsible { ranges: Cow::Borrowed("") });
        }
        let is_about_key = [&b"put_"[..], b"get_", b"delete_", b"backup_"];
        if !is_about_key.iter().any(|verb| word.starts_with(verb)) {
            let word = if word == b"failed" { b"error" } else { &*word };
            return Self::parse_as(word, line);
        }
        let other_key = || Error::Malformed { fault: Fault::MissingKey, column: word.len() + 2 };
        let rest = rest.unwrap_or_default();
        let (key, tail) = rest
            .split_at_checked(key.len())
            .filter(|(found, _)| *found == key)
            .ok_or_else(other_key)?;
        let text = match tail {
            [] => None,
            [b' ', text @ ..] => Some(text),
            _ => return Err(other_key()),
        };
        about_key(&word, key, text).ok_or(Error::Malformed { fault: Fault::UnknownVerb, column: 1 })
    }
}

/// Builds the reply that begins with `word` and is about `key`. `text` is what follows the key, or
/// `None` if the line ends with the key.
fn about_key<'a>(word: &[u8], key: &'a [u8], text: Option<&'a [u8]>) -> Option<Reply<'a>> {
    let key = Cow::Borrowed(key);
    let value = Cow::Borrowed(&[][..]);
    let reason = String::from_utf8_lossy(text.unwrap_or_default());
    let is_missing = text.is_none() || reason == NOT_FOUND;
    Some(match word {
        b"put_success" => Reply::PutSuccess { key, value },
        b"put_update" => Reply::PutUpdate { key, value },
        b"put_error" => Reply::PutError { key, reason },
        b"put_unknown" => Reply::PutUnknown { key, reason },
        b"get_success" => Reply::GetSuccess { key, value: Cow::Borrowed(text?) },
        b"get_error" if is_missing => Reply::GetNotFound { key },
        b"get_error" => Reply::GetError { key, reason },
        b"delete_success" => Reply::DeleteSuccess { key, value },
        b"delete_error" if is_missing => Reply::DeleteNotFound { key },
        b"delete_error" => Reply::DeleteError { key, reason },
        b"delete_unknown" => Reply::DeleteUnknown { key, reason },
        b"backup_error" => Reply::BackupError { path: key, reason },
        b"backup_success" => {
            let (file_count, len) = reason.split_once(' ')?;
            let (file_count, len) = (file_count.parse().ok()?, len.parse().ok()?);
            Reply::BackupSuccess { path: key, file_count, len }
        }
        _ => return None,
    })
}

/// Returns whether `bytes` needs no escapes.
fn is_plain(bytes: &[u8], place: Place) -> bool {
    let mut text = Vec::with_capacity(bytes.len());
    escape_into(bytes, place, &mut text);
    text == bytes
}

/// Returns whether a put of `value` deletes the key.
fn is_deletion(dialect: Dialect, value: &[u8]) -> bool {
    dialect == Dialect::Toronto && (value.is_empty() || value == NULL)
}

fn fault_of_put(dialect: Dialect, key: &[u8], value: &[u8]) -> Option<&'static str> {
    let fault = fault_of_key(key);
    if fault.is_some() {
        fault
    } else if key.contains(&b' ') {
        Some("put a key with a space in it")
    } else if value.contains(&b'\n') || value.ends_with(b"\r") {
        Some("put a value with a line end in it")
    } else if is_deletion(dialect, value) {
        Some("put `null` or an empty value: that deletes the key")
    } else {
        None
    }
}

fn fault_of_key(key: &[u8]) -> Option<&'static str> {
    let has_line_end = key.contains(&b'\n') || key.contains(&b'\r');
    has_line_end.then_some("name a key with a line end in it")
}
