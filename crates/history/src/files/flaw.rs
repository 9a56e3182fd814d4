//! The reasons why a history's file cannot be used.

use std::{fmt, io};

use super::frames::FrameError;
use super::name::FileName;

/// What is wrong with a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// Reading failed with this I/O error.
    Unreadable(String),
    /// The file is truncated or corrupt.
    Damaged {
        /// Where the first bad frame begins.
        offset: u64,
    },
    /// The file does not begin with a history's magic bytes.
    NoHistory,
    /// The file was written under another name, or for another chain.
    Foreign,
    /// The file's format, or its source's format level, is newer than this program's.
    TooNew,
    /// The file is not in the folder.
    Missing {
        /// The later file that refers to the missing one.
        needed_by: FileName,
        /// How many increments directly before the missing file are missing too.
        earlier_count: u64,
    },
}

impl From<io::Error> for Flaw {
    fn from(error: io::Error) -> Self {
        Self::Unreadable(error.to_string())
    }
}

impl From<FrameError> for Flaw {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Io(error) => error.into(),
            FrameError::WrongMagic => Self::NoHistory,
            FrameError::CutOff { offset } | FrameError::Damaged { offset } => {
                Self::Damaged { offset }
            }
        }
    }
}

impl fmt::Display for Flaw {
    /// Writes the rest of a sentence that begins with the file's name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(why) => write!(f, "cannot be read: {why}"),
            Self::Damaged { offset } => write!(f, "is damaged or cut off after byte {offset}"),
            Self::NoHistory => write!(f, "is damaged or foreign: it is no file of a history"),
            Self::Foreign => write!(f, "is foreign: it belongs to another history, or was renamed"),
            Self::TooNew => write!(f, "was written by a later version, and needs a newer kvclient"),
            Self::Missing { needed_by, earlier_count: 0 } => {
                write!(f, "is missing; {needed_by} follows it")
            }
            Self::Missing { needed_by, earlier_count } => {
                write!(f, "is missing, with {earlier_count} before it; {needed_by} follows it")
            }
        }
    }
}
