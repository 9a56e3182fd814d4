//! What a connection may know of the users.

use crate::users_file::User;

/// A user without its password.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Description {
    /// Its name.
    pub name: String,
    /// Whether it needs a password.
    pub has_password: bool,
    /// Whether it has the permission `admin`.
    pub is_admin: bool,
    /// How the keys begin that it may read. An empty prefix stands for all keys.
    pub read_prefixes: Vec<Vec<u8>>,
    /// The same for those that it may write.
    pub write_prefixes: Vec<Vec<u8>>,
    /// The commands that it is denied.
    pub denied_commands: Vec<&'static str>,
}

impl Description {
    /// Returns the user that everybody is in a process without users.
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

    pub(crate) fn of(User { name, password, rights }: &User) -> Self {
        Self {
            name: name.clone(),
            has_password: password.is_some(),
            is_admin: rights.is_admin,
            read_prefixes: rights.read_prefixes.clone(),
            write_prefixes: rights.write_prefixes.clone(),
            denied_commands: rights.restrictions.denied.clone(),
        }
    }
}
