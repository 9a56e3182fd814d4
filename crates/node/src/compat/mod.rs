//! Released functions that the servers no longer call.
//!
//! **Owns** nothing.
//!
//! **May call** `host/` and `request/`.

use std::time::Duration;

use crate::clock;
use crate::node::Node;
use crate::request::batch::Batch;

/// Pause between two checks whether votes are resolved: a fraction of a sync.
const VOTE_CHECK_EVERY: Duration = Duration::from_micros(200);

impl Node {
    /// Waits until the changes of transactions whose clients may have been answered are published here.
    #[deprecated(note = "use `begin_lists`, which also waits for reconciliation and renewals")]
    pub fn await_votes(&self) {
        let at = clock::now();
        while self.inspect(|core| core.machine().has_vote_from_before(at, clock::now())) {
            clock::sleep(VOTE_CHECK_EVERY);
        }
    }

    /// Waits for a batch until the cluster has made no progress for `limit`.
    #[deprecated(note = "wait for the batch, and ask `has_timed_out`")]
    pub fn wait_patiently(&self, batch: &Batch, limit: Duration) {
        let since = clock::now();
        while !batch.wait(limit / 8) && !self.has_timed_out(since, limit) {}
    }
}
