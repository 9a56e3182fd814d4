//! Caches the result of this server's last eviction round, so that `INFO` can show it without
//! blocking.

use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use applications::Settings;
use eviction::{Amounts, Databases, Plan, Rule};

/// How long a change of the settings waits to take effect on the server that made it.
const IN_FORCE_WAIT_MAX: Duration = Duration::from_secs(2);

/// A key that receives most of a server's requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotKey {
    /// The server's address.
    pub server: String,
    /// The key's [name](record_names).
    pub name: Vec<u8>,
    /// The key's percentage of the server's requests.
    pub percent: u64,
}

/// The result of an eviction round.
#[derive(Clone, Debug, Default)]
pub(crate) struct Status {
    pub(crate) settings: Settings,
    /// The amount of data in the whole cluster; `None` while no limit and no policy is set.
    pub(crate) totals: Option<Amounts>,
    pub(crate) evicted_count: u64,
    /// The databases in which eviction is paused by a migration from Redis or by a restore.
    pub(crate) paused: Databases,
    /// Whether all primaries have applied these settings.
    is_complete: bool,
}

/// The latest [`Status`], shared between threads.
#[derive(Debug, Default)]
pub struct EvictionStats {
    status: Mutex<Status>,
    posted: Condvar,
}

impl EvictionStats {
    fn lock(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Publishes the result of a round. `plan` is `None` while the settings require no plan.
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

    /// Returns the eviction rule of a database.
    pub fn rule_of(&self, database: u8) -> Rule {
        self.lock().settings.rule_of(database)
    }

    /// Waits briefly until this server has read this revision of the settings.
    pub(crate) fn await_read(&self, revision: u64) {
        let is_old = |status: &mut Status| status.settings.revision < revision;
        drop(self.posted.wait_timeout_while(self.lock(), IN_FORCE_WAIT_MAX, is_old));
    }

    /// Returns the pool of a database.
    pub fn pool_of(&self, database: u8) -> eviction::Pool {
        self.lock().settings.pool_of(database)
    }

    /// Returns the cluster-wide size of `databases` in bytes; `None` unless the servers run
    /// eviction rounds.
    pub fn total_len(&self, databases: &[u8]) -> Option<u64> {
        let databases = eviction::Databases::of(|it| databases.contains(&it));
        Some(self.lock().totals.as_ref()?.of(databases).len)
    }

    /// Returns the cluster-wide amount of data in each database; `None` unless the servers run
    /// eviction rounds.
    pub fn totals(&self) -> Option<Amounts> {
        self.lock().totals
    }

    /// Waits briefly until a complete round has used this revision of the settings.
    pub(crate) fn await_revision(&self, revision: u64) {
        let is_old =
            |status: &mut Status| status.settings.revision < revision || !status.is_complete;
        // A timeout is harmless: an unresponsive primary learns of the change before it evicts
        // again.
        drop(self.posted.wait_timeout_while(self.lock(), IN_FORCE_WAIT_MAX, is_old));
    }
}
