//! Why certificates cannot be used.

use std::fmt;
use std::path::{Path, PathBuf};

/// Why the settings for TLS cannot be used.
#[derive(Debug)]
pub enum Error {
    /// A file cannot be read, or does not hold what it should.
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// No certificate can have this name.
    Name(String),
}

impl Error {
    pub(crate) fn file(path: &Path, why: impl fmt::Display) -> Self {
        Self::File { path: path.to_owned(), why: why.to_string() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File { path, why } => write!(f, "cannot use {}: {why}", path.display()),
            Self::Name(name) => write!(f, "`{name}` is neither a host name nor an IP address"),
        }
    }
}

impl std::error::Error for Error {}
