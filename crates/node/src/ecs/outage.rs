//! Logs why there is no connection to a node of the ECS, without repeating it at every attempt.
//!
//! A server tries to connect several times a second, and can run for days without an ECS (P4: reads
//! and writes do not need it). So a reason is logged when it is new, and again every
//! [`REPEAT_AFTER`].

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::leader_search::{RETRY, RETRY_REFUSED};
use log::Level;

/// The minimum time between two identical log lines.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// The reason last logged for each address, and when.
type Reasons = BTreeMap<String, (String, Instant)>;

/// The reasons for having no connection to nodes of the ECS.
#[derive(Debug, Default)]
pub(crate) struct EcsOutage {
    last_logged: Mutex<Reasons>,
    /// Whether the last attempt was refused, in which case the next attempt waits longer.
    is_refused: AtomicBool,
}

impl EcsOutage {
    /// Logs that a node cannot be reached.
    pub(crate) fn log_unreachable(&self, address: &str, error: &impl Display) {
        self.is_refused.store(false, Ordering::Relaxed);
        self.log(Level::Warn, address, &format!("cannot be reached: {error}; retrying"));
    }

    /// Logs that a node refuses this server.
    pub(crate) fn log_refused(&self, address: &str, error: &impl Display) {
        self.is_refused.store(true, Ordering::Relaxed);
        self.log(Level::Warn, address, &format!("refuses this server: {error}; retrying"));
    }

    /// Logs that a node has no cluster yet, which may change at any time.
    pub(crate) fn log_no_cluster(&self, address: &str) {
        self.is_refused.store(false, Ordering::Relaxed);
        self.log(Level::Warn, address, "has no cluster yet (its log says why); retrying");
    }

    /// Logs that the address belongs to the ECS of another cluster.
    pub(crate) fn log_other_cluster(&self, address: &str) {
        self.log(
            Level::Error,
            address,
            "is that of another cluster, perhaps with an empty folder (see `ecs rebuild`); this server continues without it",
        );
    }

    /// Logs that a node belongs to an ECS that `ecs rebuild` has replaced.
    pub(crate) fn log_replaced(&self, address: &str) {
        self.log(Level::Error, address, "was replaced by `ecs rebuild`; this server ignores it");
    }

    /// Logs that a node does not know the format level of this server's map.
    pub(crate) fn log_old_program(&self, address: &str) {
        self.log(Level::Error, address, "is too old for this cluster's format level; upgrade it");
    }

    /// Logs that a node accepted a connection and does not answer.
    pub(crate) fn log_silent(&self, address: &str) {
        self.log(Level::Warn, address, "accepted a connection and does not answer; retrying");
    }

    fn log(&self, level: Level, address: &str, why: &str) {
        if self.must_log(address, why, Instant::now()) {
            log::log!(level, "the ECS at {address} {why}");
        }
    }

    /// Returns how long to wait before the next attempt.
    pub(crate) fn retry_delay(&self) -> Duration {
        if self.is_refused.load(Ordering::Relaxed) { RETRY_REFUSED } else { RETRY }
    }

    /// Logs that a node is connected, if a problem was logged before.
    pub(crate) fn log_connected(&self, address: &str) {
        self.is_refused.store(false, Ordering::Relaxed);
        if self.last_logged().remove(address).is_some() {
            log::info!("connected to the ECS at {address}");
        }
    }

    fn must_log(&self, address: &str, why: &str, now: Instant) -> bool {
        let mut last_logged = self.last_logged();
        let is_old = last_logged.get(address).is_some_and(|(last, at)| {
            last == why && now.saturating_duration_since(*at) < REPEAT_AFTER
        });
        if !is_old {
            last_logged.insert(address.to_owned(), (why.to_owned(), now));
        }
        !is_old
    }

    fn last_logged(&self) -> MutexGuard<'_, Reasons> {
        self.last_logged.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_logged_when_it_is_new_and_again_after_a_while() {
        let (outage, now) = (EcsOutage::default(), Instant::now());
        assert!(outage.must_log("a", "sleeps", now) && outage.must_log("b", "sleeps", now));
        assert!(!outage.must_log("a", "sleeps", now + REPEAT_AFTER - Duration::from_millis(1)));
        assert!(outage.must_log("a", "sleeps", now + REPEAT_AFTER));
        assert!(outage.must_log("a", "talks", now + REPEAT_AFTER));
        outage.log_refused("a", &"it sleeps");
        assert_eq!(outage.retry_delay(), RETRY_REFUSED);
        outage.log_connected("a");
        assert_eq!(outage.retry_delay(), RETRY);
        assert!(outage.must_log("a", "talks", now + REPEAT_AFTER));
    }
}
