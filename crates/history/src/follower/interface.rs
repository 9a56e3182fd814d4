//! The follower's settings, events and actions.

use std::fmt;
use std::time::Duration;

use super::checked::Checked;
use super::route::Progress;
use crate::files::{FileName, News};
use crate::reading::Fault;

/// The restore point to which the follower advances its folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// Keep following, and apply each restore point once it is `delay` old.
    Follow {
        /// Zero to apply the newest restore point.
        delay: Duration,
    },
    /// Check the history once more, apply the last restore point that has arrived, and stop.
    Finish {
        /// The latest acceptable time of the restore point, in Unix milliseconds.
        at_ms: Option<u64>,
        /// Whether to accept that restore point even if the history may have a later one.
        accepts_loss: bool,
    },
}

/// The current time on the host's clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clocks {
    /// The monotonic time since the follower started.
    pub elapsed: Duration,
    /// The wall-clock time in Unix milliseconds.
    pub unix_ms: u64,
}

/// How much of the history has been applied to the host's store. The host keeps this value on its
/// disk (R205).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Applied {
    /// The restore point of which the store has all records.
    pub progress: Progress,
    /// The target restore point of a step that has begun but not ended. The store may hold any of
    /// that step's records.
    pub begun: Option<FileName>,
}

/// A set of files that advances a store from one restore point to a later one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The files, in order. If the first is a base, a new store is built beside the old one.
    pub files: Vec<FileName>,
    /// The total size of the files.
    pub len: u64,
    /// The store's progress after the step.
    pub progress: Progress,
    /// The placements of the databases after the step.
    pub placements: cluster::Placements,
}

impl Step {
    /// Returns whether the step builds a new store.
    #[must_use]
    pub fn is_build(&self) -> bool {
        self.files.first().is_some_and(|it| it.is_base())
    }
}

/// Work for the host, which answers with an [`Event`]. Jobs of different kinds run concurrently.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Job {
    /// Read the history's [`News`].
    Poll,
    /// List the whole history.
    List,
    /// Copy increments, or one base, into the standby folder, and check them.
    Fetch(Vec<FileName>),
    /// Apply fetched files.
    Apply(Box<Step>),
    /// Read the store's next data file, and check its checksums.
    Scrub,
}

/// The outcome of fetching one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fetched {
    /// The file is verified, and durable in the standby folder.
    Arrived(Checked),
    /// The history does not have the file.
    Missing,
    /// The history's copy of the file is damaged, for this reason.
    Damaged(String),
    /// The machine lacks the free space for the file. The text gives details.
    TooLarge(String),
    /// The file could not be copied, for this reason.
    Failed(String),
}

/// Why a step has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepError {
    /// A fetched file has become damaged or is missing.
    BadFile(Fault),
    /// The data does not fit into this machine's disk or memory. The text gives details.
    TooLarge(String),
    /// The store has failed, for this reason.
    Store(String),
}

impl From<Fault> for StepError {
    fn from(fault: Fault) -> Self {
        Self::BadFile(fault)
    }
}

impl std::error::Error for StepError {}

impl fmt::Display for StepError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BadFile(fault) => write!(f, "{fault}"),
            Self::TooLarge(why) => write!(
                f,
                "the data does not fit into this machine: {why}. `kvclient restore --cluster` spreads a history over running servers"
            ),
            Self::Store(why) => f.write_str(why),
        }
    }
}

/// An event for the follower.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "there are a few events a second")]
pub enum Event {
    /// Time has passed.
    Tick,
    /// The outcome of [`Job::Poll`]. `None` means that the history's news file is missing or
    /// incomplete.
    Polled(Result<Option<News>, String>),
    /// The outcome of [`Job::List`].
    Listed(Result<Vec<FileName>, String>),
    /// The outcome of [`Job::Fetch`], for each of its files.
    Fetched(Vec<(FileName, Fetched)>),
    /// [`Job::Scrub`] has found no damage.
    Scrubbed,
    /// The outcome of [`Job::Apply`], or of a [`Job::Scrub`] that has failed.
    Stepped {
        /// The state of the host's store now. `None` if there is no store, or a damaged one.
        applied: Option<Applied>,
        /// Why the step has failed, if it has.
        error: Option<StepError>,
    },
}

/// An action for the host to execute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Start a job.
    Start(Job),
    /// Delete fetched files.
    Delete(Vec<FileName>),
    /// Tell the operator.
    Tell(Report),
    /// Stop following. With `Ok`, the store is at the goal's restore point, and may be promoted.
    End(Result<Progress, Refusal>),
}

/// A message for the operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// This base is being fetched for a new store.
    Base(FileName),
    /// The store has reached the restore point with this time.
    RestorePoint(u64),
    /// Something has failed. The text gives details.
    Trouble(String),
}

/// Why a follower has ended without a restore point to promote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No complete restore point up to the goal's time has arrived.
    NoRestorePoint,
    /// The store has begun to apply the restore point with this time, and one of its files is lost.
    Torn(u64),
    /// The store is at the restore point with this time, but the history may have a later one.
    Behind(u64),
    /// A step has failed.
    Step(StepError),
}

/// The metrics of a standby folder, for monitoring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StandbyMetrics {
    /// The time of the applied restore point.
    pub applied_ms: Option<u64>,
    /// The time of the newest restore point that could be promoted from the fetched files alone.
    pub fetched_ms: Option<u64>,
    /// The total size of the fetched files that have not been applied.
    pub waiting_len: u64,
}
