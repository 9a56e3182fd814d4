//! A request of a Redis client as the member of a [group](cluster::execution::batch).

use std::fmt;
use std::sync::Arc;

use cluster::execution::batch::{BatchTime, Member};
use cluster::{Compute as _, Records};
use node::Routable as _;

use super::job::Job;

/// Tells any thread whether a client has gone.
#[derive(Clone)]
pub(super) struct EndWatch(pub(super) Arc<dyn Fn() -> bool + Send + Sync>);

impl fmt::Debug for EndWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EndWatch")
    }
}

/// A copy of a request, for the thread that leads its group.
#[derive(Debug)]
pub(super) struct GroupedJob {
    job: Job<'static>,
    /// All its runs draw the same random numbers (R60).
    seed: u64,
}

impl GroupedJob {
    pub(super) fn new(job: Job<'static>) -> Self {
        Self { job, seed: fastrand::u64(..) }
    }
}

impl Member for GroupedJob {
    fn byte_len(&self) -> usize {
        self.job.byte_len()
    }

    fn is_abandoned(&self) -> bool {
        self.job.blocked_client.as_ref().is_some_and(|EndWatch(has_ended)| has_ended())
    }

    fn fix_time(&mut self, time: BatchTime) {
        self.job.fix_batch_time(time);
    }

    fn run(&self, records: &mut dyn Records) -> Vec<u8> {
        let job = &self.job;
        job.run_apart(None, self.seed, || job.run(job.command.slot, job.key(), records))
    }
}
