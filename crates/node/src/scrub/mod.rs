//! The scrub: reads all files of a server at a limited rate, so that damage is repaired while other
//! copies are still whole (R82).
//!
//! | file | what it does |
//! |---|---|
//! | `schedule` | decides when a pass begins and where it goes on, and stores that |
//! | `passes` | the thread `scrub`, which reads the files |
//! | `findings` | logs the damage that anybody has met, and its repair |
//! | `notices` | logs what the state machine finds out about copies |
//! | `renewals` | asks other servers about their damage, before a damaged copy is given up |
//! | `report` | what `info` and `cluster verify` are told |
//!
//! **Owns** the file `scrub` in the data folder, and the progress of the running pass.
//!
//! **May call** `storage/` to write the metadata again; `host/` to have copies compared or
//! renewed; `metrics/` for the times of syncs.

mod findings;
mod notices;
pub(crate) mod passes;
mod renewals;
pub(crate) mod report;
mod schedule;

use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How often and how fast a server reads all its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubSettings {
    /// The time from the beginning of a pass to that of the next. `None`: only on an operator's command.
    pub interval: Option<Duration>,
    /// Bytes that a pass reads in a second.
    pub rate: u64,
}

/// A server's scrub.
#[derive(Debug)]
pub(crate) struct Scrub {
    dir: PathBuf,
    settings: ScrubSettings,
    progress: Mutex<Progress>,
}

/// What other threads know of the scrub.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// Whether an operator has asked for a pass from the first file on, and that has not begun.
    is_requested: bool,
    is_running: bool,
    /// The bytes that the last pass has read, and those that it had to read.
    done_len: u64,
    total_len: u64,
    /// The files that the last pass could not open.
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
