//! What a server's last round of eviction has found. `INFO` shows that, and waits for nobody.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use applications::Settings;
use eviction::{Amounts, Databases, Plan, Rule};

/// How long a change waits until it is in force at its own server.
const IN_FORCE_WAIT_MAX: Duration = Duration::from_secs(2);

/// A key that has most of a server's requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotKey {
    /// The server's address.
    pub server: String,
    /// The key's [name](record_names).
    pub name: Vec<u8>,
    /// Its share of the requests, in hundredths.
    pub percent: u64,
}

/// The outcome of a round.
#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    pub(crate) settings: Settings,
    /// The data of the whole cluster; `None` while no limit and no policy is set.
    pub(crate) totals: Option<Amounts>,
    pub(crate) evicted_count: u64,
    /// The databases whose keys a move from Redis or a restore keeps from being evicted.
    pub(crate) paused: Databases,
    /// Whether all primaries go by these settings.
    is_complete: bool,
}

/// The last [`Status`], for all threads.
#[derive(Debug, Default)]
pub struct EvictionStats {
    status: Mutex<Status>,
    posted: Condvar,
}

impl EvictionStats {
    fn lock(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Shows the outcome of a round. There is no plan while the settings need none.
    pub fn post(&self, settings: &Settings, plan: Option<&Plan>, paused: Databases) {
        let mut status = self.lock();
        *status = Status {
            settings: settings.clone(),
            totals: plan.map(|plan| plan.totals),
            evicted_count: plan.map_or(status.evicted_count, |plan| plan.evicted_count),
            paused,
            is_complete: plan.is_none_or(|plan| plan.is_complete),
        };
        self.posted.notify_all();
    }

    pub(crate) fn status(&self) -> Status {
        self.lock().clone()
    }

    pub(crate) fn evicted_count(&self) -> u64 {
        self.lock().evicted_count
    }

    /// Returns the rule of a database.
    pub fn rule_of(&self, database: u8) -> Rule {
        self.lock().settings.rule_of(database)
    }

    /// Waits a moment until this server has read this revision of the settings.
    pub(crate) fn await_read(&self, revision: u64) {
        let is_old = |status: &mut Status| status.settings.revision < revision;
        drop(self.posted.wait_timeout_while(self.lock(), IN_FORCE_WAIT_MAX, is_old));
    }

    /// Returns the pool of a database.
    pub fn pool_of(&self, database: u8) -> eviction::Pool {
        self.lock().settings.pool_of(database)
    }

    /// Returns the bytes of some databases in the whole cluster, while servers make rounds.
    pub fn total_len(&self, databases: &[u8]) -> Option<u64> {
        let databases = eviction::Databases::of(|it| databases.contains(&it));
        Some(self.lock().totals.as_ref()?.of(databases).len)
    }

    /// Returns the data of each database in the whole cluster, while servers make rounds.
    pub fn totals(&self) -> Option<Amounts> {
        self.lock().totals
    }

    /// Waits a moment until a complete round has gone by this revision of the settings.
    pub(crate) fn await_revision(&self, revision: u64) {
        let is_old =
            |status: &mut Status| status.settings.revision < revision || !status.is_complete;
        // A primary that is silent learns of the change before it evicts again.
        drop(self.posted.wait_timeout_while(self.lock(), IN_FORCE_WAIT_MAX, is_old));
    }
}
