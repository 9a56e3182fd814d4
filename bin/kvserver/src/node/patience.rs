//! How long a Redis command waits for its outcome.
//!
//! A time limit that is over makes the outcome *unknown*. That is right when a server has failed and
//! nobody replaces it. It is wrong when the cluster is only slow, because the outcome will come. So
//! limits count from the last moment at which this server and all its peers made progress.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cluster::Time;

use super::clock;

/// When the cluster last made progress.
#[derive(Debug, Default)]
pub(super) struct Progress(AtomicU64);

/// The time limit of one wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience<'a> {
    progress: &'a Progress,
    begun_at: Instant,
    limit: Duration,
}

impl Progress {
    /// Records that all is well now.
    pub(super) fn note(&self, now: Time) {
        self.0.store(now.0, Ordering::Relaxed);
    }

    /// Begins a wait that may last for `limit` without progress.
    pub(super) fn allow(&self, limit: Duration) -> Patience<'_> {
        Patience { progress: self, begun_at: Instant::now(), limit }
    }
}

impl Patience<'_> {
    /// The longest wait of all, in case a server that is no peer has failed. Hardly any client waits longer.
    const WAIT_MAX: Duration = Duration::from_secs(30);

    /// Returns how long the wait has lasted.
    pub(super) fn waited(&self) -> Duration {
        self.begun_at.elapsed()
    }

    /// Returns how much longer to wait before asking again; zero if the time is over.
    pub(super) fn left(&self) -> Duration {
        let waited = self.waited();
        let troubled = clock::now().since(Time(self.progress.0.load(Ordering::Relaxed)));
        self.limit.saturating_sub(waited.min(troubled)).min(Self::WAIT_MAX.saturating_sub(waited))
    }
}
