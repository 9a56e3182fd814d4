//! Makes most writes to the pinned slots appear to come through one server, and later through
//! another, so that their primaries move (R196).
//!
//! The other workloads spread their connections, and write too seldom to move a primary. This
//! workload only adds to a server's write counts. The other workloads then experience the
//! hand-overs.

use std::time::Duration;

use cluster::coordinator::WriteRounds;

use crate::plan::Plan;
use crate::queue::{MS, Nanos, What};
use crate::world::World;

/// How often the busy server counts writes, and how often servers report their counts.
pub const COUNT_EVERY: Nanos = 50 * MS;

/// The number of writes that are counted each time. It is far more than all real clients send in
/// `COUNT_EVERY`.
pub const WRITE_COUNT: u32 = 1_000;

/// The length of a round, in which writes are counted. It is so short that a run has time for
/// several changes of primary.
pub const ROUND: Nanos = 300 * MS;

/// At each count, another server becomes the busy one with a chance of one in this number. That
/// happens about every five rounds.
const CHANGE_ONE_IN: u8 = 30;

impl Plan {
    /// Returns this plan with a busy server, to which the pinned slots' primaries move within a
    /// second.
    #[must_use]
    pub fn with_busy_servers(mut self) -> Self {
        self.has_busy_servers = true;
        self.settings.write_rounds =
            WriteRounds { length: Duration::from_nanos(ROUND), ..WriteRounds::default() };
        self
    }

    /// Returns how often servers report their writes. In plans without a busy server they never do,
    /// so that the reports do not change the runs of seeds that are known to find a defect.
    pub(crate) fn write_report_every(&self) -> Duration {
        if self.has_busy_servers { Duration::from_nanos(COUNT_EVERY) } else { Duration::MAX }
    }
}

impl World {
    /// Counts writes at the busy server, as long as the faults last.
    pub fn keep_busy(&mut self, node: usize) {
        if self.healed_at > 0 {
            return;
        }
        self.count_writes(node, WRITE_COUNT);
        let is_changing = self.net_rng.u8(..CHANGE_ONE_IN) == 0;
        let node = if is_changing { self.net_rng.usize(..self.servers.len()) } else { node };
        self.queue.push(self.now + COUNT_EVERY, What::Busy { node });
    }

    /// Counts writes to each pinned slot at a server, if it runs.
    pub fn count_writes(&self, node: usize, count: u32) {
        let Some(machine) = &self.servers[node].machine else { return };
        for slot in machine.map().pinned_slots().iter() {
            machine.permits().write_counts().add(slot, count);
        }
    }
}
