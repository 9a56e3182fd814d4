//! The replies to `txn` and `snapshot`. These requests can also get the general replies that any
//! request can get.

use std::borrow::Cow;

use super::{ABSENT, CONDITION_FAILED};
use crate::escape::{Place, escape_into, unescape};
use crate::token::{decimal, push_token, split_token};

/// A line of the answer to a [`Transaction`](crate::Transaction) or [`Snapshot`](crate::Snapshot).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MultiKeyReply<'a> {
    /// `txn_success`: all changes are made.
    TxnSuccess,
    /// `txn_error condition failed <key> <version|absent>`: nothing was done.
    ConditionFailed {
        /// The key of the first condition that does not hold.
        key: Cow<'a, [u8]>,
        /// The key's version, or `None` if it has no value.
        found: Option<u64>,
    },
    /// `txn_error <reason>`: nothing was done.
    TxnError(Cow<'a, str>),
    /// `txn_unknown <reason>`: all changes take effect, or none.
    TxnUnknown(Cow<'a, str>),
    /// `snapshot_item <key> <version> <value>` or `snapshot_item <key> absent`. More lines follow.
    SnapshotItem {
        /// The key.
        key: Cow<'a, [u8]>,
        /// The key's version and value, if it has a value.
        found: Option<(u64, Cow<'a, [u8]>)>,
    },
    /// `snapshot_success <count>`: ends the answer, after this many items.
    SnapshotSuccess(u64),
    /// `snapshot_error <reason>`: the whole answer, without items.
    SnapshotError(Cow<'a, str>),
}

impl<'a> MultiKeyReply<'a> {
    /// Parses `line`, which has no line end. Returns `None` if it is none of these replies.
    #[must_use]
    pub fn parse(line: &'a [u8]) -> Option<Self> {
        let key = |word| unescape(word, Place::Key, usize::MAX).ok();
        Some(match split_token(line) {
            (b"txn_success", None) => Self::TxnSuccess,
            (b"txn_error", Some(reason)) => {
                match reason.strip_prefix(CONDITION_FAILED.as_bytes()).map(split_token) {
                    Some((word, found)) => {
                        Self::ConditionFailed { key: key(word)?, found: version(found?)? }
                    }
                    None => Self::TxnError(String::from_utf8_lossy(reason)),
                }
            }
            (b"txn_unknown", Some(reason)) => Self::TxnUnknown(String::from_utf8_lossy(reason)),
            (b"snapshot_item", Some(rest)) => {
                let (word, rest) = split_token(rest);
                let (number, value) = split_token(rest?);
                let found = match (version(number)?, value) {
                    (Some(version), Some(value)) => {
                        Some((version, unescape(value, Place::Value, usize::MAX).ok()?))
                    }
                    (None, None) => None,
                    _ => return None,
                };
                Self::SnapshotItem { key: key(word)?, found }
            }
            (b"snapshot_success", Some(count)) => Self::SnapshotSuccess(decimal(count)?),
            (b"snapshot_error", Some(why)) => Self::SnapshotError(String::from_utf8_lossy(why)),
            _ => return None,
        })
    }

    /// Appends the reply as a line, with its end.
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        let mut text = |word: &str, text: &str| {
            out.extend(word.bytes().chain(text.replace(['\r', '\n'], " ").bytes()));
        };
        match self {
            Self::TxnSuccess => text("txn_success", ""),
            Self::ConditionFailed { key, found } => {
                text("txn_error ", CONDITION_FAILED.trim_end());
                push_state(key, *found, out);
            }
            Self::TxnError(reason) => text("txn_error ", reason),
            Self::TxnUnknown(reason) => text("txn_unknown ", reason),
            Self::SnapshotItem { key, found } => {
                out.extend_from_slice(b"snapshot_item");
                push_state(key, found.as_ref().map(|(version, _)| *version), out);
                if let Some((_, value)) = found {
                    out.push(b' ');
                    escape_into(value, Place::Value, out);
                }
            }
            Self::SnapshotSuccess(count) => text("snapshot_success ", &count.to_string()),
            Self::SnapshotError(reason) => text("snapshot_error ", reason),
        }
        out.extend_from_slice(b"\r\n");
    }
}

/// Parses a version or `absent`.
fn version(word: &[u8]) -> Option<Option<u64>> {
    if word == ABSENT.as_bytes() { Some(None) } else { decimal(word).map(Some) }
}

/// Appends a key, and its version or `absent`.
fn push_state(key: &[u8], version: Option<u64>, out: &mut Vec<u8>) {
    push_token(key, out);
    push_token(version.map_or_else(|| ABSENT.to_owned(), |it| it.to_string()).as_bytes(), out);
}
