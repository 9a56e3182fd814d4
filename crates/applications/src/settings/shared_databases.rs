//! The settings of the shared databases 0 to 15, in the form that a backup stores (R156).

use std::collections::{BTreeMap, BTreeSet};

use eviction::{Databases, Rule};
use serde::{Deserialize, Serialize};

use crate::settings::stored::Settings;

/// Everything that an operator can set for the shared databases. The fields mean the same as in
/// [`Settings`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SharedDatabaseSettings {
    /// The rule of the databases that have no rule of their own.
    pub cluster: Rule,
    /// The rules of individual databases.
    pub databases: BTreeMap<u8, Rule>,
    /// The databases that have their own channels.
    pub own_channels: BTreeSet<u8>,
    /// The relaxed databases.
    pub relaxed: BTreeSet<u8>,
    /// The pinned databases.
    pub pinned: BTreeSet<u8>,
    /// The letters of `notify-keyspace-events`.
    pub event_letters: String,
}

impl SharedDatabaseSettings {
    /// Returns the rule that applies to a shared database.
    #[must_use]
    pub fn rule_of(&self, database: u8) -> Rule {
        self.databases.get(&database).copied().unwrap_or(self.cluster)
    }
}

impl Settings {
    /// Returns the settings of the shared databases.
    #[must_use]
    pub fn plain(&self) -> SharedDatabaseSettings {
        let mut databases = self.databases.clone();
        databases.retain(|database, _| Databases::PLAIN.has(*database));
        SharedDatabaseSettings {
            cluster: self.cluster,
            databases,
            own_channels: self.own_channels.clone(),
            relaxed: self.relaxed.clone(),
            pinned: self.pinned.clone(),
            event_letters: self.event_letters.clone(),
        }
    }
}
