//! Compaction: on an operator's request, removes from this server's files everything that was
//! deleted, replaced or expired before the request (R187). Data that a guarantee still depends on
//! is never removed early. Instead the compaction waits until that data is no longer needed (R188).
//!
//! | file | what it does |
//! |---|---|
//! | `mod` | takes requests, and reports the progress |
//! | `stages` | the thread `compact`, which waits until deleted data may go, and then starts the merges |
//! | `peers` | what a compaction asks of the other servers, and their answers |
//! | `folder` | finds the files that a merge does not free |
//!
//! **Owns** the requests for compactions, and the progress of the running one.
//!
//! **May call** `host/` for the state machine, `peer/` for broadcasts, `storage/` for what the
//! sweeper has left, and `metrics/` for the folders that were set aside.

mod folder;
mod peers;
pub(crate) mod stages;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster::Feature;
use crossbeam_channel::{Receiver, Sender, bounded};
use serde::{Deserialize, Serialize};

use crate::node::Node;

/// What a compaction is doing. The stages follow each other in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CompactionStage {
    /// Waiting until this server's copies contain all acknowledged writes.
    Writes,
    /// Waiting until the sweeper has deleted unused pages and expired fields.
    Sweep,
    /// Waiting until no server can need the expired values and the stored replies.
    Expiry,
    /// Waiting until no server and no recorder can need the tombstones.
    Tombstones,
    /// Merging all data files.
    Merges,
    /// No compaction runs.
    #[default]
    Idle,
}

/// The progress of a server's compactions, and the result of the last one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CompactionReport {
    /// A number that changes when the server restarts, which ends a compaction.
    pub run_id: u64,
    /// How many compactions were requested since the server's start.
    pub requested_count: u64,
    /// How many of the requests have been served. One compaction serves all requests that arrived
    /// before it began.
    pub ended_count: u64,
    /// What the running compaction is doing.
    pub stage: CompactionStage,
    /// The bytes of the files that the current pass of merges has yet to read.
    pub left_bytes: u64,
    /// A number that rises when the server receives a copy of a slot. Such a copy may bring deleted
    /// data from a server that has not compacted yet.
    pub created_slot_count: u64,
    /// What the last compaction has left in the folder, and why.
    pub problems: Vec<String>,
}

/// The cluster's format level is too low for compactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a compaction needs format level 10; `kvclient cluster status` shows the level")]
pub struct CompactionRefused;

/// The state of a server's requested and running compactions.
#[derive(Debug)]
pub(crate) struct Compactions {
    progress: Mutex<Progress>,
    /// Wakes the thread `compact`.
    wake: Sender<()>,
    woken: Receiver<()>,
    commit_marks: Mutex<peers::CommitMarks>,
}

#[derive(Debug, Default)]
struct Progress {
    requested_count: u64,
    ended_count: u64,
    stage: CompactionStage,
    problems: Vec<String>,
}

impl Default for Compactions {
    fn default() -> Self {
        let (wake, woken) = bounded(1);
        Self { progress: Mutex::default(), wake, woken, commit_marks: Mutex::default() }
    }
}

impl Compactions {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn request(&self) {
        self.progress().requested_count += 1;
        // If the channel is full, the thread is being woken already.
        self.wake.try_send(()).unwrap_or_default();
    }
}

impl Node {
    /// Requests a compaction of this server. If a compaction is running, the new one begins after
    /// it.
    ///
    /// # Errors
    /// The cluster's format level is too low, so other servers may not understand a compaction's
    /// questions.
    pub fn request_compaction(&self) -> Result<(), CompactionRefused> {
        if !self.map().allows(Feature::Compaction) {
            return Err(CompactionRefused);
        }
        self.compactions.request();
        Ok(())
    }

    /// Requests a compaction of each server that can be reached.
    ///
    /// # Errors
    /// As [`request_compaction`](Self::request_compaction).
    pub fn request_all_compactions(self: &Arc<Self>) -> Result<(), CompactionRefused> {
        self.request_compaction()?;
        peers::request_compactions(self);
        Ok(())
    }

    /// Returns whether a compaction is requested or running.
    pub fn is_compacting(&self) -> bool {
        let progress = self.compactions.progress();
        progress.ended_count < progress.requested_count
    }

    /// Returns whether the last compaction has reported a problem, so that old data may be left.
    pub fn has_compaction_failed(&self) -> bool {
        !self.compactions.progress().problems.is_empty()
    }

    /// Returns the progress of this server's compactions.
    pub fn compaction_report(&self) -> CompactionReport {
        let left_bytes = self.store.compaction_status().left_len;
        let created_slot_count = self.store.created_slot_count();
        let progress = self.compactions.progress();
        CompactionReport {
            run_id: self.run_id,
            requested_count: progress.requested_count,
            ended_count: progress.ended_count,
            stage: progress.stage,
            left_bytes,
            created_slot_count,
            problems: progress.problems.clone(),
        }
    }
}
