//! Times and limits of gossip, with the reason for each.
//!
//! | | default | why |
//! |---|---|---|
//! | period | 200 ms | one probe each: a dead server is suspected after about two periods, as fast as leases end; each of ten idle servers sends 1.5 KB/s |
//! | probe time-out | 80 ms | many round trips on a local network, and time for the helpers within the period |
//! | helpers | 3 | SWIM's k: a lost message or one bad path does not lead to a suspicion |
//! | suspicion | 15 to 30 periods, times log10 of the members | at least 3 s: a pause of 2 s leads to a suspicion, but never to a declared death |
//! | last word | 400 ms | before a server declares a suspect dead, it pings it one last time |
//! | independent accusers that shorten it | 3 | Lifeguard's K |
//! | health | 0 to 8 | Lifeguard's S: a server in bad health probes up to nine times slower |
//! | transmissions of a rumour | 3 × log2 of the members | SWIM's λ log N: each rumour reaches all members with a probability of 1 − 1/N³ |
//! | message | 1,400 bytes | what one Ethernet frame carries |
//!
//! The bounds on suspicions, their shortening and the health score come from Lifeguard (Dadgar,
//! Phillips and Currey, 2018, sections IV.A to IV.C). The rest comes from SWIM (Das, Gupta and
//! Motivala, 2002, sections 3 and 4).

use std::time::Duration;

/// The most accusers that a suspicion names: the first, and [`CONFIRMATION_COUNT_MAX`] that confirm it. More would change nothing.
pub const ACCUSER_COUNT_MAX: usize = 4;

/// The number of confirmations at which a suspicion is shortest.
pub const CONFIRMATION_COUNT_MAX: usize = 3;

/// The most members: as many servers as the coordinator can register. Each takes about 300 bytes.
pub const MEMBER_COUNT_MAX: usize = 4096;

/// The most rumours in one message: as many of the shortest kind as fit into [`MESSAGE_LEN_MAX`].
pub const RUMOR_COUNT_MAX: usize = 32;

/// The most reports in one message: as many as fit into [`MESSAGE_LEN_MAX`].
pub const REPORT_COUNT_MAX: usize = 32;

/// The maximum length of a message's line, in bytes: an Ethernet frame without headers, minus a
/// margin.
pub const MESSAGE_LEN_MAX: usize = 1400;

/// The most pings that are relayed for other servers at the same time. Further requests are
/// answered with silence at once.
pub const RELAY_COUNT_MAX: usize = 64;

/// The most members that wait to be probed out of turn.
pub const URGENT_COUNT_MAX: usize = 8;

/// The most servers that a server reports as suspected by every peer. If there are more, the
/// reporting server itself is at fault.
pub const UNANIMOUS_SUSPECT_COUNT_MAX: usize = 64;

/// The worst health.
pub const HEALTH_MAX: u32 = 8;

/// Times and limits that can be configured.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The time between two probes that a healthy server sends.
    pub period: Duration,
    /// How long a probe waits for its answer before others are asked to help.
    pub probe_timeout: Duration,
    /// How many servers are asked to help.
    pub helper_count: usize,
    /// The shortest suspicion with up to ten members, in periods.
    pub suspicion_periods: u32,
    /// The longest suspicion, as a multiple of the shortest.
    pub suspicion_stretch: u32,
    /// How long a suspect has to answer the last ping, at the end of its suspicion.
    pub last_word: Duration,
    /// How often a rumour is sent, as a multiple of log2 of the member count.
    pub rumor_factor: u32,
    /// How many servers are told of a newer map immediately.
    pub news_count: usize,
    /// The minimum time between two announcements of a newer map by one server, however often the
    /// map changes.
    pub news_every: Duration,
    /// How long fetching a map may take before another server is asked.
    pub pull_timeout: Duration,
    /// The time between two reports of a server in a small cluster.
    pub report_every: Duration,
    /// The most reports per second of all servers together. In a larger cluster each server reports
    /// less often to keep within this rate.
    pub report_rate: u32,
    /// How often each server sends a report, in addition to log2 of the member count.
    pub report_factor: u32,
    /// The most bytes of reports in one message.
    pub report_len_max: usize,
    /// The time between two pings of members that are considered dead. These pings detect that a
    /// partition has healed.
    pub revive_every: Duration,
    /// If a tick is later than this, the process was paused.
    pub late_max: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        let period = Duration::from_millis(200);
        Self {
            period,
            probe_timeout: Duration::from_millis(80),
            helper_count: 3,
            suspicion_periods: 15,
            suspicion_stretch: 2,
            last_word: period * 2,
            rumor_factor: 3,
            news_count: 3,
            news_every: period / 4,
            pull_timeout: period,
            report_every: Duration::from_secs(4),
            report_rate: 16,
            report_factor: 1,
            report_len_max: 400,
            revive_every: period * 4,
            late_max: period / 2,
        }
    }
}

