//! Computes when requests are due at a fixed rate.
//!
//! ```text
//!   due      │    │    │    │    │    │         every 1 / rate seconds, whatever happens
//!   sent     │    │         ││││    │           after a slow reply, overdue requests are sent at once,
//!   latency       ├─────────┤                   and their latency counts from the due time
//! ```
//!
//! A closed loop waits for a reply before it sends again, so it omits the requests that a stall
//! would have delayed ("coordinated omission", G. Tene). Here the due times are fixed in advance.
//! Each connection sends an equal part of the rate, and the connections are staggered.

use std::time::{Duration, Instant};

/// Highest rate in requests a second.
pub(crate) const RATE_MAX: u64 = 1_000_000_000;

/// The times at which one connection's requests are due.
#[derive(Clone, Debug)]
pub(crate) struct Schedule {
    origin: Instant,
    /// Requests a second.
    rate: f64,
    /// Number of requests taken so far.
    taken: u64,
}

impl Schedule {
    /// Returns the schedule of connection `index` of `connections`, which together send `rate`
    /// requests a second.
    pub(crate) fn new(start: Instant, rate: u64, index: usize, connections: usize) -> Self {
        let origin = start + Duration::from_secs_f64(index as f64 / rate as f64);
        Self { origin, rate: rate as f64 / connections as f64, taken: 0 }
    }

    /// Returns when the next request is due.
    pub(crate) fn next_at(&self) -> Instant {
        self.origin + Duration::from_secs_f64(self.taken as f64 / self.rate)
    }

    /// Takes the next request if it is due, and returns its due time.
    pub(crate) fn take(&mut self, now: Instant) -> Option<Instant> {
        let at = self.next_at();
        if at > now {
            return None;
        }
        self.taken += 1;
        Some(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn taken(schedule: &mut Schedule, now: Instant) -> Vec<Instant> {
        std::iter::from_fn(|| schedule.take(now)).collect()
    }

    #[test]
    fn requests_are_due_evenly_and_keep_their_due_times_after_a_stall() {
        let (start, ms) = (Instant::now(), Duration::from_millis(1));
        let mut schedule = Schedule::new(start, 1000, 0, 1);
        assert_eq!(taken(&mut schedule, start), [start]);
        assert_eq!(taken(&mut schedule, start + ms / 2), []);
        let late = taken(&mut schedule, start + 100 * ms);
        assert_eq!((late.len(), late[39]), (100, start + 40 * ms));
        assert_eq!(schedule.next_at(), start + 101 * ms);
    }

    #[test]
    fn connections_share_the_rate_and_take_turns() {
        let start = Instant::now();
        let second = start + Duration::from_secs(1) - Duration::from_micros(1);
        let mut times: Vec<Instant> = (0..4)
            .flat_map(|index| taken(&mut Schedule::new(start, 100, index, 4), second))
            .collect();
        times.sort_unstable();
        assert_eq!(times.len(), 100);
        let gaps = times.windows(2).map(|pair| pair[1] - pair[0]);
        assert!(
            gaps.into_iter()
                .all(|gap| gap.abs_diff(Duration::from_millis(10)) < Duration::from_micros(1))
        );
    }
}
