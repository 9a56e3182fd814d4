//! The follower's settings, events and actions.

use std::fmt;
use std::time::Duration;

use super::checked::Checked;
use super::route::Progress;
use crate::files::{FileName, News};
use crate::reading::Fault;

/// Where the follower takes its folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// To each moment when that is so old, without an end.
    Follow {
        /// Zero for the newest moment.
        delay: Duration,
    },
    /// To the last moment that has arrived, after one more look at the history.
    Finish {
        /// The latest time of that moment, in Unix milliseconds.
        at_ms: Option<u64>,
        /// Whether that moment will do although the history may have a later one.
        accepts_loss: bool,
    },
}

/// The host's clocks.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clocks {
    /// The time since the follower's start. It never goes back.
    pub elapsed: Duration,
    /// The time of day in Unix milliseconds.
    pub unix_ms: u64,
}

/// What the host keeps durable about its store (R205).
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Applied {
    /// The moment of which the store has all records.
    pub progress: Progress,
    /// The moment of a step that has begun and not ended. The store may have any of its records.
    pub begun: Option<FileName>,
}

/// Takes a store from one moment to a later one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The files, in their order. If the first is a base, a new store is built beside the old one.
    pub files: Vec<FileName>,
    /// The bytes of these files.
    pub len: u64,
    /// The progress after them.
    pub progress: Progress,
    /// The forms of the databases after them.
    pub forms: cluster::Forms,
}

impl Step {
    /// Returns whether the step builds a new store.
    #[must_use]
    pub fn is_build(&self) -> bool {
        self.files.first().is_some_and(|it| it.is_base())
    }
}

/// Work for the host, which answers with an [`Event`]. Jobs of different kinds run side by side.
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

/// What has become of a file that was to be fetched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fetched {
    /// It is whole, and durable in the standby folder.
    Arrived(Checked),
    /// The history does not have it.
    Missing,
    /// The history's copy is bad, for this reason.
    Damaged(String),
    /// The machine has no room for it, as the text says.
    TooLarge(String),
    /// It could not be copied, for this reason.
    Failed(String),
}

/// Why a step has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepError {
    /// A fetched file is no longer whole.
    BadFile(Fault),
    /// The data does not fit into this machine's disk or memory, as the text says.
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
    /// The outcome of [`Job::Poll`]. `None`: the history has no whole news.
    Polled(Result<Option<News>, String>),
    /// The outcome of [`Job::List`].
    Listed(Result<Vec<FileName>, String>),
    /// The outcome of [`Job::Fetch`], for each of its files.
    Fetched(Vec<(FileName, Fetched)>),
    /// [`Job::Scrub`] has found no damage.
    Scrubbed,
    /// The outcome of [`Job::Apply`], or of a [`Job::Scrub`] that has failed.
    Stepped {
        /// What the host has now. `None`: it has no store, or a damaged one.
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
    /// Stop following. With `Ok` the store is at the moment of the goal, and may be promoted.
    End(Result<Progress, Refusal>),
}

/// What the operator is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// This base is being fetched for a new store.
    Base(FileName),
    /// The store is at the moment of this time.
    Moment(u64),
    /// Something has failed, and the text says what.
    Trouble(String),
}

/// Why a follower has ended without a moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No whole moment until the goal's time has arrived.
    NoMoment,
    /// The store has begun to apply the moment of this time, and a file of it is lost.
    Torn(u64),
    /// The store is at the moment of this time, and the history may have a later one.
    Behind(u64),
    /// A step has failed.
    Step(StepError),
}

/// The state of a standby folder, for monitors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    /// The time of the moment that is applied.
    pub applied_ms: Option<u64>,
    /// The time of the newest moment that could be promoted without the history.
    pub fetched_ms: Option<u64>,
    /// The bytes of the fetched files that wait.
    pub waiting_len: u64,
}
