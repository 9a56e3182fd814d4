//! Errors in restoring the ECS from its snapshot and log. After such an error nothing has been
//! changed, and a person must inspect the files.

use std::fmt;

use crate::map::DeltaError;
use crate::types::Version;

/// What is wrong with a snapshot or a log.
#[derive(Debug)]
pub enum Error {
    /// A line cannot be parsed.
    Line {
        /// What the line should be: a snapshot's head or map, or a log entry.
        of: &'static str,
        /// What the parser found.
        cause: serde_json::Error,
    },
    /// The snapshot does not have two lines, or has another format.
    Snapshot,
    /// A setting that is fixed when the cluster is founded has changed.
    Fixed {
        /// The setting's name.
        setting: &'static str,
        /// The value in the snapshot.
        kept: usize,
        /// The value that was given now.
        asked: usize,
    },
    /// An entry is missing or out of order.
    Order {
        /// The version that should follow.
        expected: Version,
        /// The version that was found.
        found: Version,
    },
    /// An entry does not fit this cluster's slots.
    Shape {
        /// The entry's version.
        version: Version,
        /// Why the map rejected the entry.
        cause: DeltaError,
    },
    /// An entry breaks an invariant that holds for every decision of the ECS.
    Rule {
        /// The entry's version.
        version: Version,
        /// The broken invariant.
        rule: &'static str,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line { of, .. } => write!(f, "bad line of {of}"),
            Self::Snapshot => f.write_str("not a snapshot of this format"),
            Self::Fixed { setting, kept, asked } => {
                write!(f, "{setting} is fixed at {kept} for this cluster, but {asked} was given")
            }
            Self::Order { expected, found } => {
                write!(f, "expected entry {expected}, found entry {found}")
            }
            Self::Shape { version, cause } => {
                write!(f, "entry {version} does not fit this cluster: {cause:?}")
            }
            Self::Rule { version, rule } => write!(f, "entry {version} breaks the rule: {rule}"),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Line { cause, .. } => Some(cause),
            _ => None,
        }
    }
}
