//! Finds commands by name, and numbers them. `entry/families.rs` fills the table.
//!
//! Arity, flags and positions of keys are those of Redis. A subcommand has a row of its own:
//! `object|encoding`.

use std::{fmt, ptr};

use foldhash::HashMap;

use crate::command::Command;

/// Most rows of a table. A server has counters for so many.
pub(crate) const ROW_COUNT_MAX: usize = 512;

/// No command has a longer name, with that of its subcommand.
const NAME_LEN_MAX: usize = 32;

/// The commands that clients can give.
pub(crate) struct Table {
    rows: Vec<&'static Command>,
    positions: HashMap<&'static [u8], usize>,
    /// The positions by the addresses of the rows, which are quicker to find than names.
    row_positions: HashMap<usize, usize>,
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
        Self { rows, positions, row_positions }
    }

    /// Returns all commands, ordered by name.
    pub(crate) fn all(&self) -> &[&'static Command] {
        &self.rows
    }

    /// Returns the position of the command with this name, in letters of any case.
    fn position(&self, name: &[u8]) -> Option<usize> {
        let mut lowercase = [0; NAME_LEN_MAX];
        let lowercase = lowercase.get_mut(..name.len())?;
        for (lower, letter) in lowercase.iter_mut().zip(name) {
            *lower = letter.to_ascii_lowercase();
        }
        self.positions.get(&*lowercase).copied()
    }

    /// Returns the position in [`all`](Self::all) of a row, or of the command whose form for one key
    /// it is.
    pub(crate) fn position_of(&self, row: &Command) -> Option<usize> {
        let known = self.row_positions.get(&ptr::from_ref(row).addr()).copied();
        known.or_else(|| self.position(row.name.as_bytes()))
    }

    /// Returns the command of this name, in letters of any case. A subcommand stands behind a bar.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&'static Command> {
        self.rows.get(self.position(name)?).copied()
    }

    /// Returns the subcommands of the command whose name in small letters is `name`.
    pub(crate) fn subcommands(&self, name: &[u8]) -> &[&'static Command] {
        // The rows are ordered by name, and `}` follows `|`.
        let position_before = |last: &u8| {
            self.rows
                .partition_point(|row| row.name.as_bytes().iter().lt(name.iter().chain([last])))
        };
        self.rows.get(position_before(&b'|')..position_before(&b'}')).unwrap_or_default()
    }

    /// Returns whether commands of this name, in letters of any case, have subcommands.
    pub(crate) fn has_subcommands(&self, name: &[u8]) -> bool {
        name.len() <= NAME_LEN_MAX && !self.subcommands(&name.to_ascii_lowercase()).is_empty()
    }
}
