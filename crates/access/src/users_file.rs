//! The format of the users file: one line per user, with a name, a password hash and permissions.
//!
//! ```text
//! # Comments and blank lines are skipped.
//! alice    $argon2id$v=19$…   read write admin
//! shop     $argon2id$v=19$…   read write=cart:
//! jobs     $argon2id$v=19$…   read write db=1 deny=flushdb,keys
//! default  nopass             read=public:
//! ```

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use crate::error::Error;
use crate::password::Password;
use crate::permissions::Permissions;
use crate::text_file;

/// The user of Redis clients that send only a password. With `nopass`, it is also the user of
/// connections that have not logged in.
pub const DEFAULT_USER: &str = "default";

/// Maximum length of a user name in bytes.
const NAME_LEN_MAX: usize = 64;

/// A user.
#[derive(Debug)]
pub(crate) struct User {
    pub(crate) name: String,
    /// `None` accepts any password.
    pub(crate) password: Option<Arc<Password>>,
    pub(crate) permissions: Permissions,
}

/// Checks that the users file at `path` is valid, and that `name` can log in with `password`.
///
/// # Errors
/// The file is unreadable or invalid, lacks the user, or has another password for the user.
pub fn check_login(path: &Path, name: &str, password: &str) -> Result<(), Error> {
    let users = parse(path, &text_file::read(path)?)?;
    let refusal = |why: &str| Error::Invalid(format!("{} {why} {name}", path.display()));
    let user =
        users.iter().find(|user| user.name == name).ok_or_else(|| refusal("lacks the user"))?;
    if user.password.as_ref().is_some_and(|known| !known.matches(password.as_bytes())) {
        return Err(refusal("has another password for"));
    }
    Ok(())
}

/// Parses the users in `text`, the content of the file at `path`.
pub(crate) fn parse(path: &Path, text: &str) -> Result<Vec<User>, Error> {
    let (mut users, mut numbers) = (Vec::new(), BTreeMap::new());
    for (number, line) in (1..).zip(text.lines()) {
        let wrong = |why| Error::Line { path: path.to_owned(), number, why };
        let Some(user) = parse_line(line).map_err(wrong)? else { continue };
        if let Some(first) = numbers.insert(user.name.clone(), number) {
            return Err(wrong(format!("{} is in line {first} already", user.name)));
        }
        users.push(user);
    }
    Ok(users)
}

fn parse_line(line: &str) -> Result<Option<User>, String> {
    let mut words = line.split_whitespace().take_while(|word| !word.starts_with('#'));
    let Some(name) = words.next() else { return Ok(None) };
    check_name(name)?;
    let password = match words.next().unwrap_or_default() {
        "nopass" if name == DEFAULT_USER => None,
        "nopass" => return Err(format!("only the user {DEFAULT_USER} can have `nopass`")),
        hash => Some(Arc::new(Password::parse(hash)?)),
    };
    Ok(Some(User { name: name.to_owned(), password, permissions: Permissions::parse(words)? }))
}

/// Checks that `name` is a valid name for a user in a users file.
pub(crate) fn check_name(name: &str) -> Result<(), String> {
    let is_valid = name.len() <= NAME_LEN_MAX
        && name.starts_with(char::is_alphanumeric)
        && name.chars().all(|letter| letter.is_alphanumeric() || "-_.@".contains(letter));
    is_valid.then_some(()).ok_or_else(|| {
        format!("a name has up to {NAME_LEN_MAX} bytes: letters and digits, and after the first one also - _ . @")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::permissions::Need;

    #[test]
    fn prefixes_use_the_escapes_of_keys_and_comments_grant_no_permissions() {
        let user = parse_line(" default\tnopass read=a\\sb= write=#  # admin").unwrap().unwrap();
        let allows = |need| user.permissions.allow(need);
        assert!([Need::Read(b"a b=c"), Need::Write(b"#")].into_iter().all(allows));
        let others = [Need::Read(b"a b"), Need::Read(b"#"), Need::Write(b""), Need::Admin];
        assert!(!others.into_iter().any(allows));
    }

    #[test]
    fn a_wrong_line_is_named_with_its_cause_and_without_its_password() {
        for (text, cause) in [
            ("\n# all\nbob hunter2 read", "line 3: the second word is no Argon2id hash"),
            ("bob:hunter2", "a name has"),
            ("@cluster nopass", "a name has"),
            ("bob nopass", "only the user default"),
            ("default nopass\ndefault nopass", "line 2: default is in line 1 already"),
            ("default nopass read,write", "`read,write` is no right"),
            ("default nopass read=", "is empty"),
            ("default nopass deny=get,flushal", "`flushal` is no command"),
            ("default nopass deny=auth", "`auth` is no command that can be denied"),
            ("default nopass deny=", "`` is no command"),
            ("default nopass db=", "`` is no database"),
            ("default nopass db=15,16", "`16` is no database"),
            ("default nopass db=3-2", "`3-2` is no database"),
            ("default nopass read=a*", "is no pattern"),
            ("default nopass read=a\\q", "backslash"),
        ] {
            let error = parse(Path::new("users"), text).unwrap_err().to_string();
            assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
        }
        assert!(check_name(&"a".repeat(64)).is_ok() && check_name(&"a".repeat(65)).is_err());
    }
}
