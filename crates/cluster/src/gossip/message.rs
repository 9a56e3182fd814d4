//! The messages of gossip: probes, rumours about members, and reports of loads.
//!
//! ```text
//! prober            target        helper                  every message also carries
//!    │── ping ────────▶│                                     life      of the sender
//!    │◀────────── pong │                                     version   of the sender's map
//!   │                                                       rumors    news about members: urgent, few
//!   │── ask ─────────────────────▶│── ping ──▶ target       reports   loads of members, in turn
//!    │◀───────────── pong or silent│◀──── pong
//!   │── news ────────▶ any member: only what every message carries
//! ```
//!
//! A [`Life`] puts the news about a server in order: first by incarnation, which the ECS numbers, then by how often the server has
//! refuted suspicions in it. For the same life the worse status counts, see [`Status`]. So rumours may arrive late, twice and in
//! any order, and all servers that heard the same rumours agree.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use crate::types::{Incarnation, ServerId, Version};

/// A message from one server to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The kind of message.
    pub kind: Kind,
    /// The sender's life.
    pub life: Life,
    /// The version of the sender's map.
    pub version: Version,
    /// News about members.
    pub rumors: Vec<Rumor>,
    /// Loads of members.
    pub reports: Vec<Report>,
}

/// The kind of a message. The asker chooses the number, which rises while its process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Asks whether the receiver is alive. It answers with a pong.
    Ping {
        /// The asker's number.
        number: u64,
    },
    /// Answers a ping, or an ask when the target answered the helper.
    Pong {
        /// The number of the ping or the ask.
        number: u64,
    },
    /// Asks a helper to ping a server for the sender.
    Ask {
        /// The asker's number.
        number: u64,
        /// The server to ping.
        target: ServerId,
    },
    /// Answers an ask: the helper got no answer either. The asker learns that its own messages arrive.
    Silent {
        /// The number of the ask.
        number: u64,
    },
    /// Only spreads news. It needs no answer.
    News,
}

/// A server's life in gossip. Rumours about a later one override those about an earlier one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Life {
    /// Its incarnation, which the ECS numbers.
    pub incarnation: Incarnation,
    /// How often it has refuted suspicions in this incarnation.
    pub refutation: u32,
}

impl Life {
    /// The highest number of refutations that is accepted: one a second for three decades.
    pub const REFUTATION_MAX: u32 = 1 << 30;

    /// Returns the first life of an incarnation.
    #[must_use]
    pub fn new(incarnation: Incarnation) -> Self {
        Self { incarnation, refutation: 0 }
    }

    /// Returns this life after one more refutation.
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
    /// The life that the news is about.
    pub life: Life,
    /// The news.
    pub status: Status,
}

/// The reported state of a server. For the same life, a status further down this list overrides one further up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Status {
    /// It is alive.
    Alive {
        /// The version of a map that lists it. This tells a new server from one that has left.
        version: Version,
        /// Where it listens.
        address: Arc<str>,
    },
    /// It may be dead, because it did not answer these servers.
    Suspect {
        /// The servers whose own probes failed: at least one, at most `ACCUSER_COUNT_MAX`.
        by: BTreeSet<ServerId>,
    },
    /// It has been suspected for too long.
    Dead,
    /// It has announced that it leaves.
    Left,
}

/// A server's report of its load. For the same incarnation, the report with the higher beat counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// The server.
    pub server: ServerId,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// The number of the report, which rises.
    pub beat: u64,
    /// The version of its map.
    pub version: Version,
    /// The load.
    pub load: Load,
}

/// The load of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Keys it stores.
    pub key_count: u64,
    /// Bytes it stores.
    pub stored_len: u64,
    /// Operations it answers a second.
    pub op_rate: u64,
}
