//! Load metrics in the cluster's status: the requests of a database, and the resource use of a
//! server.

use serde::{Deserialize, Serialize};

/// The status warns once this percentage of a limit or a quota is used.
pub(super) const WARNING_PERCENT: u64 = 80;

/// Returns `used` as a percentage of `max`. If `max` is zero, any use counts as 100 %.
pub(super) fn percent_of(used: u64, max: u64) -> u64 {
    let all_or_none = if used > 0 { 100 } else { 0 };
    let percent = (u128::from(used) * 100).checked_div(max.into()).unwrap_or(all_or_none);
    percent.try_into().unwrap_or(u64::MAX)
}

/// Counts the requests and events in a set of databases over some period (R124).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Activity {
    /// The commands that Redis clients have sent.
    pub requests: u64,
    /// The total time that connections have waited for these commands.
    pub request_us: u64,
    /// The requests with which client libraries set up or check a connection, such as `HELLO`.
    pub handshakes: u64,
    /// The replies that were errors, except the errors that client libraries expect when they probe
    /// for features (R165).
    pub errors: u64,
    /// The commands that were added to the slow log.
    pub slow_commands: u64,
    /// The total time that the slow commands took.
    pub slow_us: u64,
    /// The commands and logins that were refused because of a limit or a quota.
    pub refusals: u64,
    /// The keys that were evicted.
    pub evictions: u64,
}

impl Activity {
    /// How many seconds the fields named `recent` cover.
    pub const RECENT_S: u64 = 10;

    /// Converts a count from a `recent` field into a rate per second.
    #[must_use]
    pub fn per_second(recent_count: u64) -> f64 {
        recent_count as f64 / Self::RECENT_S as f64
    }

    /// Returns whether more than half of the requests have failed. Handshakes are left out, because
    /// a client that connects for each request sends more of them than of anything else.
    pub(super) fn has_mostly_failed(&self) -> bool {
        self.errors > self.requests.saturating_sub(self.handshakes) / 2
    }

    /// Adds the counts in `more`, which come from other databases or from another server.
    pub fn add(&mut self, more: &Self) {
        for (sum, count) in [
            (&mut self.requests, more.requests),
            (&mut self.request_us, more.request_us),
            (&mut self.handshakes, more.handshakes),
            (&mut self.errors, more.errors),
            (&mut self.slow_commands, more.slow_commands),
            (&mut self.slow_us, more.slow_us),
            (&mut self.refusals, more.refusals),
            (&mut self.evictions, more.evictions),
        ] {
            *sum = sum.saturating_add(count);
        }
    }
}

/// A server's memory and connections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ServerUse {
    /// The memory that the server's process uses, if the operating system reports it.
    pub memory_bytes: Option<u64>,
    /// The server's memory limit.
    pub max_memory_bytes: Option<u64>,
    /// The server's open connections.
    pub connections: u64,
    /// The server's connection limit.
    pub max_connections: u64,
    /// Whether the server has recently refused a connection because it had too many.
    pub is_refusing: bool,
}

impl ServerUse {
    /// Returns a warning if the server at `address` is at or near its connection limit.
    #[must_use]
    pub fn warning(&self, address: &str) -> Option<String> {
        let Self { connections, max_connections, is_refusing, .. } = *self;
        let advice = "`kvclient app list` and CLIENT LIST show whose they are";
        if is_refusing {
            return Some(format!(
                "{address} is at its limit of connections, and refuses new ones: {advice}"
            ));
        }
        let is_near = percent_of(connections, max_connections) >= WARNING_PERCENT;
        (max_connections > 0 && is_near).then(|| {
            format!(
                "{address} has {connections} of at most {max_connections} connections: {advice}"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_begins_when_a_server_uses_80_percent_of_its_connections() {
        let warning = |connections, is_refusing| {
            ServerUse { connections, max_connections: 100, is_refusing, ..ServerUse::default() }
                .warning("a:1")
        };
        assert_eq!(warning(79, false), None);
        assert!(warning(80, false).unwrap().starts_with("a:1 has 80 of at most 100 connections"));
        assert!(warning(3, true).unwrap().starts_with("a:1 is at its limit of connections"));
    }
}
