//! Writes with options: a request id, a condition, a time to live.
//!
//! ```text
//!   with [id=<client>:<number>] [if=absent | if=<version>] [ttl=<ms>] put <key> <value>
//!   with [id=<client>:<number>] delete <key>
//! ```
//!
//! Options may come in any order, each at most once. They are encoded in the order above. Numbers
//! are decimal, have 64 bits, and consist of digits only. An ordinary `put` or `delete` follows the
//! options. `put <key>` without a value deletes, and a delete takes neither a condition nor a time
//! to live.

use std::borrow::Cow;

use crate::Verb;
use crate::escape::{Place, escape_into};
use crate::token::push_token;

/// A put or delete with options. Without any options, it equals the plain request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct With<'a> {
    /// The client's id and the number of its request. For each slot and client, servers remember
    /// the result of the last request, so that it is not executed twice.
    pub id: Option<(u64, u64)>,
    /// Store the value only if this condition holds.
    pub condition: Option<Condition>,
    /// Delete the value after this many milliseconds, at least 1. `None` keeps it.
    pub ttl_ms: Option<u64>,
    /// The key.
    pub key: Cow<'a, [u8]>,
    /// The value to put. `None` deletes the key, and allows neither a condition nor a time to live.
    pub value: Option<Cow<'a, [u8]>>,
}

/// A condition on the state of a key, for a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The key has no value.
    Absent,
    /// The key has the value of this version, as `read` returns it.
    Version(u64),
}

impl With<'_> {
    /// Appends what follows the word `with`.
    pub(crate) fn encode_into(&self, out: &mut Vec<u8>) {
        let mut option = |text: String| out.extend_from_slice(text.as_bytes());
        if let Some((client, number)) = self.id {
            option(format!(" id={client}:{number}"));
        }
        if self.value.is_some() {
            match self.condition {
                Some(Condition::Absent) => option(" if=absent".to_owned()),
                Some(Condition::Version(version)) => option(format!(" if={version}")),
                None => {}
            }
            if let Some(ttl_ms) = self.ttl_ms {
                option(format!(" ttl={ttl_ms}"));
            }
        }
        let verb = if self.value.is_some() { Verb::Put } else { Verb::Delete };
        out.push(b' ');
        out.extend_from_slice(verb.name().as_bytes());
        push_token(&self.key, out);
        if let Some(value) = &self.value {
            out.push(b' ');
            escape_into(value, Place::Value, out);
        }
    }
}
