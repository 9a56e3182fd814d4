//! The settings of databases 0 to 15, as a backup has them (R156).

use std::collections::{BTreeMap, BTreeSet};

use eviction::{Databases, Rule};
use serde::{Deserialize, Serialize};

use crate::settings::stored::Settings;

/// All that an operator can set for plain databases. The fields are those of [`Settings`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlainSettings {
    /// The rule of the databases without their own.
    pub cluster: Rule,
    /// The rules of single databases.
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

impl PlainSettings {
    /// Returns the rule that holds for a plain database.
    #[must_use]
    pub fn rule_of(&self, database: u8) -> Rule {
        self.databases.get(&database).copied().unwrap_or(self.cluster)
    }
}

impl Settings {
    /// Returns the settings of the plain databases.
    #[must_use]
    pub fn plain(&self) -> PlainSettings {
        let mut databases = self.databases.clone();
        databases.retain(|database, _| Databases::PLAIN.has(*database));
        PlainSettings {
            cluster: self.cluster,
            databases,
            own_channels: self.own_channels.clone(),
            relaxed: self.relaxed.clone(),
            pinned: self.pinned.clone(),
            event_letters: self.event_letters.clone(),
        }
    }
}
