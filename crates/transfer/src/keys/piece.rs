//! A *piece* is the unit in which a key is imported or exported: some elements of a collection, or
//! a string in a database other than 0. Strings in database 0 are
//! [entries](crate::keys::entry::Entry).
//!
//! The pieces of one key are consecutive. Storing the first piece replaces the old key, and storing
//! the last sets the key's expiry.

use std::collections::BTreeMap;

use protocol::Limits;
use redis::pieces::write_commands;
pub use redis::pieces::{Column, Part, Row};

use terminal::show;

use super::command_len::{command_len_goal, split};
use super::entry::{End, Entry};

/// The maximum number of rows in a piece. Together with [`LEN_GOAL`], it keeps a request far below
/// a cluster's limits.
pub(crate) const ROW_COUNT_MAX: usize = 1000;

/// The maximum size of a piece that has more than one row.
pub(crate) const LEN_GOAL: usize = 1024 * 1024;

/// Some or all of one key's contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The number of the key's database.
    pub database: u8,
    /// The key.
    pub key: Vec<u8>,
    /// When the key expires, if it does.
    pub end: Option<End>,
    /// The piece's position among the pieces of its key, counted from 1.
    pub number: u64,
    /// Whether this is the key's last piece.
    pub is_last: bool,
    /// What the rows are, such as the elements of a list or the groups of a stream.
    pub part: Part,
    /// The elements, each as a row of words.
    pub rows: Vec<Row>,
}

impl Piece {
    /// Returns a piece without rows that is both the first and the last of its key.
    pub fn new(database: u8, key: Vec<u8>, end: Option<End>, part: Part) -> Self {
        Self { database, key, end, number: 1, is_last: true, part, rows: Vec::new() }
    }

    /// Splits this piece into one or more pieces within [`ROW_COUNT_MAX`] and [`LEN_GOAL`]. Their
    /// numbers start at this piece's number.
    pub fn split(mut self) -> Vec<Self> {
        let len: usize = self.rows.iter().map(len_of).sum();
        if self.rows.len() <= ROW_COUNT_MAX && len <= LEN_GOAL {
            return vec![self];
        }
        let (mut pieces, mut len) = (Vec::new(), 0);
        for row in std::mem::take(&mut self.rows) {
            let row_len = len_of(&row);
            if self.rows.len() == ROW_COUNT_MAX || !self.rows.is_empty() && len + row_len > LEN_GOAL
            {
                let rows = std::mem::take(&mut self.rows);
                pieces.push(Self { rows, is_last: false, ..self.clone() });
                (self.number, len) = (self.number.saturating_add(1), 0);
            }
            len += row_len;
            self.rows.push(row);
        }
        pieces.push(self);
        pieces
    }

    /// Calls `add` with each command needed to store the piece's rows under `key`. The caller wraps
    /// the commands in a transaction, and sets the key's expiry.
    pub fn commands(&self, key: &[u8], limits: Limits, add: &mut dyn FnMut(&[&[u8]])) {
        for (index, rows) in split(&self.rows, command_len_goal(limits)).into_iter().enumerate() {
            let is_first = self.number == 1 && index == 0;
            write_commands((key, self.part, rows), (is_first, None), &mut |words| {
                if !matches!(words, [b"MULTI" | b"EXEC"]) {
                    add(words);
                }
            });
        }
    }

    /// Checks that a server with these limits would accept the piece.
    pub fn check(&self, limits: Limits) -> Result<(), String> {
        let longest = self.rows.iter().flatten().map(Vec::len).max().unwrap_or(0);
        check_lengths(&self.key, longest, limits)
    }
}

impl From<Entry> for Piece {
    fn from(Entry { key, value, end, .. }: Entry) -> Self {
        Self { rows: vec![vec![value]], ..Self::new(0, key, end, Part::String) }
    }
}

/// Checks that a server with these limits would accept `key` with a value of `value_len` bytes.
pub fn check_lengths(key: &[u8], value_len: usize, limits: Limits) -> Result<(), String> {
    let is_over = |part: &str, len: usize, len_max: usize| {
        (len > len_max).then(|| format!("the {part} has {len} bytes; {len_max} are allowed"))
    };
    let why = is_over("key", key.len(), limits.key_len_max)
        .or_else(|| is_over("value", value_len, limits.value_len_max));
    why.map_or(Ok(()), Err)
}

/// Returns the total length of a row's words.
pub(crate) fn len_of(row: &Row) -> usize {
    row.iter().map(Vec::len).sum()
}

/// Parses the id of a stream's entry: `1700000000000-0`.
pub(crate) fn parse_id(word: &[u8]) -> Option<(u64, u64)> {
    let (ms, sequence) = str::from_utf8(word).ok()?.split_once('-')?;
    ms.parse().ok().zip(sequence.parse().ok())
}

/// Formats a key for a message, with its database unless that is 0.
pub fn shown_key(database: u8, key: &[u8]) -> String {
    match database {
        0 => show::key(key),
        _ => format!("{} in database {database}", show::key(key)),
    }
}

/// Counts keys by type, and remembers the first key of each type.
#[derive(Debug, Default)]
pub struct Tally(BTreeMap<String, (u64, String)>);

impl Tally {
    /// Counts a key.
    pub fn add(&mut self, type_name: &str, database: u8, key: &[u8]) {
        let first = || (0, shown_key(database, key));
        self.0.entry(type_name.to_owned()).or_insert_with(first).0 += 1;
    }

    /// Returns one line for each type. Each line ends with `why`.
    pub fn lines(&self, why: &str) -> Vec<String> {
        let line = |(name, (count, first)): (&String, &(u64, String))| {
            format!("{} of type {name} (the first is {first}); {why}", show::count(*count, "key"))
        };
        self.0.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_is_split_at_its_limits_and_only_the_last_ends_the_key() {
        let half = LEN_GOAL / 2;
        for (lens, counts) in [
            (vec![], vec![0]),
            (vec![1; ROW_COUNT_MAX], vec![ROW_COUNT_MAX]),
            (vec![1; ROW_COUNT_MAX + 1], vec![ROW_COUNT_MAX, 1]),
            (vec![half, half, 1], vec![2, 1]),
            (vec![3 * half, 0, 3 * half], vec![1, 1, 1]),
        ] {
            let rows = lens.iter().map(|len| vec![vec![0; *len]]).collect();
            let pieces = Piece { rows, ..Piece::new(0, b"k".into(), None, Part::List) }.split();
            let found = pieces.iter().map(|it| (it.rows.len(), it.number, it.is_last));
            let expected =
                counts.iter().zip(1..).map(|(it, at)| (*it, at, at == counts.len() as u64));
            assert!(found.eq(expected), "{counts:?}");
        }
    }
}
