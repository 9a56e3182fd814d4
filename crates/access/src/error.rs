//! Why users, passwords or certificates cannot be used.

use std::io;
use std::path::PathBuf;

/// Why the settings for access cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A certificate or a key is unusable.
    #[error(transparent)]
    Tls(#[from] tls::Error),
    /// A file cannot be read as text.
    #[error("cannot use {path}: {cause}")]
    File {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        #[source]
        cause: io::Error,
    },
    /// A line in the file of users is wrong.
    #[error("{path}, line {number}: {why}")]
    Line {
        /// The file.
        path: PathBuf,
        /// The line's number, from 1.
        number: usize,
        /// What is wrong with it.
        why: String,
    },
    /// A name, a right or a password is missing or invalid.
    #[error("{0}")]
    Invalid(String),
    /// The thread that reloads the files cannot be started.
    #[error("cannot start a thread: {0}")]
    Thread(#[source] io::Error),
}
