//! The description of an application that operators see. It contains no password digests.

use crate::error::Error;
use crate::options::Options;
use crate::settings::{Application, Durability, Kind, Settings, Stage, Work};
use eviction::Rule;
use serde::{Deserialize, Serialize};

/// An application's entry as `APP LIST` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The application's name.
    pub name: String,
    /// Whether the application is being added, is ready, or is being removed.
    pub stage: Stage,
    /// What the application is used for.
    pub kind: Kind,
    /// The stored databases that the application's clients call 0, 1, and so on.
    pub databases: Vec<u8>,
    /// Additional stored databases that are reserved for the application.
    pub reserved: Vec<u8>,
    /// The limit and the policy of the application's database 0.
    pub rule: Rule,
    /// Whether `rule` applies to all of the application's databases. If not, each has its own rule.
    pub has_own_rule: bool,
    /// How many passwords the application has.
    pub password_count: usize,
    /// The application's `notify-keyspace-events`.
    pub event_letters: String,
    /// Whether the application's clients are told that they talk to a Redis Cluster.
    pub has_cluster_clients: bool,
    /// When the application's writes are acknowledged.
    pub durability: Durability,
    /// The id of the application's entry, for `APP USE`.
    pub id: u64,
    /// Whether the databases should be pinned. Set only if that differs from the kind's default.
    #[serde(default)]
    pub pinning: Option<bool>,
    /// Whether the application has a read-only password.
    #[serde(default)]
    pub has_read_only_password: bool,
    /// The commands that the application's clients may not run.
    #[serde(default)]
    pub denied: Vec<String>,
    /// Whether the application is closed to its clients.
    #[serde(default)]
    pub is_closed: bool,
    /// If this application is a sibling (the closed copy that a rewind or a change of placement
    /// fills), the name of its original.
    #[serde(default)]
    pub sibling_of: Option<String>,
    /// The multi-step task in which the application takes part, with the name of the application
    /// whose entry records the task.
    #[serde(default)]
    pub work: Option<(String, Work)>,
}

impl Description {
    /// Returns the description of one of the entries in `settings`.
    #[must_use]
    pub fn of(name: &str, entry: &Application, settings: &Settings) -> Self {
        let Application {
            id,
            first_id: _,
            stage,
            kind,
            ref databases,
            ref reserved,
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
            work: _,
        } = *entry;
        Self {
            name: name.to_owned(),
            stage,
            kind,
            databases: databases.clone(),
            reserved: reserved.clone(),
            rule: settings.rule_of(entry.home()),
            has_own_rule: settings.have_one_policy(databases),
            password_count: passwords.len(),
            event_letters: event_letters.clone(),
            has_cluster_clients,
            durability,
            id,
            pinning,
            has_read_only_password: read_only_password.is_some(),
            denied: denied.clone(),
            is_closed,
            sibling_of: sibling_of.clone(),
            work: settings.work_with(name).map(|(owner, work)| (owner.to_owned(), work.clone())),
        }
    }

    /// Returns whether the application's databases should be pinned.
    #[must_use]
    pub fn is_pinned(&self) -> bool {
        self.pinning.unwrap_or(self.kind.is_pinned())
    }

    /// Returns the adopted databases, which clients without an application can reach too.
    #[must_use]
    pub fn adopted(&self) -> Vec<u8> {
        self.databases.iter().copied().filter(|it| *it < record_names::DATABASE_COUNT).collect()
    }

    /// Returns whether the application is a pure cache: it is relaxed, and any of its keys may be
    /// evicted.
    #[must_use]
    pub fn is_disposable(&self) -> bool {
        self.durability == Durability::Relaxed
            && self.has_own_rule
            && self.rule.policy.evicts_any_key()
    }

    /// Returns whether the application matches every setting that is given in `options`.
    #[must_use]
    pub fn agrees_with(&self, options: &Options) -> bool {
        let Options {
            kind,
            database_count,
            adopted: _,
            len_max,
            policy,
            durability,
            has_cluster_clients,
            event_letters,
            is_pinned,
            denied,
            restored: _,
        } = options;
        kind.is_none_or(|kind| kind == self.kind)
            && len_max.is_none_or(|len| len == self.rule.len_max)
            && policy.is_none_or(|policy| policy == self.rule.policy)
            && durability.is_none_or(|it| it == self.durability)
            && database_count.is_none_or(|it| usize::from(it) == self.databases.len())
            && has_cluster_clients.is_none_or(|it| it == self.has_cluster_clients)
            && event_letters.as_ref().is_none_or(|it| *it == self.event_letters)
            && is_pinned.is_none_or(|it| it == self.is_pinned())
            && denied.as_ref().is_none_or(|it| *it == self.denied)
    }

    /// Returns the error for other commands if a task is already in progress on the application.
    #[must_use]
    pub fn busy(&self) -> Option<Error> {
        let (name, work) = self.work.as_ref()?;
        Some(Error::Busy { name: name.clone(), task: work.task.name() })
    }

    /// Returns the descriptions of all entries, in the order of their names.
    #[must_use]
    pub fn all(settings: &Settings) -> Vec<Self> {
        settings.applications.iter().map(|(name, entry)| Self::of(name, entry, settings)).collect()
    }
}
