//! An application's entry in the [`Settings`](crate::Settings) that all servers share (R116).
//!
//! This file defines only the stored form. The rest of the crate changes entries and logs clients
//! in.

use std::ops::Not;

use eviction::{Databases, Policy, Rule};
use record_names::Numbering;
use serde::{Deserialize, Serialize};

use crate::settings::durability::Durability;
use crate::settings::work::Work;

/// What an application uses its Redis for. A kind is only a set of defaults for the placement, the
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
    /// Returns the kind's name, as spelled in the flag that selects it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Store => "store",
            Self::Cache => "cache",
        }
    }

    /// Returns whether applications of this kind are pinned by default.
    #[must_use]
    pub fn is_pinned(self) -> bool {
        self == Self::Queue
    }

    /// Returns the default policy for applications of this kind.
    #[must_use]
    pub fn policy(self) -> Policy {
        match self {
            Self::Queue | Self::Store => Policy::Noeviction,
            Self::Cache => Policy::AllkeysLru,
        }
    }

    /// Returns the default durability for applications of this kind.
    #[must_use]
    pub fn durability(self) -> Durability {
        match self {
            Self::Queue | Self::Store => Durability::Synced,
            Self::Cache => Durability::Relaxed,
        }
    }
}

/// Where an application is in its life cycle (R126).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// The application's databases are reserved, but it has no password yet.
    Adding,
    /// Clients can log in.
    Ready,
    /// The application's passwords are revoked, and its keys are being deleted.
    Removing,
}

/// A tenant: a named, isolated Redis inside the cluster.
///
/// To add a setting, start with a field here. `APP SET`, `APP LIST` and backups have their own
/// released JSON formats. Each conversion between these formats and the flags names all fields,
/// without `..`, so the compiler points to every place that must handle or ignore the new setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Application {
    /// The revision that added the entry, or that most recently closed it, swapped it or began to
    /// remove it. The application's connections end when this id changes.
    pub id: u64,
    /// The id with which the entry was added. Set once the entry has a newer id, and cleared when
    /// its removal begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_id: Option<u64>,
    /// Whether the application is being added, is ready, or is being removed.
    pub stage: Stage,
    /// What the application is used for.
    pub kind: Kind,
    /// The stored databases that the application's clients call 0, 1, and so on. Only a swap
    /// changes the first one.
    pub databases: Vec<u8>,
    /// Additional databases that no other application can get. They are waiting for their placement
    /// to be set, or for the last connection that could use them to end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reserved: Vec<u8>,
    /// The limit and the policy of all the application's databases together. `None` if version
    /// 0.1.15 adopted databases with different policies, each of which then has its own rule.
    pub rule: Option<Rule>,
    /// The hexadecimal digests of the application's passwords, the oldest first.
    pub passwords: Vec<String>,
    /// The application's `notify-keyspace-events`, with `A` expanded into the letters that it
    /// stands for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub event_letters: String,
    /// Whether the application's clients are told that they talk to a Redis Cluster.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub has_cluster_clients: bool,
    /// When writes to the application's databases are acknowledged.
    #[serde(default)]
    pub durability: Durability,
    /// Whether the databases should be pinned. Set only if that differs from the kind's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinning: Option<bool>,
    /// The digest of the read-only password (R161).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_only_password: Option<String>,
    /// The commands that the application's clients may not run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub denied: Vec<String>,
    /// Whether the application is closed to its clients (R157).
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_closed: bool,
    /// The name under which the application's libraries are stored, if that differs from its own
    /// name (R158).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub libraries: Option<String>,
    /// If this application is a sibling (the closed copy that a rewind or a change of placement
    /// fills), the name of its original. Cleared when an operator opens the sibling.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sibling_of: Option<String>,
    /// The task that an operator's command is performing on the application (R160).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub work: Option<Work>,
}

impl Application {
    /// Returns an entry in the stage `Adding`, without a rule.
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

    /// Gives the entry a new id, which ends its connections and invalidates its late requests
    /// (R126).
    pub fn fence(&mut self, new_id: u64) {
        self.first_id = Some(self.identity());
        self.id = new_id;
    }

    /// Returns a number that stays the same from the application's creation until its removal
    /// begins.
    #[must_use]
    pub fn identity(&self) -> u64 {
        self.first_id.unwrap_or(self.id)
    }

    /// Returns whether the application's databases should be pinned.
    #[must_use]
    pub fn is_pinned(&self) -> bool {
        self.pinning.unwrap_or(self.kind.is_pinned())
    }

    /// Sets the application's kind, and whether its databases should be pinned.
    pub fn set_kind_and_placement(&mut self, kind: Kind, is_pinned: bool) {
        self.kind = kind;
        self.pinning = Some(is_pinned).filter(|it| *it != kind.is_pinned());
    }

    /// Returns the name under which the application's libraries are stored. `name` is the
    /// application's own name.
    #[must_use]
    pub fn libraries_name<'a>(&'a self, name: &'a str) -> &'a str {
        self.libraries.as_deref().unwrap_or(name)
    }

    /// Returns the digests of all the application's passwords, including the read-only one.
    pub fn digests(&self) -> impl Iterator<Item = &String> {
        self.passwords.iter().chain(&self.read_only_password)
    }

    /// Returns whether the application has adopted any shared database, which clients without an
    /// application can reach too.
    #[must_use]
    pub fn has_adopted(&self) -> bool {
        self.databases.iter().any(|database| Databases::PLAIN.has(*database))
    }

    /// Returns the database numbering for the application's connections; `None` if the entry is
    /// damaged.
    #[must_use]
    pub fn numbering(&self) -> Option<Numbering> {
        Numbering::of_application(&self.databases)
    }

    /// Returns the stored number of the application's database 0.
    #[must_use]
    pub fn home(&self) -> u8 {
        self.databases.first().copied().unwrap_or_default()
    }

    /// Returns the application's databases as a set, without the reserved ones.
    #[must_use]
    pub fn mask(&self) -> Databases {
        Databases(self.numbering().map_or(0, |numbering| numbering.mask()))
    }
}
