//! Decides when the follower's next job of one kind may start, with exponential backoff after
//! failures.

use std::time::Duration;

/// The pause after a failure starts at `PAUSE_FIRST`, and doubles up to `PAUSE_MAX`.
const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A job that may find nothing new is repeated only after a pause of this many times its own
/// duration, within `REST_MIN` and `REST_MAX`. So a large history is seldom listed, and a large
/// damaged base is seldom retried.
const REST_FACTOR: u32 = 10;
const REST_MIN: Duration = Duration::from_secs(2);
const REST_MAX: Duration = Duration::from_secs(10 * 60);

/// The schedule for one kind of job, of which only one runs at a time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Lane {
    pub(super) is_busy: bool,
    pub(super) started_at: Duration,
    pub(super) paused_until: Duration,
    /// The last pause after a failure, or zero after a success.
    pause: Duration,
}

impl Lane {
    pub(super) fn is_free(&self, now: Duration) -> bool {
        !self.is_busy && now >= self.paused_until
    }

    pub(super) fn start(&mut self, now: Duration) {
        self.is_busy = true;
        self.started_at = now;
    }

    pub(super) fn succeed(&mut self) {
        self.is_busy = false;
        self.pause = Duration::ZERO;
    }

    pub(super) fn fail(&mut self, now: Duration) {
        self.is_busy = false;
        self.pause = (self.pause * 2).clamp(PAUSE_FIRST, PAUSE_MAX);
        self.paused_until = now + self.pause;
    }

    /// Returns the time at which the job that has just ended may be repeated, if it achieved
    /// nothing.
    pub(super) fn rest_end(&self, now: Duration) -> Duration {
        now + (now.saturating_sub(self.started_at) * REST_FACTOR).clamp(REST_MIN, REST_MAX)
    }
}
