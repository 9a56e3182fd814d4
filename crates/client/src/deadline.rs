//! Deadlines. Each operation has one, which covers the time from the call to its outcome.

use std::time::{Duration, Instant};

use crate::Interrupt;

/// The longest single wait of an operation that can be interrupted. The operation must check the
/// interrupt flag regularly, because not every interrupt comes with a signal that ends the wait.
const PIECE_MAX: Duration = Duration::from_secs(1);

/// The time by which an operation must have ended.
#[derive(Clone, Debug)]
pub(crate) struct Deadline {
    began_at: Instant,
    limit: Duration,
    interrupt: Option<Interrupt>,
}

impl Deadline {
    /// Returns a deadline that is `limit` from now. Raising `interrupt` ends it at once.
    pub(crate) fn after(limit: Duration, interrupt: Option<&Interrupt>) -> Self {
        Self { began_at: Instant::now(), limit, interrupt: interrupt.cloned() }
    }

    /// Returns the deadline for a step that begins now: `limit` from now, or this deadline if that
    /// is earlier.
    pub(crate) fn within(&self, limit: Duration) -> Self {
        let left = self.limit.saturating_sub(self.began_at.elapsed());
        Self { began_at: Instant::now(), limit: left.min(limit), interrupt: self.interrupt.clone() }
    }

    /// Returns how much time is left, or `None` if the deadline has passed.
    pub(crate) fn remaining(&self) -> Option<Duration> {
        if self.is_interrupted() {
            return None;
        }
        self.limit.checked_sub(self.began_at.elapsed()).filter(|left| !left.is_zero())
    }

    /// Returns how long to wait before checking again, or `None` if the deadline has passed.
    pub(crate) fn piece(&self) -> Option<Duration> {
        let left = self.remaining()?;
        Some(if self.interrupt.is_some() { left.min(PIECE_MAX) } else { left })
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupt.as_ref().is_some_and(Interrupt::is_raised)
    }

    /// Returns the deadline as an instant, unless that overflows.
    pub(crate) fn at(&self) -> Option<Instant> {
        self.began_at.checked_add(self.limit)
    }

    /// Returns the length of time that the operation was given.
    pub(crate) fn limit(&self) -> Duration {
        self.limit
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deadline_in_the_future_leaves_time_and_one_of_zero_leaves_none() {
        let left = Deadline::after(Duration::from_secs(60), None).remaining();
        assert!(left.is_some_and(|left| left <= Duration::from_secs(60)));
        assert_eq!(Deadline::after(Duration::ZERO, None).remaining(), None);
    }

    #[test]
    fn a_deadline_counts_as_passed_while_the_interrupt_is_raised() {
        let interrupt = Interrupt::default();
        let deadline = Deadline::after(Duration::from_secs(60), Some(&interrupt));
        assert!(deadline.piece().is_some_and(|piece| piece <= PIECE_MAX));
        interrupt.raise();
        assert_eq!((deadline.remaining(), deadline.is_interrupted()), (None, true));
        interrupt.clear();
        assert!(deadline.remaining().is_some());
    }
}
