//! All commands of all families, by name.
//!
//! Arity, flags and positions of keys are those of Redis. A subcommand has a row of its own:
//! `object|encoding`.

use std::ptr;
use std::sync::LazyLock;

use foldhash::HashMap;

use crate::command::Command;
use crate::commands::FAMILIES;

static ALL: LazyLock<Vec<&'static Command>> = LazyLock::new(|| {
    let mut all: Vec<_> = FAMILIES.iter().copied().flatten().collect();
    all.sort_by_key(|command| command.name);
    all
});

static POSITIONS: LazyLock<HashMap<&'static [u8], usize>> =
    LazyLock::new(|| all().iter().map(|command| command.name.as_bytes()).zip(0..).collect());

/// The positions by the addresses of the rows, which are quicker to find than names.
static ROW_POSITIONS: LazyLock<HashMap<usize, usize>> =
    LazyLock::new(|| all().iter().map(|row| ptr::from_ref(*row).addr()).zip(0..).collect());

/// No command has a longer name, with that of its subcommand.
const NAME_LEN_MAX: usize = 32;

/// Returns all commands, ordered by name.
pub(crate) fn all() -> &'static [&'static Command] {
    &ALL
}

/// Returns the position in [`all`] of the command with this name, in letters of any case.
pub(crate) fn position(name: &[u8]) -> Option<usize> {
    let mut lowercase = [0; NAME_LEN_MAX];
    let lowercase = lowercase.get_mut(..name.len())?;
    for (lower, letter) in lowercase.iter_mut().zip(name) {
        *lower = letter.to_ascii_lowercase();
    }
    POSITIONS.get(&*lowercase).copied()
}

/// Returns the position in [`all`] of a row, or of the command whose form for one key it is.
pub(crate) fn position_of(row: &Command) -> Option<usize> {
    let known = ROW_POSITIONS.get(&ptr::from_ref(row).addr()).copied();
    known.or_else(|| position(row.name.as_bytes()))
}

/// Returns the command of this name, in letters of any case. A subcommand stands behind a bar.
pub(crate) fn find(name: &[u8]) -> Option<&'static Command> {
    all().get(position(name)?).copied()
}

/// Returns whether commands of this name have subcommands. This looks at all commands.
pub(crate) fn has_subcommands(name: &[u8]) -> bool {
    let begins = |command: &&Command| {
        let parts = command.name.split_once('|');
        parts.is_some_and(|(first, _)| first.as_bytes().eq_ignore_ascii_case(name))
    };
    all().iter().any(begins)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_one_row_and_is_found_in_any_case() {
        assert!(all().is_sorted_by(|a, b| a.name < b.name));
        for command in all() {
            let found = find(command.name.to_uppercase().as_bytes());
            assert_eq!(found.map(|found| found.name), Some(command.name));
        }
        assert!(
            find(b"swapdb").is_none() && has_subcommands(b"Client") && !has_subcommands(b"get")
        );
    }

    #[test]
    fn a_file_of_users_can_deny_every_command_that_needs_a_login() {
        let rows = all().iter().filter(|row| !row.is(crate::flag::Flag::NoAuth));
        let names: Vec<_> = rows.map(|row| row.name).collect();
        let listed: Vec<_> = access::DENIABLE_COMMANDS.split_whitespace().collect();
        assert_eq!(names, listed, "update access/src/commands.txt");
    }

    #[test]
    fn keys_are_found_among_arguments() {
        let keys = |name: &str, count| {
            find(name.as_bytes()).unwrap().key_indexes(count).collect::<Vec<_>>()
        };
        assert_eq!(keys("get", 2), [1]);
        assert_eq!(keys("mset", 5), [1, 3]);
        assert_eq!(keys("del", 4), [1, 2, 3]);
        assert_eq!(keys("rename", 3), [1, 2]);
        assert!(keys("ping", 2).is_empty());
    }
}
