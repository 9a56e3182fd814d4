//! The `Settings` type, which holds all shared settings, and its JSON encoding.

use std::collections::{BTreeMap, BTreeSet};

use eviction::{Databases, Rule};
use serde::{Deserialize, Serialize};

use crate::settings::application::Application;
use crate::settings::durability::Durability;
use crate::settings::site::Site;
use crate::settings::work::Work;

/// The settings of a cluster's databases: everything that controls eviction, the databases'
/// channels, and the applications that they belong to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// Increases with each change.
    pub revision: u64,
    /// The fence: a server that has confirmed only an earlier revision is shut out (R177).
    #[serde(skip_serializing_if = "is_zero")]
    pub fence: u64,
    /// The rule that `CONFIG SET` sets. It applies to all shared databases without their own rule.
    pub cluster: Rule,
    /// The databases that have their own rule. Their data does not count towards the cluster's
    /// limit.
    pub databases: BTreeMap<u8, Rule>,
    /// Nothing is evicted from databases 0 to 15 before this time, in milliseconds since 1970.
    pub paused_until_ms: u64,
    /// For individual stored databases, the time before which nothing is evicted from them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pauses: BTreeMap<u8, u64>,
    /// Whether a change has protected keys from eviction, and nobody has waited for the
    /// [`LEASE`](crate::LEASE) to expire since. Until then, a server may still evict those keys.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_lease_open: bool,
    /// The databases with their own channels: their clients' messages reach only clients of the
    /// same database (R104).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub own_channels: BTreeSet<u8>,
    /// The databases without an application whose writes are acknowledged before they are synced
    /// (R137).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub relaxed: BTreeSet<u8>,
    /// The shared databases that are pinned. The ECS decides pinning, and servers record it here
    /// for backups and histories (R156).
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub pinned: BTreeSet<u8>,
    /// The `notify-keyspace-events` of clients without an application. Servers record it here for
    /// backups and histories.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub event_letters: String,
    /// The applications by their names (R116).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub applications: BTreeMap<String, Application>,
    /// The stored database at which the search for a new application's databases begins.
    #[serde(skip_serializing_if = "is_zero")]
    pub next_database: u8,
    /// Whether the site is closed to all clients, for a switch to another site (R213).
    #[serde(skip_serializing_if = "Site::is_open")]
    pub site: Site,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

impl Settings {
    /// Parses the stored settings. Returns the default settings if no value is stored.
    ///
    /// # Errors
    /// The value is damaged, or was written by a later version.
    pub fn from_stored(value: Option<&[u8]>) -> serde_json::Result<Self> {
        value.map_or_else(|| Ok(Self::default()), serde_json::from_slice)
    }

    /// Encodes the settings for storage.
    #[must_use]
    pub fn to_stored(&self) -> Vec<u8> {
        // Numbers and names can always be written as JSON.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Returns the application that owns a stored database, with its name.
    #[must_use]
    pub fn application_of(&self, database: u8) -> Option<(&str, &Application)> {
        let found = self.applications.iter().find(|(_, entry)| entry.databases.contains(&database));
        found.map(|(name, entry)| (name.as_str(), entry))
    }

    /// Returns the work in progress in which an application takes part, with the name of the
    /// application whose entry records the work.
    #[must_use]
    pub fn work_with(&self, name: &str) -> Option<(&str, &Work)> {
        let mut all = self
            .applications
            .iter()
            .filter_map(|(owner, entry)| Some((owner.as_str(), entry.work.as_ref()?)));
        all.find(|(owner, work)| *owner == name || work.partner.as_deref() == Some(name))
    }

    /// Returns whether an application is a sibling that a command is still filling, or will remove.
    #[must_use]
    pub fn is_temporary(&self, name: &str) -> bool {
        let Some(entry) = self.applications.get(name) else { return false };
        self.work_with(name).is_some_and(|(owner, work)| owner != name && work.discards(entry))
    }

    /// Returns the databases that have their own channels.
    #[must_use]
    pub fn with_own_channels(&self) -> Databases {
        Databases::of(|database| self.own_channels.contains(&database))
    }

    /// Returns the relaxed databases, including those of applications.
    #[must_use]
    pub fn relaxed_databases(&self) -> Databases {
        let plain = Databases::of(|database| self.relaxed.contains(&database));
        let entries = self.applications.values();
        let relaxed = entries.filter(|entry| entry.durability == Durability::Relaxed);
        Databases(relaxed.fold(plain.0, |bits, entry| bits | entry.mask().0))
    }

    /// Returns the databases that are pure caches: they are relaxed, and may evict any key (R131).
    #[must_use]
    pub fn disposable_databases(&self) -> Databases {
        let relaxed = self.relaxed_databases().iter();
        relaxed.filter(|database| self.rule_of(*database).policy.evicts_any_key()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays_readable() {
        let stored = br#"{"revision":2,"cluster":{"len_max":9,"policy":"allkeys-lru"},"databases":{"0":{"len_max":0,"policy":"noeviction"}},"paused_until_ms":0}"#;
        let settings = Settings::from_stored(Some(stored)).unwrap();
        assert_eq!(settings.to_stored(), stored);
        let pools: Vec<_> =
            settings.pools().iter().map(|it| (it.databases.0, it.rule.len_max)).collect();
        assert_eq!(pools, [(1, 0), (0xfffe, 9)]);
    }
}
