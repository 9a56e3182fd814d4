//! Why the work on a move ends early.

use std::io;

use super::checkpoint::Checkpoint;

/// Why the work ends early.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    Failed(String),
    /// Ringcask has refused a unit, and changed nothing. The key is that of the unit, if it has one.
    Refused {
        why: String,
        key: Option<(u8, Vec<u8>)>,
    },
    /// The source cannot be followed as a replica, for this reason.
    NoReplication(String),
    /// Another process has changed the checkpoint to this.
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
