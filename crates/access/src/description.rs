//! The description of a user that is shown to connections. It contains no password.

use crate::users_file::User;

/// A user without its password.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Description {
    /// The user's name.
    pub name: String,
    /// Whether the user needs a password.
    pub has_password: bool,
    /// Whether the user has the permission `admin`.
    pub is_admin: bool,
    /// The prefixes of the keys that the user may read. An empty prefix stands for all keys.
    pub read_prefixes: Vec<Vec<u8>>,
    /// The prefixes of the keys that the user may write. An empty prefix stands for all keys.
    pub write_prefixes: Vec<Vec<u8>>,
    /// The commands that the user is denied.
    pub denied_commands: Vec<&'static str>,
}

impl Description {
    /// Describes the default user, which every connection has in a process without users.
    pub(crate) fn of_everybody() -> Self {
        Self {
            name: crate::DEFAULT_USER.to_owned(),
            has_password: false,
            is_admin: true,
            read_prefixes: vec![Vec::new()],
            write_prefixes: vec![Vec::new()],
            denied_commands: Vec::new(),
        }
    }

    pub(crate) fn of(User { name, password, permissions }: &User) -> Self {
        Self {
            name: name.clone(),
            has_password: password.is_some(),
            is_admin: permissions.is_admin,
            read_prefixes: permissions.read_prefixes.clone(),
            write_prefixes: permissions.write_prefixes.clone(),
            denied_commands: permissions.restrictions.denied.clone(),
        }
    }
}
