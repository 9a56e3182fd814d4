//! Records when this server was paused, so that it does not blame others for silence during a pause (R15).
//!
//! ```text
//! ticks   | | | | |          | | | |        a gap longer than one renewal interval is a pause:
//!                 └──────────┘              the time beyond that interval does not count as silence
//! ```
//!
//! After a pause, the lease renewals of other servers are still waiting in the sockets. So silence
//! is measured only while ticks arrive. A server that is often paused waits longer by the length of
//! its pauses, but still detects the servers that are gone.
//!
//! Leases ignore pauses, and expire by the clock.

use std::collections::VecDeque;
use std::time::Duration;

use crate::config::Config;
use crate::types::Time;

/// The recent pauses of this server.
#[derive(Debug, Default)]
pub(crate) struct Pauses {
    ticked_at: Option<Time>,
    /// The end and length of each pause.
    pauses: VecDeque<(Time, Duration)>,
}

impl Pauses {
    pub(crate) fn tick(&mut self, now: Time, config: &Config) {
        let gap = self.ticked_at.replace(now).map_or(Duration::ZERO, |at| now.since(at));
        let pause = gap.saturating_sub(config.beacon_every);
        if pause.is_zero() {
            return;
        }
        // Limit the list of pauses. At least one renewal interval before each pause counts as
        // silence, so a silence that spans `count_max` pauses exceeds every timeout anyway.
        let longest =
            config.grace.max(config.silence_max).max(config.prepare_max).max(config.stall);
        let count_max = longest.as_nanos() / config.beacon_every.as_nanos().max(1) + 1;
        self.pauses.push_back((now, pause));
        while self.pauses.len() as u128 > count_max {
            self.pauses.pop_front();
        }
    }

    /// Returns the time since `since`, without the pauses in it.
    pub(crate) fn awake(&self, since: Time, now: Time) -> Duration {
        let later = self.pauses.iter().rev().take_while(|(end, _)| *end > since);
        let paused: Duration = later.map(|(end, len)| end.since(since).min(*len)).sum();
        now.since(since).saturating_sub(paused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Time {
        Time(ms * 1_000_000)
    }

    fn after(ticks: impl IntoIterator<Item = u64>) -> Pauses {
        let mut pauses = Pauses::default();
        for at in ticks {
            pauses.tick(ms(at), &Config::default());
        }
        pauses
    }

    #[test]
    fn a_gap_of_up_to_one_renewal_interval_is_not_a_pause() {
        let pauses = after((0..=20).map(|index| index * 100));
        assert_eq!(pauses.awake(ms(0), ms(2000)), Duration::from_millis(2000));
    }

    #[test]
    fn only_one_renewal_interval_of_a_pause_counts_as_silence() {
        let pauses = after([0, 100, 5100, 5200]);
        assert_eq!(pauses.awake(ms(0), ms(5200)), Duration::from_millis(300));
        assert_eq!(pauses.awake(ms(5100), ms(5200)), Duration::from_millis(100));
        let within = pauses.awake(ms(4000), ms(5200));
        assert_eq!(within, Duration::from_millis(100), "heard in the pause, as its clock says");
    }

    #[test]
    fn short_pauses_each_second_delay_the_detection_of_silence_only_a_little() {
        let ticks = (0..1560).step_by(10).filter(|at| at % 1000 >= 150);
        let pauses = after(ticks);
        assert_eq!(pauses.awake(ms(500), ms(1560)), Duration::from_millis(1000));
    }

    #[test]
    fn a_server_that_always_ticks_late_still_counts_most_of_a_silence() {
        let pauses = after((0..1000).map(|index| index * 120));
        let awake = pauses.awake(ms(118_680), ms(119_880));
        assert_eq!(awake, Duration::from_millis(1000));
        let kept = pauses.awake(ms(0), ms(119_880));
        assert!(kept >= Config::default().grace, "what is forgotten only makes a silence longer");
    }
}
