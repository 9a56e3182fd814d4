//! Requests, and how they are written as lines. `parser.rs` parses them.
//!
//! | line | request |
//! |---|---|
//! | `put <key> <value>` | [`Request::Put`]; the value is the rest of the line and may be empty |
//! | `put <key>`, `delete <key>` | [`Request::Delete`] |
//! | `get <key>` | [`Request::Get`] |
//! | `keyrange`, `keyrange_read`, `info`, `ping`, `quit` | the request of that name |
//! | `scan <cursor> <count>` | [`Request::Scan`]; the cursor `-` is the beginning |
//! | `backup <path>` | [`Request::Backup`] |
//! | `with <options> put …`, `with <options> delete …` | [`Request::With`] |
//! | `read <key>`, `forget <client>`, `ecs` | the request of that name |
//!
//! Exactly one space separates tokens. The dialects without escapes have only the commands up to
//! `backup` in this table, and no `scan`. In those dialects, the argument of `get`, `delete` and
//! `backup` is the rest of the line. They also refuse bytes that a reply could not carry: a CR in a
//! key or at a value's end.

use std::borrow::Cow;

use crate::escape::{Place, escape_into};
use crate::token::push_token;
use crate::{Verb, With};

/// The cursor from which a scan begins.
pub(crate) const CURSOR_START: &[u8] = b"-";

/// A request of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request<'a> {
    /// Store `value` under `key`.
    Put {
        /// The key, 1 to `key_len_max` bytes.
        key: Cow<'a, [u8]>,
        /// The value, 0 to `value_len_max` bytes.
        value: Cow<'a, [u8]>,
    },
    /// Read the value of `key`.
    Get {
        /// The key, 1 to `key_len_max` bytes.
        key: Cow<'a, [u8]>,
    },
    /// Remove `key`.
    Delete {
        /// The key, 1 to `key_len_max` bytes.
        key: Cow<'a, [u8]>,
    },
    /// Return the arcs of the ring and the primary of each.
    Keyrange,
    /// Return the arcs of the ring and the servers that answer reads for each.
    KeyrangeRead,
    /// Return statistics of the server.
    Info,
    /// Return some of the entries.
    Scan {
        /// Where to continue, as the server returned it, without spaces. `None` is the beginning.
        cursor: Option<&'a [u8]>,
        /// The most entries to return, 1 to [`SCAN_COUNT_MAX`](crate::SCAN_COUNT_MAX).
        count: u32,
    },
    /// Copy the data into a folder on the server's machine.
    Backup {
        /// The folder, 1 to [`PATH_LEN_MAX`](crate::PATH_LEN_MAX) bytes.
        path: Cow<'a, [u8]>,
    },
    /// A put or delete with options.
    With(With<'a>),
    /// Read the value of `key` and its version.
    Read {
        /// The key, 1 to `key_len_max` bytes.
        key: Cow<'a, [u8]>,
    },
    /// Forget the request ids of a client.
    Forget {
        /// The client's id, which is the first part of its request ids.
        client: u64,
    },
    /// Return the address of the cluster's coordinator, the ECS.
    Ecs,
    /// Check that the server answers.
    Ping,
    /// Close the connection.
    Quit,
}

impl Request<'_> {
    /// Appends this request as a line of the native dialect, with its end (LF).
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.verb().name().as_bytes());
        match self {
            Self::Put { key, value } => {
                push_token(key, out);
                out.push(b' ');
                escape_into(value, Place::Value, out);
            }
            Self::Get { key }
            | Self::Delete { key }
            | Self::Read { key }
            | Self::Backup { path: key } => push_token(key, out),
            Self::With(with) => with.encode_into(out),
            Self::Forget { client } => {
                out.push(b' ');
                out.extend_from_slice(client.to_string().as_bytes());
            }
            Self::Scan { cursor, count } => {
                out.push(b' ');
                out.extend_from_slice(cursor.unwrap_or(CURSOR_START));
                out.push(b' ');
                out.extend_from_slice(count.to_string().as_bytes());
            }
            Self::Keyrange
            | Self::KeyrangeRead
            | Self::Info
            | Self::Ecs
            | Self::Ping
            | Self::Quit => {}
        }
        out.push(b'\n');
    }

    /// Returns the command of this request.
    #[must_use]
    pub const fn verb(&self) -> Verb {
        match self {
            Self::Put { .. } => Verb::Put,
            Self::Get { .. } => Verb::Get,
            Self::Delete { .. } => Verb::Delete,
            Self::Keyrange => Verb::Keyrange,
            Self::KeyrangeRead => Verb::KeyrangeRead,
            Self::Info => Verb::Info,
            Self::Scan { .. } => Verb::Scan,
            Self::Backup { .. } => Verb::Backup,
            Self::With(_) => Verb::With,
            Self::Read { .. } => Verb::Read,
            Self::Forget { .. } => Verb::Forget,
            Self::Ecs => Verb::Ecs,
            Self::Ping => Verb::Ping,
            Self::Quit => Verb::Quit,
        }
    }
}
