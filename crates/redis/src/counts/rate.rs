//! Measures a server's recent rate of commands, for `instantaneous_ops_per_sec`.
//!
//! No background thread samples the count. Active connections take the samples instead.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

pub(crate) const SAMPLE_EVERY: Duration = Duration::from_millis(200);

/// The longest period that the rate covers.
const WINDOW: Duration = Duration::from_secs(2);

/// The samples of a rising count, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Rate(VecDeque<(Instant, u64)>);

impl Rate {
    /// Takes a sample, if one is due.
    pub(crate) fn sample(&mut self, now: Instant, count: impl FnOnce() -> u64) {
        if self.0.back().is_none_or(|(at, _)| now.duration_since(*at) >= SAMPLE_EVERY) {
            self.0.retain(|(at, _)| now.duration_since(*at) <= WINDOW);
            self.0.push_back((now, count()));
        }
    }

    /// Returns the count's recent increase per second.
    pub(crate) fn per_second(&self, now: Instant, count: u64) -> u64 {
        let oldest = self.0.iter().find(|(at, _)| now.duration_since(*at) <= WINDOW);
        oldest.map_or(0, |(at, earlier)| {
            let ms = now.duration_since(*at).max(SAMPLE_EVERY).as_millis();
            let rate = u128::from(count.saturating_sub(*earlier)) * 1000 / ms;
            rate.try_into().unwrap_or(u64::MAX)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_covers_the_last_two_seconds_and_is_zero_after_a_pause() {
        let (mut rate, start) = (Rate::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        for ms in 0..10_000 {
            rate.sample(at(ms), || if ms < 5_000 { ms } else { 5_000 + 7 * (ms - 5_000) });
        }
        assert_eq!(rate.per_second(at(10_000), 40_000), 7_000);
        assert!(rate.0.len() <= 11);
        assert_eq!(rate.per_second(at(13_000), 40_000), 0);
    }
}
