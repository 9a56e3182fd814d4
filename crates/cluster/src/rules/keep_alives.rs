//! How often a server contacts the ECS when it has nothing to report.
//!
//! A server sends such a keep-alive once a second. In clusters of more than 100 servers it sends
//! them less often, so that the ECS gets at most a hundred per second. The ECS then also waits
//! longer before it regards a server as absent.

use std::time::Duration;

/// The shortest time between two keep-alives of a server.
const EVERY_MIN: Duration = Duration::from_secs(1);
/// In large clusters, the interval at which the ECS receives keep-alives from all servers together.
const STEP: Duration = Duration::from_millis(10);
/// How many keep-alives in a row may be lost or late before a server counts as absent.
const LOST_COUNT_MAX: u32 = 3;

/// Returns how often one of `server_count` servers contacts the ECS when it has nothing to report.
pub(crate) fn keep_alive_every(server_count: usize) -> Duration {
    let count = u32::try_from(server_count).unwrap_or(u32::MAX);
    STEP.saturating_mul(count).max(EVERY_MIN)
}

/// Returns how much longer the ECS waits for a silent server in a cluster of `server_count` than in
/// a small cluster, before it counts the server as absent.
pub(crate) fn patience(server_count: usize) -> Duration {
    (keep_alive_every(server_count) - EVERY_MIN) * LOST_COUNT_MAX
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_servers_together_send_at_most_a_hundred_keep_alives_a_second() {
        for (count, seconds) in [(0, 1), (1, 1), (3, 1), (100, 1), (300, 3), (1000, 10), (4096, 40)]
        {
            let every = keep_alive_every(count);
            assert_eq!(every.as_secs(), seconds, "{count} servers");
            assert!(count as f64 / every.as_secs_f64() <= 100.0, "{count} servers");
        }
    }

    #[test]
    fn the_absence_timeout_grows_only_in_large_clusters_to_three_keep_alives() {
        let (missed, usual) = (|count| usual_after() + patience(count), usual_after());
        assert_eq!([missed(0), missed(3), missed(100)], [usual; 3]);
        for count in [101, 300, 1000, 4096] {
            assert!(missed(count) >= keep_alive_every(count) * LOST_COUNT_MAX, "{count} servers");
        }
    }

    fn usual_after() -> Duration {
        crate::coordinator::Settings::default().unseen_after
    }
}
