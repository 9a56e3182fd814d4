//! How long the connections of each protocol may be idle.
//!
//! Redis never closes an idle connection, so its clients' pools do not expect a timeout. Clients of
//! the line protocol do expect one, which frees the threads of connections that an application has
//! leaked. `--idle-timeout-s` sets both timeouts. TCP keepalive detects dead peers either way.

use std::time::Duration;

/// Default for the line protocol: longer than the idle periods of connection pools.
const LINES_DEFAULT: Duration = Duration::from_secs(300);

/// The idle timeouts; `None` means no timeout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdleTimeouts {
    /// For clients of the line protocol.
    pub lines: Option<Duration>,
    /// For Redis clients, and for a connection that has sent nothing yet and so may belong to one.
    pub redis: Option<Duration>,
}

impl IdleTimeouts {
    /// Returns the timeouts for this value of `--idle-timeout-s`.
    #[must_use]
    pub fn new(flag: Option<Duration>) -> Self {
        let redis = flag.filter(|timeout| !timeout.is_zero());
        Self { lines: if flag.is_some() { redis } else { Some(LINES_DEFAULT) }, redis }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_flag_limits_redis_clients_and_zero_lifts_both_limits() {
        for (flag, lines, redis) in
            [(None, Some(300), None), (Some(7), Some(7), Some(7)), (Some(0), None, None)]
        {
            let [flag, lines, redis] = [flag, lines, redis].map(|s| s.map(Duration::from_secs));
            assert_eq!(IdleTimeouts::new(flag), IdleTimeouts { lines, redis });
        }
    }
}
