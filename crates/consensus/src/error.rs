//! Errors that keep an ECS node from starting, or that stop it.

use cluster::Level;

/// Why a node stops.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stop {
    /// An operator has removed this node, or another node has replaced it.
    #[error("this node was removed from the ECS; to join again, it needs an empty folder")]
    Removed,
    /// The leader does not let this node join.
    #[error("the ECS refuses this node: {0}")]
    Refused(String),
    /// The node's folder has lost entries that the leader knows it had stored.
    #[error(
        "the folder has lost entries: it ends at {stored}, and the leader knows of {known}. It may be an old copy; empty it, and start with --join"
    )]
    OldFolder {
        /// The last index in the folder.
        stored: u64,
        /// The index that the node had confirmed.
        known: u64,
    },
    /// The named server or node runs an older program, and the cluster's format level is too low (R155).
    #[error("{0} runs an older program, and the cluster is below {oldest}: {steps}", oldest = Level::OLDEST, steps = Level::UPGRADE_STEPS)]
    OldPrograms(String),
    /// A committed entry cannot be applied.
    #[error("entry {index} of the ECS's log is invalid: {why}; see `ecs rebuild`")]
    Entry {
        /// The entry's index.
        index: u64,
        /// What is wrong with the entry.
        why: String,
    },
}

/// A line in the node's folder that is invalid, although its checksum is correct.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what}")]
pub struct Damage {
    /// Whether the line is in the log. Otherwise it is in the snapshot.
    pub is_in_log: bool,
    /// The line's number, counted from 1.
    pub line: usize,
    /// What is wrong with the line.
    pub what: String,
}
