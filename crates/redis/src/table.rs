//! The command table, which finds commands by name and numbers them. `entry/families.rs` fills it.
//!
//! Arity, flags and key positions match Redis. A subcommand has a row of its own, such as
//! `object|encoding`.

use std::sync::OnceLock;
use std::{fmt, ptr};

use foldhash::HashMap;
use resp::{Protocol, Writer};

use crate::command::Command;

/// Maximum number of rows in a table. A server allocates counters for this many.
pub(crate) const ROW_COUNT_MAX: usize = 512;

/// Maximum length of a command's name, including its subcommand.
const NAME_LEN_MAX: usize = 32;

/// The commands that clients can send.
pub(crate) struct Table {
    rows: Vec<&'static Command>,
    positions: HashMap<&'static [u8], usize>,
    /// Maps the address of a row to its position. Addresses are faster to look up than names.
    row_positions: HashMap<usize, usize>,
    /// The reply to `COMMAND`. Some libraries ask for it with each new connection.
    pub(crate) info_reply: CachedReply,
    /// The reply to `COMMAND DOCS`, which `redis-cli` asks for.
    pub(crate) docs_reply: CachedReply,
}

/// A long reply that never changes, and so is built only once for each protocol.
#[derive(Default)]
pub(crate) struct CachedReply {
    resp2: OnceLock<Vec<u8>>,
    resp3: OnceLock<Vec<u8>>,
}

impl CachedReply {
    /// Writes the reply. The first call builds it with `make`.
    pub(crate) fn write(&self, out: &mut Writer<'_>, make: impl FnOnce(&mut Writer<'_>)) {
        let protocol = out.protocol();
        let kept = if protocol == Protocol::Resp2 { &self.resp2 } else { &self.resp3 };
        out.raw(kept.get_or_init(|| {
            let mut reply = Vec::new();
            make(&mut Writer::new(&mut reply, protocol));
            reply
        }));
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Table")
    }
}

impl Table {
    pub(crate) fn new(mut rows: Vec<&'static Command>) -> Self {
        assert!(rows.len() <= ROW_COUNT_MAX, "{} commands need more counters", rows.len());
        rows.sort_by_key(|command| command.name);
        let positions = rows.iter().map(|command| command.name.as_bytes()).zip(0..).collect();
        let row_positions = rows.iter().map(|row| ptr::from_ref(*row).addr()).zip(0..).collect();
        let info_reply = CachedReply::default();
        let docs_reply = CachedReply::default();
        Self { rows, positions, row_positions, info_reply, docs_reply }
    }

    /// Returns all commands, ordered by name.
    pub(crate) fn all(&self) -> &[&'static Command] {
        &self.rows
    }

    /// Returns the position of the command with this name, ignoring case.
    fn position(&self, name: &[u8]) -> Option<usize> {
        let mut lowercase = [0; NAME_LEN_MAX];
        let lowercase = lowercase.get_mut(..name.len())?;
        for (lower, letter) in lowercase.iter_mut().zip(name) {
            *lower = letter.to_ascii_lowercase();
        }
        self.positions.get(&*lowercase).copied()
    }

    /// Returns the position of a row in [`all`](Self::all). The single-key variant of a command
    /// gets that command's position.
    pub(crate) fn position_of(&self, row: &Command) -> Option<usize> {
        let known = self.row_positions.get(&ptr::from_ref(row).addr()).copied();
        known.or_else(|| self.position(row.name.as_bytes()))
    }

    /// Returns the command with this name, ignoring case. A subcommand follows after `|`.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&'static Command> {
        self.rows.get(self.position(name)?).copied()
    }

    /// Returns the subcommands of the command with the lowercase `name`.
    pub(crate) fn subcommands(&self, name: &[u8]) -> &[&'static Command] {
        // The rows are ordered by name, and `}` follows `|` in ASCII. So the subcommands lie
        // between `name|` and `name}`.
        let position_before = |last: &u8| {
            self.rows
                .partition_point(|row| row.name.as_bytes().iter().lt(name.iter().chain([last])))
        };
        self.rows.get(position_before(&b'|')..position_before(&b'}')).unwrap_or_default()
    }

    /// Returns whether the command with this name has subcommands, ignoring case.
    pub(crate) fn has_subcommands(&self, name: &[u8]) -> bool {
        name.len() <= NAME_LEN_MAX && !self.subcommands(&name.to_ascii_lowercase()).is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_reply_is_built_once_for_each_protocol() {
        let kept = CachedReply::default();
        let mut made_count = 0;
        let mut replies = Vec::new();
        for protocol in [Protocol::Resp2, Protocol::Resp3, Protocol::Resp2, Protocol::Resp3] {
            kept.write(&mut Writer::new(&mut replies, protocol), |out| {
                made_count += 1;
                out.set(0);
            });
        }
        assert_eq!((made_count, &replies[..]), (2, &b"*0\r\n~0\r\n*0\r\n~0\r\n"[..]));
    }
}
