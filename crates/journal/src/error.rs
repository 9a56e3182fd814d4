//! The errors of a journal.

use std::io;
use std::path::{Path, PathBuf};

/// Why a journal cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read or written.
    #[error("cannot {what} {path}: {cause}")]
    Io {
        /// The file or folder.
        path: PathBuf,
        /// The failed operation.
        what: &'static str,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// A file was changed or damaged.
    #[error("{path} is damaged in line {line}: {what}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The line, from 1.
        line: usize,
        /// What is wrong with it.
        what: &'static str,
    },
}

impl Error {
    /// Returns whether the disk is full. The operation may then be retried.
    pub fn is_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        matches!(self, Self::Io { cause, .. } if matches!(cause.kind(), StorageFull | QuotaExceeded))
    }
}

/// Returns a function that adds the path and the operation to an I/O error.
pub(crate) fn failed(path: &Path, what: &'static str) -> impl FnOnce(io::Error) -> Error {
    move |cause| Error::Io { path: path.to_owned(), what, cause }
}
