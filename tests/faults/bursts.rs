//! Bursts: the moments at which most clients of the bank, or of the queue, send a request together.
//!
//! A few clients work steadily, so that each fault meets requests. The others take one turn in each
//! burst. That makes large groups, and bounds the load and the history on a machine of any speed.

use std::thread;
use std::time::{Duration, Instant};

/// From one burst to the next.
const PERIOD: Duration = Duration::from_secs(3);
/// How long before the end of the faults the bursts end. The check for abandoned locks follows
/// then, and a backlog of requests would look like those.
const CALM: Duration = Duration::from_secs(8);

/// The remaining bursts of a round. Each client has a copy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bursts {
    next_at: Instant,
    end_at: Instant,
}

impl Bursts {
    /// Returns the bursts for faults that begin now and come for `length`.
    pub(crate) fn during(length: Duration) -> Self {
        let now = Instant::now();
        Self { next_at: now + PERIOD / 4, end_at: now + length.saturating_sub(CALM) }
    }

    /// Returns bursts that lie halfway between these.
    pub(crate) fn staggered(self) -> Self {
        Self { next_at: self.next_at + PERIOD / 2, ..self }
    }

    /// Waits for the next burst that has not begun. Returns `false` at once if there is none.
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
