//! An application's entry in the [`Settings`](crate::Settings) that all servers share (R116).
//!
//! This file has only the stored form. The rest of the crate changes entries and logs clients in.

use std::ops::Not;

use eviction::{Databases, Policy, Rule};
use record_names::Numbering;
use serde::{Deserialize, Serialize};

use crate::settings::durability::Durability;
use crate::settings::work::Work;

/// What an application uses its Redis for. It is only a set of defaults: for the form, the
/// policy and the durability (R156).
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
    /// Returns the kind's name, as in the flag that chooses it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Store => "store",
            Self::Cache => "cache",
        }
    }

    /// Returns whether an application of this kind is pinned, unless an operator says otherwise.
    #[must_use]
    pub fn is_pinned(self) -> bool {
        self == Self::Queue
    }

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
///
/// A new setting begins as a field here. `APP SET`, `APP LIST` and backups have released JSON forms
/// of their own. Each conversion among them and the flags names all fields, without `..`, so the
/// compiler leads to every place that must take the setting or ignore it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Application {
    /// The revision that has added the entry, or has last closed, swapped or begun to remove it.
    /// Connections end when it changes.
    pub id: u64,
    /// The id with which the entry was added, once it has another and is not being removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_id: Option<u64>,
    /// How far it has been added or removed.
    pub stage: Stage,
    /// What it is used for.
    pub kind: Kind,
    /// The stored databases that its clients call 0, 1, and so on. Only a swap changes the first.
    pub databases: Vec<u8>,
    /// Further databases that no other application can get: they wait for their form, or for the
    /// last connection that could use them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reserved: Vec<u8>,
    /// The limit and the policy of all its databases together. `None` if version 0.1.15 has
    /// adopted databases with different policies, each of which then has a rule of its own.
    pub rule: Option<Rule>,
    /// The digests of its passwords in hexadecimal digits, the oldest first.
    pub passwords: Vec<String>,
    /// Its `notify-keyspace-events`, with the letters that `A` stands for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub event_letters: String,
    /// Whether its clients are told that they talk to a Redis Cluster.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub has_cluster_clients: bool,
    /// When the writes to its databases are answered.
    #[serde(default)]
    pub durability: Durability,
    /// Whether its databases are to be pinned, if its kind says otherwise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinning: Option<bool>,
    /// The digest of the password that only reads (R161).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_only_password: Option<String>,
    /// The commands that its clients may not give.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub denied: Vec<String>,
    /// Whether its clients are kept out (R157).
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_closed: bool,
    /// The name under which its libraries are stored, if that is not its own (R158).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub libraries: Option<String>,
    /// The application beside which a command has made this one, until an operator opens it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sibling_of: Option<String>,
    /// What an operator's command is doing to it (R160).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub work: Option<Work>,
}

impl Application {
    /// Returns a half-added entry that has no rule yet.
    #[must_use]
    pub fn new(id: u64, kind: Kind, databases: Vec<u8>) -> Self {
        Self {
            id,
            first_id: None,
            stage: Stage::Adding,
            kind,
            databases,
            reserved: Vec::new(),
            rule: None,
            passwords: Vec::new(),
            event_letters: String::new(),
            has_cluster_clients: false,
            durability: kind.durability(),
            pinning: None,
            read_only_password: None,
            denied: Vec::new(),
            is_closed: false,
            libraries: None,
            sibling_of: None,
            work: None,
        }
    }

    /// Gives it a new id, which ends its connections and its late requests (R126).
    pub fn fence(&mut self, new_id: u64) {
        self.first_id = Some(self.identity());
        self.id = new_id;
    }

    /// Returns a number that stays the same from its addition until its removal begins.
    #[must_use]
    pub fn identity(&self) -> u64 {
        self.first_id.unwrap_or(self.id)
    }

    /// Returns whether its databases are to be pinned.
    #[must_use]
    pub fn is_pinned(&self) -> bool {
        self.pinning.unwrap_or(self.kind.is_pinned())
    }

    /// Sets its kind, and whether its databases are to be pinned.
    pub fn set_kind_and_form(&mut self, kind: Kind, is_pinned: bool) {
        self.kind = kind;
        self.pinning = Some(is_pinned).filter(|it| *it != kind.is_pinned());
    }

    /// Returns the name under which the libraries of the entry with this `name` are stored.
    #[must_use]
    pub fn libraries_name<'a>(&'a self, name: &'a str) -> &'a str {
        self.libraries.as_deref().unwrap_or(name)
    }

    /// Returns the digests of all its passwords.
    pub fn digests(&self) -> impl Iterator<Item = &String> {
        self.passwords.iter().chain(&self.read_only_password)
    }

    /// Returns whether plain clients reach any of its databases.
    #[must_use]
    pub fn has_adopted(&self) -> bool {
        self.databases.iter().any(|database| Databases::PLAIN.has(*database))
    }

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
