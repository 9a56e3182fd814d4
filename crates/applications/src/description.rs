//! What an operator is told of an application. It has no digests of passwords.

use eviction::{Application, Durability, Kind, Rule, Settings, Stage};
use serde::{Deserialize, Serialize};

/// An entry as `APP LIST` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// Its name.
    pub name: String,
    /// How far it has been added or removed.
    pub stage: Stage,
    /// What it is used for.
    pub kind: Kind,
    /// The stored databases that its clients call 0, 1, and so on.
    pub databases: Vec<u8>,
    /// The stored databases that are held for it besides.
    pub reserved: Vec<u8>,
    /// The limit and the policy that hold for its database 0.
    pub rule: Rule,
    /// Whether that rule is its own. Adopted databases keep those that they had, until one is set.
    pub has_own_rule: bool,
    /// How many passwords it has.
    pub password_count: usize,
    /// Its `notify-keyspace-events`.
    pub event_letters: String,
    /// Whether its clients are told that they talk to a Redis Cluster.
    pub has_cluster_clients: bool,
    /// When its writes are answered.
    pub durability: Durability,
}

impl Description {
    /// Returns the description of one of the entries in `settings`.
    #[must_use]
    pub fn of(name: &str, entry: &Application, settings: &Settings) -> Self {
        Self {
            name: name.to_owned(),
            stage: entry.stage,
            kind: entry.kind,
            databases: entry.databases.clone(),
            reserved: entry.reserved.clone(),
            rule: settings.rule_of(entry.home()),
            has_own_rule: entry.rule.is_some(),
            password_count: entry.passwords.len(),
            event_letters: entry.event_letters.clone(),
            has_cluster_clients: entry.has_cluster_clients,
            durability: entry.durability,
        }
    }

    /// Returns the descriptions of all entries, in the order of their names.
    #[must_use]
    pub fn all(settings: &Settings) -> Vec<Self> {
        settings.applications.iter().map(|(name, entry)| Self::of(name, entry, settings)).collect()
    }
}
