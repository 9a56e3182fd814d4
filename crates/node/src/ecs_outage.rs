//! Logs why there is no connection to the ECS, without repeating it at every attempt.
//!
//! A server tries to connect several times a second, and can run for days without an ECS (P4: reads and writes do not need it). So
//! a reason is logged when it is new, and again every [`REPEAT_AFTER`]. If the ECS refuses this server, the next attempt waits
//! longer, because the ECS logs each refusal too.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crate::ecs_address::EcsAddress;

/// Pause between two attempts to reach the ECS.
const RETRY: Duration = Duration::from_millis(150);

/// The same after a refusal, which only a person can resolve.
const RETRY_REFUSED: Duration = Duration::from_secs(2);

/// Pause between two equal log lines.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// The reason last logged for having no connection to the ECS.
#[derive(Debug)]
pub(crate) struct EcsOutage {
    address: EcsAddress,
    last_logged: Mutex<Option<(String, Instant)>>,
    /// Whether the ECS refused the last attempt.
    is_refused: AtomicBool,
}

impl EcsOutage {
    /// Returns the state before anything was logged.
    pub(crate) fn new(address: EcsAddress) -> Self {
        Self { address, last_logged: Mutex::default(), is_refused: AtomicBool::new(false) }
    }

    /// Logs that the ECS cannot be reached.
    pub(crate) fn log_unreachable(&self, error: &impl std::fmt::Display) {
        self.is_refused.store(false, Ordering::Relaxed);
        self.log(log::Level::Warn, &format!("cannot be reached: {error}; retrying"));
    }

    /// Logs that the ECS refuses this server.
    pub(crate) fn log_refused(&self, error: &impl std::fmt::Display) {
        self.is_refused.store(true, Ordering::Relaxed);
        self.log(log::Level::Warn, &format!("refuses this server: {error}; retrying"));
    }

    /// Logs that the address belongs to the ECS of another cluster.
    pub(crate) fn log_other_cluster(&self) {
        self.is_refused.store(true, Ordering::Relaxed);
        self.log(
            log::Level::Error,
            "is that of another cluster, perhaps with an empty folder (see `ecs rebuild`); this server continues without it",
        );
    }

    /// Logs that the ECS accepted a connection and does not answer.
    pub(crate) fn log_silent(&self) {
        self.log(log::Level::Warn, "accepted a connection and does not answer; retrying");
    }

    /// Logs a problem with the ECS. `why` follows its address.
    fn log(&self, level: log::Level, why: &str) {
        if self.is_news(why, Instant::now()) {
            log::log!(level, "the ECS at {} {why}", self.address.as_given());
        }
    }

    /// Returns how long to wait before the next attempt.
    pub(crate) fn retry_delay(&self) -> Duration {
        if self.is_refused.load(Ordering::Relaxed) { RETRY_REFUSED } else { RETRY }
    }

    /// Logs that the ECS is connected, if a problem was logged before.
    pub(crate) fn log_connected(&self) {
        self.is_refused.store(false, Ordering::Relaxed);
        if self.last_logged().take().is_some() {
            log::info!("connected to the ECS at {}", self.address.as_given());
        }
    }

    fn is_news(&self, why: &str, now: Instant) -> bool {
        let mut last_logged = self.last_logged();
        let is_old = last_logged.as_ref().is_some_and(|(last, at)| {
            last == why && now.saturating_duration_since(*at) < REPEAT_AFTER
        });
        if !is_old {
            *last_logged = Some((why.to_owned(), now));
        }
        !is_old
    }

    fn last_logged(&self) -> MutexGuard<'_, Option<(String, Instant)>> {
        self.last_logged.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reason_is_told_when_it_is_new_and_again_after_a_while() {
        let outage = EcsOutage::new("127.0.0.1:1".parse().unwrap());
        let now = Instant::now();
        assert!(outage.is_news("sleeps", now));
        assert!(!outage.is_news("sleeps", now + REPEAT_AFTER - Duration::from_millis(1)));
        assert!(outage.is_news("sleeps", now + REPEAT_AFTER));
        assert!(outage.is_news("talks", now + REPEAT_AFTER));
        outage.log_refused(&"it sleeps");
        assert_eq!(outage.retry_delay(), RETRY_REFUSED);
        outage.log_connected();
        assert_eq!(outage.retry_delay(), RETRY);
        assert!(outage.is_news("talks", now + REPEAT_AFTER));
    }
}
