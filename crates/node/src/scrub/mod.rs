//! The scrub: reads all files of a server at a limited rate, so that damage is repaired while other
//! copies are still intact (R82). One reading of all files is a *pass*.
//!
//! | file | what it does |
//! |---|---|
//! | `schedule` | decides when a pass begins and where it goes on, and stores that |
//! | `passes` | the thread `scrub`, which reads the files |
//! | `findings` | logs the damage that any thread has found, and its repair |
//! | `notices` | logs what the state machine finds out about copies |
//! | `report` | the metrics for `info` and `cluster verify` |
//!
//! **Owns** the file `scrub` in the data folder, and the progress of the running pass.
//!
//! **May call** `storage/` to write the metadata again; `host/` to have copies compared or
//! renewed; `metrics/` for the times of syncs.

mod findings;
mod notices;
pub(crate) mod passes;
pub(crate) mod report;
mod schedule;

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How often and how fast a server reads all its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubSettings {
    /// The time between the beginnings of two passes. With `None`, a pass runs only on an
    /// operator's command.
    pub interval: Option<Duration>,
    /// Bytes that a pass reads in a second.
    pub rate: u64,
}

/// The settings and progress of a server's scrub.
#[derive(Debug)]
pub(crate) struct Scrub {
    dir: PathBuf,
    settings: ScrubSettings,
    progress: Mutex<Progress>,
}

/// The scrub's progress, as other threads see it.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// Whether an operator has asked for a full pass that has not begun yet.
    is_requested: bool,
    is_running: bool,
    /// The bytes that the current or last pass has read.
    done_len: u64,
    /// The bytes that the pass has to read in all.
    total_len: u64,
    /// The files that the current or last pass could not read or rewrite, for a reason other than
    /// damage.
    failed_count: usize,
    /// The bytes that all passes since the server's start have read.
    scrubbed_len: u64,
    /// When the last pass ended, in seconds since 1970-01-01 UTC.
    ended_at_s: Option<u64>,
}

impl Scrub {
    pub(crate) fn new(dir: PathBuf, settings: ScrubSettings) -> Self {
        Self { dir, settings, progress: Mutex::default() }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
