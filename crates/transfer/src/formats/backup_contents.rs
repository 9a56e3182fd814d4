//! Describes a backup's contents: which databases it holds, and who owns each (R127).
//!
//! A backup identifies databases by the numbers under which its servers stored them. Each of its
//! databases is either shared, or belongs to exactly one application. Keys in any other database
//! are not restored.

use std::fmt;

use applications::{Application, Durability, Kind, Settings, SharedDatabaseSettings, Stage, Work};
use eviction::Policy;
use record_names::{DATABASE_COUNT, STORED_DATABASE_COUNT};
use serde::{Deserialize, Serialize};

/// An application in a backup. The file stores it as JSON, followed by its libraries.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedApplication {
    /// The application's name.
    pub name: String,
    /// Whether the application is a queue, a store or a cache.
    pub kind: Kind,
    /// The numbers under which this backup stores the application's databases 0, 1 and so on.
    pub databases: Vec<u8>,
    /// The application's data limit in bytes, or 0 for no limit.
    pub len_max: u64,
    /// The eviction policy that applies at the limit.
    pub policy: Policy,
    /// Whether the application presents itself to its clients as a Redis Cluster.
    pub has_cluster_clients: bool,
    /// Whether the application's writes wait for the disk.
    #[serde(default)]
    pub durability: Durability,
    /// The application's `notify-keyspace-events`.
    pub event_letters: String,
    /// The digests of the application's passwords, oldest first.
    pub digests: Vec<String>,
    /// The settings that version 0.1.15 does not know.
    #[serde(flatten)]
    pub later: LaterSettings,
    /// The source code of the application's function libraries, and its
    /// [indexes](redis::indexes::SavedIndex).
    #[serde(skip)]
    pub libraries: Vec<Vec<u8>>,
}

/// The settings of an application that need a backup file of at least version 4.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LaterSettings {
    /// Whether the application is pinned. Set only if that differs from the default of its kind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pinning: Option<bool>,
    /// The commands that the application's clients may not use.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub denied: Vec<String>,
    /// The digest of the application's read-only password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_only_digest: Option<String>,
    /// Whether the application should stay closed.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_closed: bool,
    /// Whether a restore was still storing the application's keys when the backup was taken.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_half_restored: bool,
    /// If this application is a sibling: the name of the application for which a command created
    /// it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sibling_of: Option<String>,
}

impl fmt::Debug for SavedApplication {
    /// Leaves out the digests.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("SavedApplication");
        fields.field("name", &self.name).field("databases", &self.databases).finish_non_exhaustive()
    }
}

impl SavedApplication {
    /// Builds the saved form of an application. If its adopted databases have different eviction
    /// policies, the application gets the policy that evicts least. A running task is not saved, so
    /// an application that the task has closed is saved as open (R160).
    fn of(name: &str, entry: &Application, settings: &Settings) -> Self {
        let Application {
            id: _,
            first_id: _,
            stage: _,
            kind,
            ref databases,
            reserved: _,
            rule: _,
            ref passwords,
            ref event_letters,
            has_cluster_clients,
            durability,
            pinning,
            ref read_only_password,
            ref denied,
            is_closed,
            libraries: _,
            ref sibling_of,
            ref work,
        } = *entry;
        let rule = settings.merged_rule(databases);
        let is_closed_by_task = settings
            .work_with(name)
            .is_some_and(|(_, work)| work.closed.iter().any(|it| it == name));
        Self {
            name: name.to_owned(),
            kind,
            databases: databases.clone(),
            len_max: rule.len_max,
            policy: rule.policy,
            has_cluster_clients,
            durability,
            event_letters: event_letters.clone(),
            digests: passwords.clone(),
            later: LaterSettings {
                pinning,
                denied: denied.clone(),
                read_only_digest: read_only_password.clone(),
                is_closed: is_closed && !is_closed_by_task,
                is_half_restored: work.as_ref().is_some_and(Work::may_lack_keys),
                sibling_of: sibling_of.clone(),
            },
            libraries: Vec::new(),
        }
    }
}

/// The owners of a backup's databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contents {
    /// The shared databases.
    pub plain: Vec<u8>,
    /// The settings of the shared databases, as far as the backup includes them.
    pub shared_settings: SharedDatabaseSettings,
    /// The applications, each with its databases.
    pub applications: Vec<SavedApplication>,
    /// Whether the backup holds a single application and nothing else.
    pub is_partial: bool,
    /// The id of the store that wrote the backup. Files from before 0.1.17 have none (R194).
    pub store: Option<u128>,
}

impl Default for Contents {
    /// Returns the contents of a backup without applications.
    fn default() -> Self {
        Self {
            plain: (0..DATABASE_COUNT).collect(),
            shared_settings: SharedDatabaseSettings::default(),
            applications: Vec::new(),
            is_partial: false,
            store: None,
        }
    }
}

