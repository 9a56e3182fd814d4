//! Logs the servers to which this server should replicate, but cannot connect.
//!
//! Short failures are normal, because servers are restarted. A failure that lasts for [`LOG_AFTER`]
//! is logged with the address, and again every [`REPEAT_AFTER`]. The usual cause is an
//! `--advertise` address that other servers cannot reach.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use cluster::ServerId;

/// How long a server must be unreachable before this is logged: longer than a crashed server
/// remains a member.
const LOG_AFTER: Duration = Duration::from_secs(5);

/// Pause between two log lines about the same server.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// After this time without a failed attempt, the next failure counts as a new outage.
const FORGET_AFTER: Duration = Duration::from_secs(10);

/// The servers that cannot be reached.
#[derive(Debug, Default)]
pub(crate) struct UnreachablePeers {
    servers: Mutex<BTreeMap<ServerId, Outage>>,
}

#[derive(Debug)]
struct Outage {
    since: Instant,
    failed_at: Instant,
    logged_at: Option<Instant>,
}

impl UnreachablePeers {
    /// Records that a connection could not be made.
    pub(crate) fn note_failure(&self, to: ServerId, address: &str, error: &impl Display) {
        if self.must_log(to, Instant::now()) {
            log::warn!(
                "cannot reach server {to} at {address}, so it gets no copies from this one: {error}; check its --advertise address"
            );
        }
    }

    /// Records that a connection was made.
    pub(crate) fn note_connected(&self, to: ServerId) {
        let outage = self.servers.lock().unwrap_or_else(PoisonError::into_inner).remove(&to);
        if outage.is_some_and(|outage| outage.logged_at.is_some()) {
            log::info!("server {to} can be reached again");
        }
    }

    /// Records a failure, and returns whether to log it.
    fn must_log(&self, to: ServerId, now: Instant) -> bool {
        let mut servers = self.servers.lock().unwrap_or_else(PoisonError::into_inner);
        servers.retain(|_, outage| now.duration_since(outage.failed_at) < FORGET_AFTER);
        let first = Outage { since: now, failed_at: now, logged_at: None };
        let outage = servers.entry(to).or_insert(first);
        outage.failed_at = now;
        let is_due = match outage.logged_at {
            Some(at) => now.duration_since(at) >= REPEAT_AFTER,
            None => now.duration_since(outage.since) >= LOG_AFTER,
        };
        if is_due {
            outage.logged_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_server_is_logged_after_a_while_and_again_every_minute() {
        let (peers, start, server) = (UnreachablePeers::default(), Instant::now(), ServerId(1));
        let told: Vec<u64> = (0..=130)
            .filter(|second| peers.must_log(server, start + Duration::from_secs(*second)))
            .collect();
        assert_eq!(told, [5, 65, 125]);
        peers.note_connected(server);
        assert!(!peers.must_log(server, start + Duration::from_secs(131)), "it is counted anew");
    }

    #[test]
    fn failures_that_are_far_apart_are_not_logged() {
        let (peers, start) = (UnreachablePeers::default(), Instant::now());
        for minute in 0..10 {
            assert!(!peers.must_log(ServerId(1), start + minute * Duration::from_secs(60)));
        }
    }
}
