//! Decides which of a migration's writes commit together. A *unit* is a list of commands that must
//! be atomic, and a *batch* is the units of one transaction. This file does no I/O.
//!
//! A batch takes all waiting units, so batches grow with the lag. A refused batch is halved.
//! Repeated halving finds either a size that the servers accept, or the unit that they refuse,
//! after all earlier units have committed.

use std::collections::VecDeque;

use crate::keys::piece::shown_key;

use crate::migrations::checkpoint::Position;

/// The number of words at which a batch is full. A transaction has a cost for each slot, so it
/// needs many keys per slot.
const WORD_COUNT_FULL: usize = 150_000;

/// The size at which a batch is full: about half of what a cluster accepts for one slot.
const LEN_FULL: usize = 8 << 20;

/// A command for a database of the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Command {
    pub(crate) database: u8,
    pub(crate) words: Vec<Vec<u8>>,
}

impl Command {
    pub(crate) fn new(database: u8, words: &[&[u8]]) -> Self {
        Self { database, words: words.iter().map(|word| word.to_vec()).collect() }
    }

    /// Returns whether the command has this `name`, which must be in upper case.
    pub(crate) fn is(&self, name: &str) -> bool {
        self.words.first().is_some_and(|own| own == name.as_bytes())
    }

    /// Formats the command's name and first argument, for messages.
    pub(crate) fn shown(&self) -> String {
        match self.words.as_slice() {
            [_, _, _, key, ..] if self.is("EVAL") => {
                format!("a write to {}", shown_key(self.database, key))
            }
            [name, key, ..] => format!("{} {}", name.escape_ascii(), shown_key(self.database, key)),
            words => words.concat().escape_ascii().to_string(),
        }
    }
}

/// Commands that must commit together.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Unit {
    pub(crate) commands: Vec<Command>,
    /// The position after the unit, if it comes from the replication stream.
    pub(crate) end: Option<Position>,
    /// The database and the key that the unit copies, if the migration can continue without that
    /// key. A refusal of the unit then names the key.
    pub(crate) key: Option<(u8, Vec<u8>)>,
}

impl Unit {
    /// Returns a unit with a single command.
    pub(crate) fn of(database: u8, words: &[&[u8]]) -> Self {
        Self { commands: vec![Command::new(database, words)], ..Self::default() }
    }
}

/// The units that wait for a commit.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    units: VecDeque<Unit>,
    /// The total number of words added. `len` is their total size.
    word_count: usize,
    len: usize,
    /// The maximum number of units in the next batch.
    unit_count: usize,
}

impl Batches {
    pub(crate) fn push(&mut self, unit: Unit) {
        for command in &unit.commands {
            self.word_count += command.words.len();
            self.len += command.words.iter().map(Vec::len).sum::<usize>();
        }
        // Count a unit without commands as one word, because it takes memory too.
        self.word_count += usize::from(unit.commands.is_empty());
        self.units.push_back(unit);
        self.unit_count = self.units.len();
    }

    pub(crate) fn is_full(&self) -> bool {
        self.word_count >= WORD_COUNT_FULL || self.len >= LEN_FULL
    }

    /// Returns the next batch, or `None` if no unit is waiting.
    pub(crate) fn front(&mut self) -> Option<&[Unit]> {
        self.units.make_contiguous().get(..self.unit_count).filter(|units| !units.is_empty())
    }

    /// Removes the next batch, which has committed.
    pub(crate) fn pop(&mut self) {
        self.units.drain(..self.unit_count);
        self.unit_count = self.unit_count.min(self.units.len());
    }

    /// Halves the next batch, which was refused. Returns `false` if it is a single unit.
    pub(crate) fn halve(&mut self) -> bool {
        self.unit_count /= 2;
        self.unit_count > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halving_commits_all_units_before_a_refused_one_in_few_tries() {
        let unit = |number: u16| Unit::of(0, &[&number.to_be_bytes()]);
        for refused in [0, 1, 499, 998, 999] {
            let mut batches = Batches::default();
            (0..1000).for_each(|number| batches.push(unit(number)));
            let has_ended = (0..30).any(|_| {
                if batches.front().unwrap().contains(&unit(refused)) {
                    return !batches.halve();
                }
                batches.pop();
                false
            });
            assert!(has_ended);
            assert_eq!(batches.units.front(), Some(&unit(refused)));
        }
    }

    #[test]
    fn a_batch_is_full_by_its_words_or_its_bytes() {
        for words in [vec![&b""[..]; WORD_COUNT_FULL - 1], vec![&vec![0; LEN_FULL - 1][..]]] {
            let mut batches = Batches::default();
            batches.push(Unit::of(0, &words));
            assert!(!batches.is_full());
            batches.push(Unit::of(0, &[b"x"]));
            assert!(batches.is_full());
        }
    }
}
