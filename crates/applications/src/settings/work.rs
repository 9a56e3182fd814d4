//! The record of a multi-step task that an operator's command performs on an application. It is
//! stored in the application's entry, so that repeating the command can finish the task after a
//! crash (R160).

use serde::{Deserialize, Serialize};

use crate::settings::application::Application;

/// A restore point: the state of a backup or a history from which keys are restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePoint {
    /// The restore point's time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The time as the operator typed it, such as `10m`.
    pub at: Option<String>,
    /// The options that select which keys are restored, and how. Empty for a full restore into an
    /// empty store.
    #[serde(default)]
    pub options: String,
}

/// The goal of an operator's command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Task {
    /// Exchange the application's data with that of the named application (R158).
    Swap(String),
    /// Replace the application's data with that of a restore point (R159).
    Rewind {
        /// The restore point.
        #[serde(rename = "moment")]
        restore_point: RestorePoint,
        /// The minimum number of databases that the sibling needs.
        database_count: usize,
    },
    /// Copy the application's data into the other placement (R159).
    Reshape {
        /// Whether the new databases are pinned.
        is_pinned: bool,
    },
    /// Fill the empty application with the data of a restore point (R162).
    Restore(RestorePoint),
}

impl Task {
    /// Returns the restore point from which the task's keys come, if there is one.
    #[must_use]
    pub fn restore_point(&self) -> Option<&RestorePoint> {
        match self {
            Self::Rewind { restore_point, .. } | Self::Restore(restore_point) => {
                Some(restore_point)
            }
            Self::Swap(_) | Self::Reshape { .. } => None,
        }
    }

    /// Returns whether two tasks have the same result, however the operator spelled their restore
    /// points.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (
                Self::Rewind { restore_point: one, .. },
                Self::Rewind { restore_point: other, .. },
            )
            | (Self::Restore(one), Self::Restore(other)) => one.time_ms == other.time_ms,
            _ => self == other,
        }
    }

    /// Returns the task's name, for messages.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Swap(_) => "swap",
            Self::Rewind { .. } => "rewind",
            Self::Reshape { .. } => "change of placement",
            Self::Restore(_) => "restore",
        }
    }

    /// Returns the task's released name in the output of `--json`.
    #[must_use]
    pub fn json_name(&self) -> &'static str {
        match self {
            Self::Reshape { .. } => "change of form",
            _ => self.name(),
        }
    }
}

/// How far a task has progressed. Only the steps that must not be repeated are recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Milestone {
    /// The task is stored.
    Begun,
    /// The target application of a restore had no keys after it was closed. So all its keys come
    /// from the restore.
    FoundEmpty,
    /// The data has been exchanged.
    Swapped,
}

/// A task in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Work {
    /// The revision at which a command most recently began the work or took it over. Only that
    /// command knows the id, so only it can take the next step.
    pub id: u64,
    /// The goal of the work.
    pub task: Task,
    /// How far the work has progressed.
    pub milestone: Milestone,
    /// The application with which the data is exchanged: the other application of a swap, or a new
    /// sibling.
    pub partner: Option<String>,
    /// The applications that the work has closed, and must open again.
    pub closed: Vec<String>,
}

impl Work {
    /// Returns whether the application may hold only some of its keys. An in-place rewind deletes
    /// the keys before the servers find the application empty (R185).
    #[must_use]
    pub fn may_lack_keys(&self) -> bool {
        let is_in_place = |restore_point: &RestorePoint| {
            restore_point.options.split(' ').any(|it| it == "--set-aside")
        };
        self.milestone == Milestone::FoundEmpty
            || self.task.restore_point().is_some_and(is_in_place)
    }

    /// Returns whether `partner` is removed if the work ends now. Clients without an application
    /// may still use adopted databases, so those are kept after a change of placement.
    #[must_use]
    pub fn discards(&self, partner: &Application) -> bool {
        let is_swapped = self.milestone == Milestone::Swapped;
        match self.task {
            Task::Rewind { .. } => !is_swapped,
            Task::Reshape { .. } => !is_swapped || !partner.has_adopted(),
            Task::Swap(_) | Task::Restore(_) => false,
        }
    }
}
