//! An application's entry in the [`Settings`](crate::Settings) that all servers share (R116).
//!
//! This file has only the stored form. The crate `applications` changes entries and logs clients in.

use names::Numbering;
use serde::{Deserialize, Serialize};

use crate::durability::Durability;
use crate::policy::Policy;
use crate::settings::{Databases, Rule};

/// What an application uses its Redis for. That gives its form, and its first policy and durability.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Pinned, and nothing is evicted.
    Queue,
    /// Spread, and nothing is evicted.
    Store,
    /// Spread and relaxed, and the least recently used keys are evicted.
    Cache,
}

impl Kind {
    /// Returns the policy that an application of this kind has unless an operator sets another.
    #[must_use]
    pub fn policy(self) -> Policy {
        match self {
            Self::Queue | Self::Store => Policy::Noeviction,
            Self::Cache => Policy::AllkeysLru,
        }
    }

    /// Returns its durability, likewise.
    #[must_use]
    pub fn durability(self) -> Durability {
        match self {
            Self::Queue | Self::Store => Durability::Synced,
            Self::Cache => Durability::Relaxed,
        }
    }
}

/// How far an application has been added or removed (R126).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// Its databases are reserved, and it has no password yet.
    Adding,
    /// Clients can log in.
    Ready,
    /// Its passwords are gone, and its keys are being deleted.
    Removing,
}

/// A named Redis inside the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Application {
    /// The revision that has added the entry, or has last begun its removal. Connections end when it
    /// changes.
    pub id: u64,
    /// How far it has been added or removed.
    pub stage: Stage,
    /// What it is used for.
    pub kind: Kind,
    /// The stored databases that its clients call 0, 1, and so on. The first never changes.
    pub databases: Vec<u8>,
    /// Further databases that no other application can get: they wait for their form, or for the
    /// last connection that could use them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reserved: Vec<u8>,
    /// The limit and the policy of all its databases together. Adopted databases have `None`, and
    /// keep the rules that they had.
    pub rule: Option<Rule>,
    /// The digests of its passwords in hexadecimal digits, the oldest first.
    pub passwords: Vec<String>,
    /// Its `notify-keyspace-events`, with the letters that `A` stands for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub event_letters: String,
    /// Whether its clients are told that they talk to a Redis Cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_cluster_clients: bool,
    /// When the writes to its databases are answered.
    #[serde(default)]
    pub durability: Durability,
}

impl Application {
    /// Returns the numbering of its connections; `None` if the entry is damaged.
    #[must_use]
    pub fn numbering(&self) -> Option<Numbering> {
        Numbering::of_application(&self.databases)
    }

    /// Returns its stored database 0.
    #[must_use]
    pub fn home(&self) -> u8 {
        self.databases.first().copied().unwrap_or_default()
    }

    /// Returns its databases as a set, without the reserved ones.
    #[must_use]
    pub fn mask(&self) -> Databases {
        Databases(self.numbering().map_or(0, |numbering| numbering.mask()))
    }
}
