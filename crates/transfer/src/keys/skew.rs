//! Converts times from one clock to another, so that a copied key keeps its remaining time to live.
//!
//! Expiry times from the year 3084 on are never converted. If the source allows neither `TIME` nor
//! `INFO`, keys are copied by their time to live, and the expiry times of hash fields stay as they
//! are. A string of database 0 from a text file is sent with its remaining time to live, so it
//! expires later by the time that it spends in transit.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::entry::End;
use super::piece::{Part, Row};
use crate::connections::clock::Clock;

/// Clocks that differ by at most this much count as equal, as the clocks within one cluster do
/// (R29). So expiry times stay exact wherever NTP runs.
const TOLERANCE_MS: u64 = 1000;

/// By how many milliseconds one clock is ahead of another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skew(i64);

impl Skew {
    /// Returns the offset that converts a time on the clock `from` to a time on the clock `to`.
    pub(crate) fn between(from: Clock, to: Clock) -> Self {
        let ahead_ms = to.ahead_ms.saturating_sub(from.ahead_ms);
        let is_noise = ahead_ms.unsigned_abs() <= TOLERANCE_MS + from.error_ms + to.error_ms;
        Self(if is_noise { 0 } else { ahead_ms })
    }

    pub(crate) fn is_zero(&self) -> bool {
        self.0 == 0
    }

    /// Converts a time. A time from `End::FAR` on stays unchanged, so that it cannot overflow.
    pub(crate) fn apply(self, end: End) -> End {
        if end < End::FAR { End(end.0.saturating_add_signed(self.0)) } else { end }
    }

    /// Converts the expiry time of a hash field, or the delivery time of a stream's pending entry.
    pub(crate) fn apply_to_row(self, part: Part, row: &mut Row) {
        let word = match part {
            _ if self.is_zero() => None,
            Part::Hash => row.get_mut(2),
            Part::Pending => row.get_mut(3),
            _ => None,
        };
        let Some(word) = word else { return };
        if let Some(at_ms) = str::from_utf8(word).ok().and_then(|text| text.parse().ok()) {
            *word = self.apply(End(at_ms)).0.to_string().into();
        }
    }
}

impl fmt::Display for Skew {
    /// Says how the first clock differs from the second, as in `120 s behind`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.0.unsigned_abs().saturating_add(500) / 1000;
        write!(f, "{seconds} s {}", if self.0 > 0 { "behind" } else { "ahead of" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_count_as_equal_within_the_tolerance_and_the_error_of_their_readings() {
        for (ahead_ms, error_ms, skew_ms) in
            [(1000, 0, 0), (1001, 0, -1001), (-1001, 0, 1001), (1500, 500, 0), (1501, 500, -1501)]
        {
            assert_eq!(Skew::between(Clock { ahead_ms, error_ms }, Clock::LOCAL), Skew(skew_ms));
        }
    }

    #[test]
    fn a_far_expiry_time_is_unchanged_and_no_expiry_time_overflows() {
        let End(far_ms) = End::FAR;
        let latest_ms = i64::MAX.unsigned_abs();
        for (skew_ms, at_ms, expected_ms) in [
            (7, far_ms - 1, far_ms + 6),
            (7, far_ms, far_ms),
            (7, latest_ms, latest_ms),
            (-7, 5, 0),
        ] {
            assert_eq!(Skew(skew_ms).apply(End(at_ms)), End(expected_ms));
        }
    }
}
