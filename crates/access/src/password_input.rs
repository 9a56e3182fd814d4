//! Reads passwords: from a file, the environment, the terminal or standard input.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _};
use std::os::unix::ffi::OsStringExt as _;
use std::path::Path;

use protocol::PASSWORD_LEN_MAX;

use crate::application_password::{PREFIX, has_shape};
use crate::error::Error;
use crate::text_file;

/// The environment variable with the password.
pub(crate) const PASSWORD_VARIABLE: &str = "RINGCASK_PASSWORD";

/// The environment variable with a new password, for a container that has no shell.
const NEW_PASSWORD_VARIABLE: &str = "RINGCASK_NEW_PASSWORD";

/// Returns the password with which `user` logs in.
pub(crate) fn read_password(user: &str, file: Option<&Path>) -> Result<Vec<u8>, Error> {
    match (file, std::env::var_os(PASSWORD_VARIABLE)) {
        (Some(path), _) => Ok(first_line(&text_file::read(path)?).into()),
        (None, Some(password)) => Ok(password.into_vec()),
        (None, None) if io::stderr().is_terminal() => {
            Ok(prompt(&format!("Password of {user}: "))?.into())
        }
        (None, None) => Err(Error::Invalid(format!(
            "{user} needs a password: set {PASSWORD_VARIABLE} or --password-file"
        ))),
    }
}

/// Returns the password in a file that has changed.
///
/// # Errors
/// The file cannot be read, or holds no password, for example while it is being written.
pub(crate) fn read_changed_password(path: &Path) -> Result<Vec<u8>, Error> {
    match first_line(&text_file::read(path)?) {
        "" => Err(Error::Invalid(format!("the first line of {} is empty", path.display()))),
        password => Ok(password.into()),
    }
}

/// Returns the password of a client that names no user. Only an application's password works
/// without a user name.
///
/// # Errors
/// The variable holds some other password. Ignoring it would send the requests to the shared
/// database 0.
pub(crate) fn read_application_password() -> Result<Option<Vec<u8>>, Error> {
    match std::env::var_os(PASSWORD_VARIABLE).map(OsString::into_vec) {
        Some(password) if !has_shape(&password) => Err(Error::Invalid(format!(
            "{PASSWORD_VARIABLE} is set, but not to an application's password, which is {PREFIX} and then only letters and digits; correct it, name its user with --user, or unset it"
        ))),
        password => Ok(password),
    }
}

/// Returns a new password. It comes from the environment, or else is typed twice on a terminal, or
/// else is the first line of standard input.
///
/// # Errors
/// If the password is empty or too long, or the two typed passwords differ.
pub(crate) fn read_new_password() -> Result<String, Error> {
    let given = std::env::var(NEW_PASSWORD_VARIABLE).ok();
    let is_asked = given.is_none() && io::stdin().is_terminal();
    let password = match given {
        Some(password) => password,
        None if is_asked => prompt("New password: ")?,
        None => first_line(&text_file::decode(io::stdin()).map_err(unread)?).to_owned(),
    };
    if !(1..=PASSWORD_LEN_MAX).contains(&password.len()) {
        return Err(Error::Invalid(format!("a password has 1 to {PASSWORD_LEN_MAX} bytes")));
    }
    if is_asked && prompt("Once more: ")? != password {
        return Err(Error::Invalid("the two passwords differ".to_owned()));
    }
    Ok(password)
}

fn prompt(question: &str) -> Result<String, Error> {
    rpassword::prompt_password(question).map_err(unread)
}

fn unread(cause: io::Error) -> Error {
    Error::Invalid(format!("cannot read the password: {cause}"))
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}
