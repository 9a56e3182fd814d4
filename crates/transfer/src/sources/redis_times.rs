//! Turns what a running server tells of expiry into deadlines on the clock of the target.

use std::io;
use std::time::Duration;

use crate::connections::clock::Clock;
use crate::connections::redis_connection::{RedisConnection, knows};
use crate::keys::entry::End;
use crate::keys::skew::Skew;

/// By how much two readings of one deadline may differ, if they are not exact.
const TOLERANCE: Duration = Duration::from_secs(1);

/// How the times of one server are read.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Times {
    /// Whether times to live are read, and not deadlines: Redis before 7.0 has no others, and the
    /// deadlines of a server that hides its clock mean nothing.
    is_relative: bool,
    /// From the server's clock to the target's.
    pub(crate) server_skew: Skew,
    /// From this machine's clock to the target's.
    local_skew: Skew,
}

impl Times {
    /// Asks a server what it can tell. The default is for the target itself.
    pub(crate) fn of(connection: &mut RedisConnection, target: Clock) -> io::Result<Self> {
        let clock = Clock::of(connection)?;
        Ok(Self {
            is_relative: clock.is_none() || !knows(connection, &[b"PEXPIRETIME", b"-"]),
            server_skew: clock.map(|clock| Skew::between(clock, target)).unwrap_or_default(),
            local_skew: Skew::between(Clock::LOCAL, target),
        })
    }

    /// Returns the times of a Ringcask server with this clock, whose deadlines stay as they are.
    pub(crate) fn of_own(clock: Clock) -> Self {
        Self { local_skew: Skew::between(Clock::LOCAL, clock), ..Self::default() }
    }

    /// Returns the command that asks when a key expires.
    pub(crate) fn command(self) -> &'static [u8] {
        if self.is_relative { b"PTTL" } else { b"PEXPIRETIME" }
    }

    /// Returns the deadline for a reply to that command, which was sent `age` ago.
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

    /// Returns by how much a deadline may differ from its copy.
    pub(crate) fn tolerance(self) -> Duration {
        if self.is_relative || !self.server_skew.is_zero() { TOLERANCE } else { Duration::ZERO }
    }
}