impl Settings {
    /// Returns how often each server sends a rumour in a cluster of `count` members.
    #[must_use]
    pub fn rumor_transmissions(&self, count: usize) -> u32 {
        self.rumor_factor.saturating_mul(log2(count))
    }

    /// Returns how often each server sends a report in a cluster of `count` members.
    #[must_use]
    pub fn report_transmissions(&self, count: usize) -> u32 {
        self.report_factor.saturating_add(log2(count))
    }

    /// Returns the time between two reports of a server in a cluster of `count` members.
    #[must_use]
    pub fn report_interval(&self, count: usize) -> Duration {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        let second = Duration::from_secs(1);
        self.report_every.max(second.saturating_mul(count) / self.report_rate.max(1))
    }

    /// Returns how long a suspicion lasts once `confirmations` out of at most `expected` other
    /// servers have confirmed it.
    #[must_use]
    pub fn suspicion(&self, count: usize, confirmations: usize, expected: usize) -> Duration {
        let shortest = self.period * self.suspicion_periods * log10_percent(count) / 100;
        let longest = shortest * self.suspicion_stretch.max(1);
        (longest - (longest - shortest) * shortening(confirmations, expected) / 1000).max(shortest)
    }
}

/// Returns the binary logarithm of `count`, rounded up, at least one.
fn log2(count: usize) -> u32 {
    count.max(2).next_power_of_two().trailing_zeros()
}

/// Returns a hundred times the decimal logarithm of `count`, at least a hundred.
fn log10_percent(count: usize) -> u32 {
    (count.max(1).ilog2() * 30).max(100)
}

/// Returns log(c + 1) / log(k + 1) in thousandths, for `c` confirmations of `k` expected. It uses integers, so that all machines
/// get the same result.
fn shortening(confirmations: usize, expected: usize) -> u32 {
    match (confirmations, expected.min(CONFIRMATION_COUNT_MAX)) {
        (c, k) if c >= k => 1000,
        (0, _) => 0,
        (1, 2) => 631,
        (1, _) => 500,
        _ => 792,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suspicion_shortens_with_confirmations_and_lengthens_with_the_member_count() {
        let settings = Settings::default();
        let seconds = |count, c, k| settings.suspicion(count, c, k).as_secs_f64();
        for (count, c, k, expected) in [
            (3, 0, 1, 6.0),
            (3, 1, 1, 3.0),
            (10, 0, 3, 6.0),
            (10, 1, 3, 4.5),
            (10, 2, 3, 3.624),
            (10, 3, 3, 3.0),
            (10, 4, 3, 3.0),
            (2, 0, 0, 3.0),
            (1000, 3, 3, 8.1),
            (1000, 0, 3, 16.2),
        ] {
            assert_eq!(seconds(count, c, k), expected, "{count} members, {c} of {k}");
        }
    }

    #[test]
    fn transmissions_grow_logarithmically_and_large_clusters_report_less_often() {
        let settings = Settings::default();
        let rumors = [1, 2, 3, 10, 1000].map(|count| settings.rumor_transmissions(count));
        assert_eq!(rumors, [3, 3, 6, 12, 30]);
        let seconds = [10, 64, 160].map(|count| settings.report_interval(count).as_secs());
        assert_eq!(seconds, [4, 4, 10]);
    }
}
