//! Runs a history's recorder (continuous backup) beside any workload (R128 to R135).
//! `simulate --history` turns it on.
//!
//! | file | what it has |
//! |---|---|
//! | `plan` | the recorder's tiny limits, and the workloads that `--history` draws from |
//! | `recorder` | the host of the production [`history::Recorder`], and its faults |
//! | `folder` | the recorder's folder, where it may die between two writes |
//! | `servers` | what a server's host does with a request |
//! | `takers` | the host of the production [`cluster::history::Taker`] |
//! | `restore_point_checks` | the checks of the restore points in the folder |
//! | `chain_checks` | why a chain may end, and that a new restore point follows the faults |
//!
//! Each restore point is restored from each of its bases (full copies), and compared with what was
//! committed at its instant. No commit may wait over 50 ms for a snapshot. A chain of increments
//! may end only if a slot's tombstone floor has passed the lsn that the recorder has saved (R132),
//! or a slot may have lost records (R133). An eighth of the seeds run on the real engine.
//!
//! In the scenario `history`, a server joins and leaves for a minute while syncs take 9 ms, and the
//! newest restore point must stay younger than 20 s.
//!
//! **Owns** the recorder, its folder, and the requests in flight.
//!
//! **May call** `hosts/` to step servers and read their disks, `check/` for the committed records,
//! and `faults/` for the kinds of restarts.

mod chain_checks;
mod folder;
mod plan;
mod recorder;
mod restore_point_checks;
mod servers;
mod takers;

use std::collections::BTreeMap;

use fastrand::Rng;

use crate::hosts::network::delay;
use crate::plan::Plan;
use crate::queue::Nanos;
use crate::world::World;
use chain_checks::Chains;
pub use plan::RecorderPlan;
pub use recorder::Happening;
use recorder::RecorderHost;
use restore_point_checks::RestorePoints;
use servers::Task;
use takers::Taking;

/// The recorder, and all work in progress for it.
#[derive(Debug)]
pub struct Recording {
    plan: RecorderPlan,
    rng: Rng,
    host: RecorderHost,
    /// The work that waits at servers.
    tasks: Vec<Option<Task>>,
    /// The snapshots that are being taken, by id.
    takings: BTreeMap<u64, Taking>,
    /// The latest time until which each server may stay paused for a snapshot.
    paused_until: BTreeMap<usize, Nanos>,
    restore_points: RestorePoints,
    chains: Chains,
}

impl Recording {
    pub fn new(plan: &Plan) -> Self {
        Self {
            plan: plan.recorder.unwrap_or_default(),
            rng: plan.rng(128),
            host: RecorderHost::default(),
            tasks: Vec::new(),
            takings: BTreeMap::new(),
            paused_until: BTreeMap::new(),
            restore_points: RestorePoints::default(),
            chains: Chains::default(),
        }
    }

    /// Returns the instant of the newest restore point.
    pub fn restorable_at(&self) -> Option<Nanos> {
        self.restore_points.restorable.map(|newest| newest.at)
    }
}

impl World {
    /// Draws how long a message takes, without disturbing the network's random numbers.
    fn history_delay(&mut self) -> Nanos {
        delay(&mut self.recording.rng, self.net.slow > 0)
    }
}
