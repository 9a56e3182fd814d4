//! Stores an application's passwords. The servers get only digests (R118).

use access::application_password::{digest, generate};
use terminal::answer::{Answer, refused};

use super::connection::{Admin, Unconfirmed};

/// The passwords to give to an application.
#[derive(Debug)]
pub enum Passwords {
    /// One additional password, generated now.
    New,
    /// Exactly the passwords with these digests, the oldest first.
    Digests(Vec<String>),
}

/// The result of storing passwords. The change may be unconfirmed.
pub struct Stored {
    /// The generated password. The caller must print it, even after a failure.
    pub new_password: Option<String>,
    /// Why the change is not confirmed.
    pub failure: Unconfirmed,
}

impl Passwords {
    /// Returns the passwords that were read from a file, or `New` if no file was given.
    pub fn of(given: Option<&[String]>) -> Self {
        let digests = |given: &[String]| given.iter().map(|it| digest(it.as_bytes())).collect();
        given.map(digests).map_or(Self::New, Self::Digests)
    }

    pub(super) fn count(&self) -> usize {
        match self {
            Self::New => 1,
            Self::Digests(digests) => digests.len(),
        }
    }

    /// Stores the passwords, which makes the application ready.
    pub fn store(&self, admin: &mut Admin<'_>, name: &str) -> Result<Stored, Answer> {
        match self {
            Self::New => {
                let password = generate().map_err(|error| refused(error.to_string()))?;
                let failure = add_one(admin, name, &password)?;
                Ok(Stored { new_password: Some(password), failure })
            }
            Self::Digests(digests) => {
                let mut words = vec!["SETPASSWORDS", name];
                words.extend(digests.iter().map(String::as_str));
                Ok(Stored { new_password: None, failure: admin.change(&words)? })
            }
        }
    }
}

/// Adds a password to an application.
pub fn add_one(admin: &mut Admin<'_>, name: &str, password: &str) -> Result<Unconfirmed, Answer> {
    admin.change(&["ADDPASSWORD", name, &digest(password.as_bytes())])
}
