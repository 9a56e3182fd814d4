//! A sliding-window maximum of the memory limit for keys.
//!
//! A burst of requests or connections lowers that limit briefly, and writes to caches then wait.
//! Eviction uses the recent maximum instead, because evicted keys do not come back when the burst
//! ends.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The length of the window: a lower limit takes effect after this time. Writes to a full cache
/// wait twice as long before they fail, so they outlast the window.
const WINDOW: Duration = Duration::from_secs(15);

/// The samples that may still become the window's maximum. The oldest, which is also the highest,
/// comes first.
#[derive(Debug, Default)]
pub(super) struct RecentMaximum(VecDeque<(Instant, u64)>);

impl RecentMaximum {
    /// Adds a sample, and returns the maximum of the window.
    pub(super) fn note(&mut self, now: Instant, figure: u64) -> u64 {
        self.0.retain(|(at, older)| *older > figure && now.duration_since(*at) < WINDOW);
        self.0.push_back((now, figure));
        self.0.front().map_or(figure, |(_, highest)| *highest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_limit_applies_after_the_window_and_a_higher_one_at_once_r93() {
        let mut highest = RecentMaximum::default();
        let start = Instant::now();
        for (seconds, figure, expected) in
            [(0, 100, 100), (1, 60, 100), (14, 50, 100), (15, 50, 60), (16, 50, 50), (17, 90, 90)]
        {
            assert_eq!(highest.note(start + Duration::from_secs(seconds), figure), expected);
        }
    }
}
