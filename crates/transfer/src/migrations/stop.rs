//! The error type of a migration.

use std::io;

use super::checkpoint::Checkpoint;

/// Why a migration's work ends early.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    Failed(String),
    /// Ringcask has refused a unit of writes, and changed nothing. `key` is the unit's key, if it
    /// has one.
    Refused {
        why: String,
        key: Option<(u8, Vec<u8>)>,
    },
    /// The source cannot be followed by replication, for this reason.
    NoReplication(String),
    /// Another process has replaced the checkpoint with this one, or deleted it.
    Superseded(Option<Box<Checkpoint>>),
}

impl From<String> for Stop {
    fn from(why: String) -> Self {
        Self::Failed(why)
    }
}

impl From<&str> for Stop {
    fn from(why: &str) -> Self {
        Self::Failed(why.to_owned())
    }
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}
