//! Why users, passwords or certificates cannot be used.

use std::path::PathBuf;
use std::{fmt, io};

/// Why the settings for access cannot be used.
#[derive(Debug)]
pub enum Error {
    /// A certificate or a key is unusable.
    Tls(tls::Error),
    /// A file cannot be read as text.
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        cause: io::Error,
    },
    /// A line in the file of users is wrong.
    Line {
        /// The file.
        path: PathBuf,
        /// The line's number, from 1.
        number: usize,
        /// What is wrong with it.
        why: String,
    },
    /// A name, a right or a password is missing or invalid.
    Invalid(String),
    /// The thread that reloads the files cannot be started.
    Thread(io::Error),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tls(cause) => cause.fmt(f),
            Self::File { path, cause } => write!(f, "cannot use {}: {cause}", path.display()),
            Self::Line { path, number, why } => {
                write!(f, "{}, line {number}: {why}", path.display())
            }
            Self::Invalid(why) => f.write_str(why),
            Self::Thread(cause) => write!(f, "cannot start a thread: {cause}"),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Tls(cause) => Some(cause),
            Self::File { cause, .. } | Self::Thread(cause) => Some(cause),
            Self::Line { .. } | Self::Invalid(_) => None,
        }
    }
}

impl From<tls::Error> for Error {
    fn from(cause: tls::Error) -> Self {
        Self::Tls(cause)
    }
}
