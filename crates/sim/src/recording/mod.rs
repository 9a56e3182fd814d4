//! A recorder beside any workload, which keeps a history of the cluster (R128 to R135):
//! `simulate --history`.
//!
//! | file | what it has |
//! |---|---|
//! | `plan` | the recorder's tiny limits, and the workloads that `--history` draws from |
//! | `recorder` | the host of the shipped [`history::Recorder`], and its faults |
//! | `folder` | its folder, in the middle of whose writes it may die |
//! | `servers` | what a server's host does with a request |
//! | `takers` | the host of the shipped [`cluster::history::Taker`] |
//! | `moment_checks` | what must hold of the moments in the folder |
//! | `chain_checks` | why a chain may end, and that a new moment comes after the faults |
//!
//! Each moment is restored from each of its bases, and compared with what was committed at its
//! instant. No commit may wait over 50 ms for a moment. A chain may end only if the floor has
//! passed the recorder's position (R132), or a slot may have lost records (R133). An eighth of the
//! seeds run on the real engine.
//!
//! In the scenario `history`, a server joins and leaves for a minute while syncs take 9 ms, and the
//! newest moment must stay younger than 20 s.
//!
//! **Owns** the recorder, its folder, and the requests under way.
//!
//! **May call** `hosts/` to step servers and read their disks, `check/` for the committed records,
//! and `faults/` for the kinds of restarts.

mod chain_checks;
mod folder;
mod moment_checks;
mod plan;
mod recorder;
mod servers;
mod takers;

use std::collections::BTreeMap;

use fastrand::Rng;

use crate::hosts::network::delay;
use crate::plan::Plan;
use crate::queue::Nanos;
use crate::world::World;
use chain_checks::Chains;
use moment_checks::Moments;
pub use plan::RecorderPlan;
pub use recorder::Happening;
use recorder::RecorderHost;
use servers::Task;
use takers::Taking;

/// The recorder, and all that is under way for it.
#[derive(Debug)]
pub struct Recording {
    plan: RecorderPlan,
    rng: Rng,
    host: RecorderHost,
    /// The work that waits at servers.
    tasks: Vec<Option<Task>>,
    /// The moments that are being taken, by their ids.
    takings: BTreeMap<u64, Taking>,
    /// Until when each server's pauses may last.
    paused_until: BTreeMap<usize, Nanos>,
    moments: Moments,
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
            moments: Moments::default(),
            chains: Chains::default(),
        }
    }

    /// Returns the instant of the newest moment that can be restored.
    pub fn restorable_at(&self) -> Option<Nanos> {
        self.moments.restorable.map(|newest| newest.at)
    }
}

impl World {
    /// Draws how long a message takes. It leaves the draws of the network alone.
    fn history_delay(&mut self) -> Nanos {
        delay(&mut self.recording.rng, self.net.slow > 0)
    }
}
