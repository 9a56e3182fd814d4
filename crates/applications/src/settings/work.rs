//! What an operator's command is doing to an application. The entry has it, so that the same
//! command can finish it after a crash (R160).

use serde::{Deserialize, Serialize};

use crate::settings::application::Application;

/// The state of a backup or a history from which keys come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// Its time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The words by which the operator has asked for it, such as `10m`.
    pub at: Option<String>,
    /// The options that say which of its keys are stored, and how. Empty for a whole restore into an
    /// empty store.
    #[serde(default)]
    pub options: String,
}

/// What a command is to achieve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Task {
    /// Exchange the application's data with that of the application with this name (R158).
    Swap(String),
    /// Give the application the data of a moment (R159).
    Rewind {
        /// The moment.
        moment: Moment,
        /// How many databases its sibling needs at least.
        database_count: usize,
    },
    /// Copy the application's data into the other form (R159).
    Reshape {
        /// Whether the new databases are pinned.
        is_pinned: bool,
    },
    /// Fill the application, which is empty, with the data of a moment (R162).
    Restore(Moment),
}

impl Task {
    /// Returns the moment from which its keys come.
    #[must_use]
    pub fn moment(&self) -> Option<&Moment> {
        match self {
            Self::Rewind { moment, .. } | Self::Restore(moment) => Some(moment),
            Self::Swap(_) | Self::Reshape { .. } => None,
        }
    }

    /// Returns whether two tasks have the same result, in whatever words they name their moment.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Rewind { moment: one, .. }, Self::Rewind { moment: other, .. })
            | (Self::Restore(one), Self::Restore(other)) => one.time_ms == other.time_ms,
            _ => self == other,
        }
    }

    /// Returns its name in a message.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Swap(_) => "swap",
            Self::Rewind { .. } => "rewind",
            Self::Reshape { .. } => "change of form",
            Self::Restore(_) => "restore",
        }
    }
}

/// The last step of a task that must not be taken again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Milestone {
    /// The task is stored.
    Begun,
    /// The application of a restore had no key after its closing. So all its keys are the restore's.
    FoundEmpty,
    /// The data is exchanged.
    Swapped,
}

/// A task under way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Work {
    /// The revision at which a command has last begun it or taken it over. Only that command knows
    /// the id, and can take the next step.
    pub id: u64,
    /// What is to be achieved.
    pub task: Task,
    /// How far it has come.
    pub milestone: Milestone,
    /// The application with which the data is exchanged: the other one of a swap, or a new sibling.
    pub partner: Option<String>,
    /// The applications that the work has closed, and must open again.
    pub closed: Vec<String>,
}

impl Work {
    /// Returns whether the application may have only a part of its keys. A rewind in place deletes
    /// them before the servers find the application empty (R185).
    #[must_use]
    pub fn may_lack_keys(&self) -> bool {
        let is_in_place = |moment: &Moment| moment.options.split(' ').any(|it| it == "--set-aside");
        self.milestone == Milestone::FoundEmpty || self.task.moment().is_some_and(is_in_place)
    }

    /// Returns whether the `partner` is removed if the work ends now. Plain clients may still use
    /// adopted databases, so those stay after a change of form.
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
