//! A user's permissions: `read`, `write`, `read=PREFIX`, `write=PREFIX` and `admin`. No permission
//! implies another.

use protocol::escape::{Place, unescape};

use crate::restrictions::Restrictions;

/// A permission that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need<'a> {
    /// Only to be logged in.
    Login,
    /// To read this key. The empty key stands for all keys.
    Read(&'a [u8]),
    /// To write or delete this key. The empty key stands for all keys.
    Write(&'a [u8]),
    /// To read at least some keys.
    ReadSome,
    /// To write at least some keys.
    WriteSome,
    /// To administer servers and the cluster.
    Admin,
    /// To run the named command. The name is in lower case, with any subcommand after a `|`.
    Command(&'static str),
    /// To use the keys of this database.
    Database(u8),
}

/// What a connection of an application may do.
#[derive(Clone, Copy, Debug)]
pub struct ApplicationPermissions<'a> {
    /// The application's databases.
    pub numbering: record_names::Numbering,
    /// Whether the connection is read-only.
    pub is_read_only: bool,
    /// The commands that the connection may not run.
    pub denied: &'a [String],
}

/// Checks that a command can be denied under this name.
///
/// # Errors
/// Returns a message if the name is not a command that can be denied.
pub fn check_deniable(name: &str) -> Result<(), String> {
    if name.contains(',') || Restrictions::default().deny(name).is_err() {
        let name = name.escape_debug();
        return Err(format!(
            "`{name}` is no command that can be denied: expected names such as flushall or client|kill"
        ));
    }
    Ok(())
}

/// The permissions of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Permissions {
    pub(crate) read_prefixes: Vec<Vec<u8>>,
    pub(crate) write_prefixes: Vec<Vec<u8>>,
    pub(crate) is_admin: bool,
    pub(crate) restrictions: Restrictions,
    /// The words from which the permissions were parsed, each followed by a space.
    pub(crate) text: String,
    /// The first permission whose prefix begins with a quotation mark. That is probably a mistake,
    /// so `warning` reports it.
    quoted: Option<String>,
}

impl Permissions {
    /// Parses permissions from `words`, or returns why one of them is invalid.
    pub(crate) fn parse<'a>(words: impl Iterator<Item = &'a str>) -> Result<Self, String> {
        Self::parse_within(words, record_names::DATABASE_COUNT)
    }

    /// Parses permissions from a text that a server has written. Such a text may name any stored
    /// database.
    pub(crate) fn parse_stored(text: &str) -> Result<Self, String> {
        Self::parse_within(text.split_whitespace(), record_names::STORED_DATABASE_COUNT)
    }

    /// Returns the permissions of an application's client: all keys of the application's databases,
    /// and no others.
    pub(crate) fn of_application(permissions: ApplicationPermissions<'_>) -> Self {
        let databases: Vec<_> = permissions.numbering.iter().map(|it| it.to_string()).collect();
        let keys = if permissions.is_read_only { "read" } else { "read write" };
        let mut text = format!("{keys} db={}", databases.join(","));
        if !permissions.denied.is_empty() {
            text += &format!(" deny={}", permissions.denied.join(","));
        }
        // Servers store only databases and commands that exist, so parsing succeeds. If it failed,
        // the empty default would allow nothing.
        Self::parse_stored(&text).unwrap_or_default()
    }

    fn parse_within<'a>(
        words: impl Iterator<Item = &'a str>,
        database_count: u8,
    ) -> Result<Self, String> {
        let mut permissions = Self::default();
        for word in words {
            permissions.text.extend([word, " "]);
            let prefix = word.split_once('=').map_or("", |(_, prefix)| prefix);
            if prefix.starts_with(['"', '\'', '“', '„', '‘']) {
                permissions.quoted.get_or_insert_with(|| word.to_owned());
            }
            match (word, word.split_once('=')) {
                ("admin", _) => permissions.is_admin = true,
                ("read", _) => permissions.read_prefixes.push(Vec::new()),
                ("write", _) => permissions.write_prefixes.push(Vec::new()),
                (_, Some(("read", prefix))) => {
                    permissions.read_prefixes.push(parse_prefix(prefix)?)
                }
                (_, Some(("write", prefix))) => {
                    permissions.write_prefixes.push(parse_prefix(prefix)?)
                }
                (_, Some(("deny", list))) => permissions.restrictions.deny(list)?,
                (_, Some(("db", list))) => {
                    permissions.restrictions.limit_to(list, database_count)?
                }
                _ => {
                    let known = "read, write, admin, read=PREFIX, write=PREFIX, deny=COMMANDS or db=NUMBERS";
                    return Err(format!("`{}` is no right: expected {known}", word.escape_debug()));
                }
            }
        }
        Ok(permissions)
    }

    /// Returns a warning about a permission that its author probably did not intend. A file that
    /// contains one stays valid, so that a server still starts after an upgrade.
    pub(crate) fn warning(&self) -> Option<String> {
        let word = self.quoted.as_ref()?;
        Some(format!(
            "in `{word}` the quotation marks are part of the prefix; leave them out, or write one that is meant as \\x22 or \\x27"
        ))
    }

    /// Returns whether these permissions allow every command on every key.
    pub(crate) fn cover_all_keys(&self) -> bool {
        self.restrictions.is_empty() && self.allow(Need::Read(b"")) && self.allow(Need::Write(b""))
    }

    /// Returns whether these permissions meet `need`.
    pub(crate) fn allow(&self, need: Need<'_>) -> bool {
        match need {
            Need::Login => true,
            Need::Read(key) => self.read_prefixes.iter().any(|prefix| key.starts_with(prefix)),
            Need::Write(key) => self.write_prefixes.iter().any(|prefix| key.starts_with(prefix)),
            Need::ReadSome => !self.read_prefixes.is_empty(),
            Need::WriteSome => !self.write_prefixes.is_empty(),
            Need::Admin => self.is_admin,
            Need::Command(name) => self.restrictions.allow_command(name),
            Need::Database(database) => self.restrictions.allow_database(database),
        }
    }
}

/// Decodes a prefix, which uses the same escapes as a key.
fn parse_prefix(text: &str) -> Result<Vec<u8>, String> {
    let why = match unescape(text.as_bytes(), Place::Key, usize::MAX) {
        // Refuse an empty prefix, because an unset shell variable must not grant access to all
        // keys.
        _ if text.is_empty() => "is empty; for all keys, leave out the `=`",
        _ if text.ends_with('*') => "is no pattern: leave out the `*`, or write it as \\x2a",
        _ if text.contains(char::is_whitespace) => "has a space; write it as \\s",
        Ok(prefix) => return Ok(prefix.into_owned()),
        Err(_) => "has a backslash that begins no escape; write it as \\\\",
    };
    Err(format!("the prefix `{}` {why}", text.escape_debug()))
}
