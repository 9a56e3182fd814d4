//! Restrictions that narrow a user's permissions: `deny=COMMAND,…` and `db=NUMBER,…`.
//!
//! Commands are named as in Redis. An unknown name is an error, because a typo would leave the
//! command allowed.

/// The Redis commands that can be denied. They are listed here so that the ECS, which implements
/// none of them, accepts the same files as a server. `scripts/generate-docs.sh` writes the list
/// from the table in `redis`.
pub const DENIABLE_COMMANDS: &str = include_str!("commands.txt");

/// Requests of the line protocol, each with the Redis command that it counts as.
const LINE_REQUESTS: [(&str, &str); 6] = [
    ("backup", "backup"),
    ("delete", "del"),
    ("put", "set"),
    ("read", "get"),
    ("snapshot", "mget"),
    ("txn", "exec"),
];

/// The restrictions of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Restrictions {
    /// The denied commands, sorted, with a separate entry for each subcommand.
    pub(crate) denied: Vec<&'static str>,
    /// The allowed databases. Empty if the user may use all of them.
    databases: Vec<u8>,
}

impl Restrictions {
    /// Denies the commands in a list. A name without a subcommand stands for all of its
    /// subcommands.
    pub(crate) fn deny(&mut self, list: &str) -> Result<(), String> {
        for name in list.to_ascii_lowercase().split(',') {
            let old_count = self.denied.len();
            let is_meant = |known: &&str| *known == name || known.split('|').next() == Some(name);
            self.denied.extend(DENIABLE_COMMANDS.split_whitespace().filter(is_meant));
            let request = LINE_REQUESTS.iter().find(|(request, _)| *request == name);
            self.denied.extend(request.map(|(_, command)| command));
            if self.denied.len() == old_count {
                let name = name.escape_debug();
                return Err(format!(
                    "`{name}` is no command that can be denied: expected a list without spaces, \
                     such as deny=flushall,client|kill"
                ));
            }
        }
        self.denied.sort_unstable();
        Ok(())
    }

    /// Adds a list of numbers and ranges to the allowed databases. The numbers must be below
    /// `database_count`.
    pub(crate) fn limit_to(&mut self, list: &str, database_count: u8) -> Result<(), String> {
        let highest = database_count - 1;
        for part in list.split(',') {
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            match (first.parse::<u8>(), last.parse()) {
                (Ok(first), Ok(last)) if first <= last && last <= highest => {
                    self.databases.extend(first..=last);
                }
                _ => {
                    let part = part.escape_debug();
                    return Err(format!(
                        "`{part}` is no database: expected numbers from 0 to {highest} without \
                         spaces, such as db=0,2-4"
                    ));
                }
            }
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.denied.is_empty() && self.databases.is_empty()
    }

    pub(crate) fn allow_command(&self, name: &str) -> bool {
        self.denied.binary_search(&name).is_err()
    }

    pub(crate) fn allow_all_databases(&self) -> bool {
        self.databases.is_empty()
    }

    pub(crate) fn allow_database(&self, database: u8) -> bool {
        self.databases.is_empty() || self.databases.contains(&database)
    }
}
