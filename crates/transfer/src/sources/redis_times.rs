//! Converts the expiry information that a running server reports into expiry times on the target's
//! clock.

use std::io;
use std::time::Duration;

use crate::connections::clock::Clock;
use crate::connections::redis_connection::{RedisConnection, knows};
use crate::keys::entry::End;
use crate::keys::skew::Skew;

/// The maximum difference between two readings of one expiry time, if the readings are not exact.
const TOLERANCE: Duration = Duration::from_secs(1);

/// How one server's expiry times are read and converted.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Times {
    /// Whether times to live are read instead of absolute expiry times. Redis before 7.0 reports
    /// nothing else, and absolute times are meaningless if a server hides its clock.
    is_relative: bool,
    /// The offset from the server's clock to the target's.
    pub(crate) server_skew: Skew,
    /// The offset from this machine's clock to the target's.
    local_skew: Skew,
}

impl Times {
    /// Finds out which times a server can report. For the target itself, use the default value.
    pub(crate) fn of(connection: &mut RedisConnection, target: Clock) -> io::Result<Self> {
        let clock = Clock::of(connection)?;
        Ok(Self {
            is_relative: clock.is_none() || !knows(connection, &[b"PEXPIRETIME", b"-"]),
            server_skew: clock.map(|clock| Skew::between(clock, target)).unwrap_or_default(),
            local_skew: Skew::between(Clock::LOCAL, target),
        })
    }

    /// Returns the `Times` of a Ringcask server with this clock. Its expiry times are not
    /// converted.
    pub(crate) fn of_own(clock: Clock) -> Self {
        Self { local_skew: Skew::between(Clock::LOCAL, clock), ..Self::default() }
    }

    /// Returns the command that asks when a key expires.
    pub(crate) fn command(self) -> &'static [u8] {
        if self.is_relative { b"PTTL" } else { b"PEXPIRETIME" }
    }

    /// Converts a reply to `command`, which was sent `age` ago, into an expiry time.
    pub(crate) fn end_of(self, reply_ms: i64, age: Duration) -> Option<End> {
        let time_ms = u64::try_from(reply_ms).ok()?;
        Some(if self.is_relative {
            self.after(Duration::from_millis(time_ms).saturating_sub(age))
        } else {
            self.server_skew.apply(End(time_ms))
        })
    }

    /// Returns what the target's clock will show after `time`.
    pub(crate) fn after(self, time: Duration) -> End {
        self.local_skew.apply(End::after(time))
    }

    /// Returns the maximum difference between an expiry time and its copy.
    pub(crate) fn tolerance(self) -> Duration {
        if self.is_relative || !self.server_skew.is_zero() { TOLERANCE } else { Duration::ZERO }
    }
}
