//! What an operator is told of an application. It has no digests of passwords.

use crate::error::Error;
use crate::options::Options;
use crate::settings::{Application, Durability, Kind, Settings, Stage, Work};
use eviction::Rule;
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
    /// Whether that rule holds for all its databases. If not, each has its own.
    pub has_own_rule: bool,
    /// How many passwords it has.
    pub password_count: usize,
    /// Its `notify-keyspace-events`.
    pub event_letters: String,
    /// Whether its clients are told that they talk to a Redis Cluster.
    pub has_cluster_clients: bool,
    /// When its writes are answered.
    pub durability: Durability,
    /// Its entry's id, for `APP USE`.
    pub id: u64,
    /// Whether its databases are to be pinned, if its kind says otherwise.
    #[serde(default)]
    pub pinning: Option<bool>,
    /// Whether it has a password that only reads.
    #[serde(default)]
    pub has_read_only_password: bool,
    /// The commands that its clients may not give.
    #[serde(default)]
    pub denied: Vec<String>,
    /// Whether its clients are kept out.
    #[serde(default)]
    pub is_closed: bool,
    /// The application beside which a command has made this one.
    #[serde(default)]
    pub sibling_of: Option<String>,
    /// The work in which it takes part, with the name of the application that this is for.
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

    /// Returns whether its databases are to be pinned.
    #[must_use]
    pub fn is_pinned(&self) -> bool {
        self.pinning.unwrap_or(self.kind.is_pinned())
    }

    /// Returns the databases that plain clients reach too.
    #[must_use]
    pub fn adopted(&self) -> Vec<u8> {
        self.databases.iter().copied().filter(|it| *it < record_names::DATABASE_COUNT).collect()
    }

    /// Returns whether it is only a cache: it is relaxed, and any of its keys may be evicted.
    #[must_use]
    pub fn is_disposable(&self) -> bool {
        self.durability == Durability::Relaxed
            && self.has_own_rule
            && self.rule.policy.evicts_any_key()
    }

    /// Returns whether the application has every setting that `options` give.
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

    /// Returns why no other command may begin to work on it, if that is so.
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
