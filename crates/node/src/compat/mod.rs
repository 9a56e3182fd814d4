//! Released functions, traits and names that the servers no longer use, and what only lower format
//! levels need.
//!
//! **Owns** nothing.
//!
//! **May call** `host/` and `request/`.

pub(crate) mod ring_pages;
pub(crate) mod routable;

use std::time::Duration;

use crate::clock;
use crate::node::Node;
use crate::request::outcomes::Outcomes;
pub use crate::request::outcomes::{OperationOutcome as Outcome, Outcomes as Batch};
use crate::request::server::spans_slots;

/// Pause between two checks whether votes are resolved: a fraction of a sync.
const VOTE_CHECK_EVERY: Duration = Duration::from_micros(200);

impl Node {
    /// Waits until the changes of transactions whose clients may have been answered are published
    /// here.
    #[deprecated(note = "use `begin_lists`, which also waits for reconciliation and renewals")]
    pub fn await_votes(&self) {
        let at = clock::now();
        while self.inspect(|core| core.machine().has_vote_from_before(at, clock::now())) {
            clock::sleep(VOTE_CHECK_EVERY);
        }
    }

    /// Returns whether no single primary can execute a request that names these keys.
    #[deprecated(note = "the servers choose a request's way with `execution::choose`")]
    pub fn is_spanning<'k>(&self, keys: impl Iterator<Item = &'k [u8]>, may_leave: bool) -> bool {
        !self.is_standalone() && (!may_leave || spans_slots(self, keys))
    }

    /// Waits for a batch until the cluster has made no progress for `limit`.
    #[deprecated(note = "wait for the batch, and ask `has_timed_out`")]
    pub fn wait_patiently(&self, batch: &Outcomes, limit: Duration) {
        let since = clock::now();
        while !batch.wait(limit / 8) && !self.has_timed_out(since, limit) {}
    }
}
