//! The messages of gossip: probes, rumours about members, and reports of loads.
//!
//! ```text
//! prober            target        helper                  every message also carries
//!    │── ping ────────▶│                                     life      of the sender
//!    │◀────────── pong │                                     version   of the sender's map
//!    │                                                       rumors    news about members: urgent, few
//!    │── ask ─────────────────────▶│── ping ──▶ target       reports   loads of members, in turn
//!    │◀───────────── pong or silent│◀──── pong
//!    │── news ────────▶ any member: only what every message carries
//! ```
//!
//! A `Life` orders the news about a server: first by incarnation, which the ECS assigns, then by
//! how often the server has refuted suspicions in that incarnation. For the same `Life` the worse
//! status wins; see [`Status`]. So rumours may arrive late, twice and in any order, and all servers
//! that heard the same rumours agree.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use crate::types::{Incarnation, ServerId, Version};

/// A message from one server to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The kind of message.
    pub kind: Kind,
    /// The sender's incarnation and refutation count.
    pub life: Life,
    /// The version of the sender's map.
    pub version: Version,
    /// News about members.
    pub rumors: Vec<Rumor>,
    /// Loads of members.
    pub reports: Vec<Report>,
}

/// The kind of a message. The sender of a request chooses its number, which increases for as long
/// as the sender's process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Asks whether the receiver is alive. The receiver answers with a `Pong`.
    Ping {
        /// The number that the sender gave the request.
        number: u64,
    },
    /// Answers a `Ping`, or an `Ask` whose target has answered the helper.
    Pong {
        /// The number of the `Ping` or the `Ask`.
        number: u64,
    },
    /// Asks a helper to ping a server on the sender's behalf: SWIM's indirect probe.
    Ask {
        /// The number that the sender gave the request.
        number: u64,
        /// The server to ping.
        target: ServerId,
    },
    /// Answers an `Ask`: the helper got no answer either. This tells the asker that its own
    /// messages arrive.
    Silent {
        /// The number of the `Ask`.
        number: u64,
    },
    /// Only spreads news. It needs no answer.
    News,
}

/// The logical clock of the rumours about one server. A rumour about a later `Life` overrides
/// rumours about earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Life {
    /// The server's incarnation, which the ECS assigns.
    pub incarnation: Incarnation,
    /// How often the server has refuted suspicions in this incarnation.
    pub refutation: u32,
}

impl Life {
    /// The highest number of refutations that is accepted: one a second for three decades.
    pub const REFUTATION_MAX: u32 = 1 << 30;

    /// Returns the first `Life` of an incarnation, with no refutations.
    #[must_use]
    pub fn new(incarnation: Incarnation) -> Self {
        Self { incarnation, refutation: 0 }
    }

    /// Returns the next `Life`, with one more refutation.
    #[must_use]
    pub(crate) fn refuted(self) -> Self {
        let refutation = self.refutation.saturating_add(1).min(Self::REFUTATION_MAX);
        Self { refutation, ..self }
    }
}

impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.incarnation, self.refutation)
    }
}

/// News about one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rumor {
    /// The server.
    pub server: ServerId,
    /// The server's incarnation and refutation count to which the news applies.
    pub life: Life,
    /// The news.
    pub status: Status,
}

/// The reported state of a server. For the same `Life`, a status further down this list overrides
/// one further up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    /// The server is alive.
    Alive {
        /// The version of a map that lists the server. This distinguishes a new server from one
        /// that has left.
        version: Version,
        /// The server's address.
        address: Arc<str>,
    },
    /// The server may be dead, because it did not answer probes.
    Suspect {
        /// The servers whose own probes failed: at least one, at most `ACCUSER_COUNT_MAX`.
        by: BTreeSet<ServerId>,
    },
    /// The server has been suspected for too long.
    Dead,
    /// The server has announced that it is leaving.
    Left,
}

/// A server's report of its load. Within one incarnation, the report with the higher `beat` wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// The server.
    pub server: ServerId,
    /// The server's incarnation.
    pub incarnation: Incarnation,
    /// The report's sequence number.
    pub beat: u64,
    /// The version of the server's map.
    pub version: Version,
    /// The load.
    pub load: Load,
}

/// The load of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// The keys that the server stores.
    pub key_count: u64,
    /// The bytes that the server stores.
    pub stored_len: u64,
    /// The operations that the server answers per second.
    pub op_rate: u64,
}
