//! Puts the commands of all families into one table.
//!
//! The code below this folder reaches the table only through a [`CallContext`], and so imports no
//! command.

use std::sync::LazyLock;

use crate::call::CallContext;
use crate::table::Table;
use crate::{commands, server_commands};

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let families = commands::FAMILIES.iter().chain(server_commands::FAMILIES);
    Table::new(families.copied().flatten().collect())
});

impl CallContext {
    /// Returns the context of a connection that has just been opened.
    #[must_use]
    pub fn new(limits: protocol::Limits) -> Self {
        Self::with_table(limits, &TABLE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_has_one_row_and_its_lookup_ignores_case() {
        assert!(TABLE.all().is_sorted_by(|a, b| a.name < b.name));
        for command in TABLE.all() {
            let found = TABLE.find(command.name.to_uppercase().as_bytes());
            assert_eq!(found.map(|found| found.name), Some(command.name));
        }
        assert!(
            TABLE.find(b"swapdb").is_none()
                && TABLE.has_subcommands(b"Client")
                && !TABLE.has_subcommands(b"get")
        );
    }

    #[test]
    fn a_file_of_users_can_deny_every_command_that_needs_a_login() {
        let rows = TABLE.all().iter().filter(|row| !row.is(crate::base::flag::Flag::NoAuth));
        let names: Vec<_> = rows.map(|row| row.name).collect();
        let listed: Vec<_> = access::DENIABLE_COMMANDS.split_whitespace().collect();
        assert_eq!(names, listed, "run scripts/generate-docs.sh");
    }

    #[test]
    fn keys_are_found_among_arguments() {
        let keys = |name: &str, count| {
            TABLE.find(name.as_bytes()).unwrap().key_indexes(count).collect::<Vec<_>>()
        };
        assert_eq!(keys("get", 2), [1]);
        assert_eq!(keys("mset", 5), [1, 3]);
        assert_eq!(keys("del", 4), [1, 2, 3]);
        assert_eq!(keys("rename", 3), [1, 2]);
        assert!(keys("ping", 2).is_empty());
    }
}
