//! Decides whether a stopping server must still wait for a worker (R58).
//!
//! Celery records a popped job on another connection, and drops the job if that connection is
//! closed during the request. So a stopping server waits briefly after each pop. A worker that
//! blocks again, or disconnects, has dealt with its last job.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How long a worker has to record a job. A stopping server cannot wait until the job is done.
const RECORD_TIME_MAX: Duration = Duration::from_secs(3);

/// When a connection's last blocking command got an element. All clones share the same time.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastPop(Arc<Mutex<Option<Instant>>>);

impl LastPop {
    fn popped_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn note_pop(&self, now: Instant) {
        *self.popped_at() = Some(now);
    }

    pub(crate) fn note_next_wait(&self) {
        *self.popped_at() = None;
    }

    pub(crate) fn may_be_unrecorded(&self, now: Instant) -> bool {
        self.popped_at().is_some_and(|at| now < at + RECORD_TIME_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shutdown_waits_for_a_worker_until_it_blocks_again_or_times_out_r58() {
        let start = Instant::now();
        let pop = LastPop::default();
        let listed = pop.clone();
        assert!(!listed.may_be_unrecorded(start));
        pop.note_pop(start);
        assert!(listed.may_be_unrecorded(start + RECORD_TIME_MAX - Duration::from_millis(1)));
        assert!(!listed.may_be_unrecorded(start + RECORD_TIME_MAX));
        pop.note_next_wait();
        assert!(!listed.may_be_unrecorded(start));
    }
}
