//! Decides whether a failed request is retried. This file does no I/O.

use std::io;
use std::time::Duration;

use super::redis_connection::is_transient;

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(250);

/// A request's remaining budget for pauses between attempts. The attempts themselves do not count
/// against it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Retries(Duration);

impl Retries {
    /// Long enough to outlast a failover.
    pub(crate) const FOR_RINGCASK: Self = Self(Duration::from_secs(60));

    /// Long enough to outlast a restart, in which a Redis loads all its data.
    pub(crate) const FOR_REDIS: Self = Self(Duration::from_secs(5 * 60));

    /// Returns a budget that allows pauses of `time` in total.
    pub(crate) fn within(time: Duration) -> Self {
        Self(time)
    }

    /// Returns the pause before the next attempt, or `None` if `error` is permanent or the budget
    /// is used up.
    pub(crate) fn pause_after(&mut self, error: &io::Error) -> Option<Duration> {
        self.pause().filter(|_| is_transient(error))
    }

    /// Returns the pause before the next attempt, or `None` if the budget is used up.
    pub(crate) fn pause(&mut self) -> Option<Duration> {
        self.0 = self.0.checked_sub(PAUSE)?;
        Some(PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_transient_failure_is_retried_and_only_up_to_the_limit() {
        for (mut retries, error, count) in [
            (Retries::FOR_RINGCASK, io::ErrorKind::TimedOut.into(), 240),
            (Retries::FOR_REDIS, io::Error::other("LOADING the dataset"), 1200),
            (Retries::FOR_REDIS, io::Error::other("NOAUTH"), 0),
        ] {
            assert_eq!(std::iter::from_fn(|| retries.pause_after(&error)).count(), count);
        }
    }
}
