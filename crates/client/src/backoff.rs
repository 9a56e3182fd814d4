//! The pauses between the attempts of an operation.
//!
//! The backoff is exponential: each pause is 1.5 times the one before, from [`PAUSE_MIN`] to
//! [`PAUSE_MAX`]. So an operation is retried soon after it has become possible. In the first
//! second, during which a crashed server is replaced, no pause exceeds [`EAGER_PAUSE_MAX`].
//!
//! The actual pause is drawn at random between half and all of that length, so that clients which
//! were refused together do not retry together. "Full jitter", which draws from zero, would let
//! some clients retry at once, and so overload a server that is starting.

use std::time::Duration;

/// The first pause. It is shorter than the time that a slot's writes wait in a hand-over.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(2);

/// How long a client retries at short intervals, on the assumption that a failover is in progress.
pub(crate) const EAGER_FOR: Duration = Duration::from_secs(1);

/// The longest pause during `EAGER_FOR`. After a failover, a client may wait this long twice:
/// before it requests the cluster's map, and before its next attempt.
pub(crate) const EAGER_PAUSE_MAX: Duration = Duration::from_millis(15);

/// The longest pause. It is short compared with the time limit of an operation.
pub(crate) const PAUSE_MAX: Duration = Duration::from_millis(320);

/// The state of one operation's retries.
#[derive(Debug)]
pub(crate) struct Backoff {
    pause: Duration,
    /// The total of all pauses so far.
    paused_for: Duration,
}

impl Backoff {
    /// Returns the state before the first retry.
    pub(crate) fn new() -> Self {
        Self { pause: PAUSE_MIN, paused_for: Duration::ZERO }
    }

    pub(crate) fn next_pause(&mut self) -> Duration {
        let pause = self.pause.mul_f64(0.5 + 0.5 * fastrand::f64());
        self.paused_for += pause;
        let pause_max = if self.paused_for < EAGER_FOR { EAGER_PAUSE_MAX } else { PAUSE_MAX };
        self.pause = (self.pause * 3 / 2).min(pause_max);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_by_half_stay_short_for_a_second_and_vary_by_at_most_half() {
        let mut backoff = Backoff::new();
        let (mut full, mut total) = (PAUSE_MIN, Duration::ZERO);
        for _ in 0..200 {
            let pause = backoff.next_pause();
            assert!(pause >= full / 2 && pause <= full, "{pause:?} of {full:?}");
            assert!(total >= EAGER_FOR || pause <= EAGER_PAUSE_MAX, "{pause:?} after {total:?}");
            total += pause;
            full = (full * 3 / 2).min(if total < EAGER_FOR { EAGER_PAUSE_MAX } else { PAUSE_MAX });
        }
        assert_eq!(full, PAUSE_MAX);
    }
}
