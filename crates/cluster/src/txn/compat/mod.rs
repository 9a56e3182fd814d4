//! The released way to run a transaction's update, without waiting for records.
//!
//! **Owns** nothing.
//!
//! **May call** the coordinator and its run.

use hashring::Ring;

use super::event::{Need, Supply};
pub use super::event::{TxnAction as Action, TxnEvent as Event, TxnView as View};
use super::machine::Transaction;
use super::run::{CopyCheck, Ran, RunHost, Runner};
use super::steps::{Answer, Read};
use crate::map::Map;
use crate::types::SlotId;
use crate::update::Compute;

/// A host that has no copy, and cannot wait.
struct NoHost;

impl RunHost for NoHost {
    fn read_copy(&mut self, _: SlotId, _: &Read, _: CopyCheck) -> Option<Answer> {
        None
    }

    fn wait(&mut self, need: Need) -> Option<Supply> {
        match need {
            Need::Records { .. } => None,
            Need::Memory(_) | Need::Time => {
                Some(Supply { found: Vec::new(), claimed_len: usize::MAX })
            }
        }
    }
}

impl Runner {
    /// Runs an update, whose operation names the transaction's first key.
    pub fn run(self, compute: &dyn Compute, ring: &Ring, host: &mut dyn RunHost) -> Ran {
        let first = self.first_key.clone();
        self.run_with(ring, host, &mut |records| {
            compute.run(records.slot_of(&first), &first, records)
        })
    }
}

impl Transaction {
    /// Runs the update without waiting. Each page that it needs costs another attempt.
    #[deprecated(note = "use `begin_run`, whose run waits for what it needs")]
    #[must_use]
    pub fn run(&self, compute: &dyn Compute, map: &Map) -> Ran {
        self.runner(self.attempt.keys.clone()).run(compute, map.ring(), &mut NoHost)
    }
}