impl Contents {
    /// Returns the application's name, if this is the backup of a single application.
    pub fn only_application(&self) -> Option<&str> {
        self.applications.first().filter(|_| self.is_partial).map(|it| it.name.as_str())
    }

    /// Returns the contents of a backup of a store with these `settings`, still without libraries.
    /// Half-added applications are omitted, because they have no keys yet. So are half-removed
    /// applications and temporary siblings, because their keys are about to be deleted.
    pub(crate) fn of(settings: &Settings) -> Self {
        let mut contents = Self { shared_settings: settings.plain(), ..Self::default() };
        for (name, entry) in &settings.applications {
            if entry.stage != Stage::Adding {
                contents.plain.retain(|database| !entry.databases.contains(database));
            }
            if entry.stage == Stage::Ready && !settings.is_temporary(name) {
                contents.applications.push(SavedApplication::of(name, entry, settings));
            }
        }
        contents
    }

    /// Narrows the contents to the application `name`. Returns `None` if there is no such
    /// application.
    pub(crate) fn only(mut self, name: &str) -> Option<Self> {
        self.applications.retain(|application| application.name == name);
        (!self.applications.is_empty()).then_some(Self {
            plain: Vec::new(),
            shared_settings: SharedDatabaseSettings::default(),
            is_partial: true,
            ..self
        })
    }

    /// Returns whether the contents include settings that version 0.1.15 would omit.
    pub(crate) fn has_later_settings(&self) -> bool {
        self.shared_settings != SharedDatabaseSettings::default()
            || self.applications.iter().any(|it| it.later != LaterSettings::default())
    }

    /// Returns whether a stored database is relaxed and may evict any key (R131).
    pub fn is_cache(&self, database: u8) -> bool {
        let plain = &self.shared_settings;
        let owner = self.applications.iter().find(|it| it.databases.contains(&database));
        let is_relaxed = plain.relaxed.contains(&database)
            || owner.is_some_and(|it| it.durability == Durability::Relaxed);
        // An adopted database keeps its own policy.
        let evicts_any_key = owner.is_some_and(|it| it.policy.evicts_any_key())
            || (database < DATABASE_COUNT && plain.rule_of(database).policy.evicts_any_key());
        is_relaxed && evicts_any_key
    }

    /// Returns the shared databases and those of all applications.
    fn databases(&self) -> impl Iterator<Item = u8> {
        self.plain.iter().chain(self.applications.iter().flat_map(|it| &it.databases)).copied()
    }

    /// Returns a bit mask of the backup's databases.
    pub(crate) fn mask(&self) -> u64 {
        self.databases().fold(0, |mask, it| mask | 1_u64.checked_shl(it.into()).unwrap_or(0))
    }

    /// Returns whether these contents could have come from a server: each database has one owner,
    /// and each application name is valid.
    pub(crate) fn is_valid(&self) -> bool {
        let is_proper = |it: &SavedApplication| {
            (1..=usize::from(DATABASE_COUNT)).contains(&it.databases.len())
                && applications::check_name(&it.name).is_ok()
        };
        self.plain.iter().all(|database| *database < DATABASE_COUNT)
            && self.databases().all(|database| database < STORED_DATABASE_COUNT)
            && self.databases().count() == self.mask().count_ones() as usize
            && self.applications.iter().all(is_proper)
            && self.applications.is_sorted_by(|one, next| one.name < next.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ready_applications_are_saved_and_databases_being_removed_are_omitted_r127() {
        let entry = |stage: &str, databases: &str| {
            format!(
                r#"{{"id":1,"stage":"{stage}","kind":"store","databases":{databases},"rule":null,"passwords":["0f0f"]}}"#
            )
        };
        let stored = format!(
            r#"{{"databases":{{"3":{{"len_max":5,"policy":"allkeys-lru"}},"4":{{"len_max":6,"policy":"volatile-ttl"}}}},
                "applications":{{"new":{},"old":{},"shop":{}}}}}"#,
            entry("adding", "[1,16]"),
            entry("removing", "[2,17]"),
            entry("ready", "[3,4]"),
        );
        let contents = Contents::of(&Settings::from_stored(Some(stored.as_bytes())).unwrap());
        assert_eq!(contents.plain, [0, 1].into_iter().chain(5..16).collect::<Vec<_>>());
        assert_eq!(contents.mask(), 0xffff & !(1 << 2));
        let [shop] = contents.applications.as_slice() else { panic!("{contents:?}") };
        assert_eq!((shop.len_max, shop.policy), (11, Policy::VolatileTtl));
        assert!(!format!("{shop:?}").contains("0f0f"));
    }
}
