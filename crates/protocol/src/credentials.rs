//! `auth <user> <password>`: the line that logs in.
//!
//! The line is the same in every dialect and at the ECS, so it is not a
//! [`Request`](crate::Request). The user is escaped like a key. The password is the rest of the
//! line, and is escaped like a value. The answer is [`AUTH_SUCCESS`] or an error.

use std::fmt;

use crate::escape::{Place, escape_into, unescape};
use crate::token::{push_token, split_token};

/// The answer to a correct password, without its line end.
pub const AUTH_SUCCESS: &str = "auth_success";

/// The error for requests of a connection that must log in first.
pub const AUTH_REQUIRED: &str = "authentication required";

/// Longest password in bytes.
pub const PASSWORD_LEN_MAX: usize = 1024;

/// A user and a password. `Debug` hides the password.
#[derive(Clone)]
pub struct Credentials {
    /// The user's name.
    pub user: String,
    /// The password.
    pub password: Vec<u8>,
}

impl Credentials {
    /// Returns the credentials of `user`.
    #[must_use]
    pub fn new(user: impl Into<String>, password: impl Into<Vec<u8>>) -> Self {
        Self { user: user.into(), password: password.into() }
    }

    /// Parses `line`, and returns the credentials or what is wrong with it. Returns `None` if its
    /// command is not `auth`.
    #[must_use]
    pub fn parse(line: &[u8]) -> Option<Result<Self, &'static str>> {
        let (verb, rest) = split_token(line);
        verb.eq_ignore_ascii_case(b"auth").then(|| {
            let (user, password) = split_token(rest.unwrap_or_default());
            let password = password.ok_or("usage: auth <user> <password>")?;
            let read = |text, place| {
                unescape(text, place, PASSWORD_LEN_MAX)
                    .or(Err("the user or the password is too long, or has a bad escape"))
            };
            let user = read(user, Place::Key)?;
            Ok(Self::new(String::from_utf8_lossy(&user), read(password, Place::Value)?))
        })
    }

    /// Appends the line, with its end (LF).
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"auth");
        push_token(self.user.as_bytes(), out);
        out.push(b' ');
        escape_into(&self.password, Place::Value, out);
        out.push(b'\n');
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_password_up_to_the_limit_is_read_as_it_was_written() {
        for len in [0, PASSWORD_LEN_MAX, PASSWORD_LEN_MAX + 1] {
            let (password, mut line) = (Vec::from_iter((0..=255).cycle().take(len)), Vec::new());
            Credentials::new("a b", password.clone()).encode_into(&mut line);
            let read = Credentials::parse(line.split(|byte| *byte == b'\n').next().unwrap());
            let read = read.unwrap().ok().map(|read| (read.user, read.password));
            assert_eq!(read, (len <= PASSWORD_LEN_MAX).then(|| ("a b".to_owned(), password)));
        }
    }
}
