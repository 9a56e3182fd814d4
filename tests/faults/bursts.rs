//! Bursts: the moments at which most clients of the bank, or of the queue, send a request together.
//!
//! A few clients work continuously, so that each fault hits some requests. The others take one turn
//! in each burst. That creates large groups, and bounds the load and the size of the history on a
//! machine of any speed.

use std::thread;
use std::time::{Duration, Instant};

/// The time from one burst to the next.
const PERIOD: Duration = Duration::from_secs(3);
/// The bursts stop this long before the faults do. The check for abandoned locks comes next, and it
/// would mistake a backlog of requests for such locks.
const CALM: Duration = Duration::from_secs(8);

/// The schedule of a round's remaining bursts. Each client has a copy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bursts {
    next_at: Instant,
    end_at: Instant,
}

impl Bursts {
    /// Returns the bursts for a period of faults that begins now and lasts for `length`.
    pub(crate) fn during(length: Duration) -> Self {
        let now = Instant::now();
        Self { next_at: now + PERIOD / 4, end_at: now + length.saturating_sub(CALM) }
    }

    /// Returns bursts that lie halfway between these.
    pub(crate) fn staggered(self) -> Self {
        Self { next_at: self.next_at + PERIOD / 2, ..self }
    }

    /// Waits for the next burst. Returns `false` at once if no burst is left.
    pub(crate) fn wait_for_next(&mut self) -> bool {
        let now = Instant::now();
        while self.next_at <= now {
            self.next_at += PERIOD;
        }
        if self.next_at >= self.end_at {
            return false;
        }
        thread::sleep(self.next_at - now);
        true
    }
}
