//! Changes one user's line in the text of a users file. Other lines and comments stay as they are.

use std::path::Path;

use crate::error::Error;
use crate::password::Password;
use crate::password_input::read_new_password;
use crate::permissions::Permissions;
use crate::{application_password, text_file, users_file};

/// A user's new password, hashed.
#[derive(Debug)]
pub struct NewPassword<'a> {
    name: &'a str,
    hash: String,
    permissions: &'a [String],
}

impl<'a> NewPassword<'a> {
    /// Asks for the new password of the user `name`. `permissions` replaces the user's permissions,
    /// unless it is empty.
    ///
    /// # Errors
    /// If the name, a permission or the password is invalid.
    pub fn ask(name: &'a str, permissions: &'a [String]) -> Result<Self, Error> {
        Self::checked(name, permissions, read_new_password)
    }

    /// Prepares `password` as the new password of the user `name`. `permissions` replaces the
    /// user's permissions, unless it is empty.
    ///
    /// # Errors
    /// If the name, a permission or the password is invalid.
    pub fn new(name: &'a str, permissions: &'a [String], password: &str) -> Result<Self, Error> {
        Self::checked(name, permissions, || Ok(password.to_owned()))
    }

    /// Validates the name and the permissions before it calls `read_password`, so that nobody types
    /// a password in vain.
    fn checked(
        name: &'a str,
        permissions: &'a [String],
        read_password: impl FnOnce() -> Result<String, Error>,
    ) -> Result<Self, Error> {
        users_file::check_name(name).map_err(Error::Invalid)?;
        let parsed =
            Permissions::parse(permissions.iter().map(String::as_str)).map_err(Error::Invalid)?;
        parsed.warning().map_or(Ok(()), |why| Err(Error::Invalid(why)))?;
        let password = read_password()?;
        if application_password::is_mentioned_in(password.as_bytes()) {
            let why = "only an application's password may contain `rca_`, in any letter case";
            return Err(Error::Invalid(why.to_owned()));
        }
        let hash = Password::hash(password.as_bytes()).map_err(Error::Invalid)?;
        Ok(Self { name, hash, permissions })
    }

    /// Returns the new text for the file at `path`, which need not exist.
    ///
    /// # Errors
    /// If the file is invalid.
    pub fn apply_to(&self, path: &Path) -> Result<String, Error> {
        let text = if path.exists() { text_file::read(path)? } else { String::new() };
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        let mut words = vec![self.name, &self.hash];
        words.extend(self.permissions.iter().map(String::as_str));
        match lines
            .iter_mut()
            .zip(text.lines())
            .find(|(_, old)| old.split_whitespace().next() == Some(self.name))
        {
            Some((line, old)) => {
                let is_replaced =
                    |word: &&str| !self.permissions.is_empty() && !word.starts_with('#');
                words.extend(old.split_whitespace().skip(2).skip_while(is_replaced));
                *line = words.join(" ");
            }
            None => lines.push(words.join(" ")),
        }
        let text = lines.join("\n") + "\n";
        users_file::parse(path, &text).map(|_| text)
    }
}
