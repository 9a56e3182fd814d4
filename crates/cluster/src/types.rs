//! The basic types of the state machines: times, epochs, incarnations, sessions, records.

use std::fmt;
use std::ops::Add;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use bitcask::{Lsn, Request};
pub use hashring::{ServerId, SlotId};
#[doc(inline)]
pub use records::{Bytes, Record};

/// A point in time on one computer's clock, in nanoseconds from an arbitrary start. The clock never
/// goes back, and keeps running during suspension (`CLOCK_BOOTTIME`). Times of different computers
/// cannot be compared.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Time(pub u64);

impl Time {
    /// A time later than all others.
    pub(crate) const FOR_EVER: Self = Self(u64::MAX);

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Time {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        let nanos = u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(nanos))
    }
}

/// The load of a slot, as its primary reports it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlotLoad {
    /// Stored bytes.
    pub stored_len: u64,
    /// Operations that the primary answered in about the last minute.
    pub op_rate: u64,
}

impl SlotLoad {
    /// Returns the load of a slot that stores this many bytes and has no operations.
    #[must_use]
    pub const fn of_len(stored_len: u64) -> Self {
        Self { stored_len, op_rate: 0 }
    }
}

/// Defines a counter type that is displayed as its number.
macro_rules! counter {
    ($(#[$doc:meta])* $name:ident, $inner:ty) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl $name {
            /// Returns the next number.
            #[must_use]
            pub fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

counter! {
    /// The version of the map. It rises by one with each decision of the coordinator.
    Version, u64
}
counter! {
    /// A slot's epoch. It rises by one when the slot's members change or its primary restarts. It has 24 bits.
    Epoch, u32
}
counter! {
    /// One lifetime of a server's process, numbered by the coordinator. Zero means not registered.
    Incarnation, u64
}
counter! {
    /// The number of a request to the coordinator. It rises within an incarnation.
    Number, u64
}

impl Epoch {
    /// Returns the lsn of `counter` in this epoch.
    #[must_use]
    pub fn lsn(self, counter: u64) -> Lsn {
        Lsn::new(self.0, counter)
    }
}

/// One connection from a server to a peer, numbered by the server that opened it. A later session
/// ends every earlier session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Session {
    /// The incarnation of the server that opened the connection.
    pub incarnation: Incarnation,
    /// A number that rises within that incarnation.
    pub number: u64,
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
