//! What a server's last round of eviction has found. `INFO` shows that, and waits for nobody.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use eviction::{Amounts, Databases, Plan, Rule, Settings};

/// How long a change waits until it is in force at its own server.
const IN_FORCE_WAIT_MAX: Duration = Duration::from_secs(2);

/// How long the first clients of a server wait until it has read the settings.
const FIRST_READ_WAIT_MAX: Duration = Duration::from_secs(1);

/// A key that has most of a server's requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HotKey {
    /// The server's address.
    pub server: String,
    /// The key's [name](names).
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
    /// Whether a move from Redis or a restore keeps keys from being evicted.
    pub(crate) is_paused: bool,
    /// Whether all primaries go by these settings.
    is_complete: bool,
    /// Whether the server has read the settings since its start.
    was_read: bool,
}

/// The last [`Status`], for all threads.
#[derive(Debug, Default)]
pub struct EvictionStats {
    status: Mutex<Status>,
    posted: Condvar,
    own_channels: AtomicU64,
    /// When the first client has asked for the settings.
    first_wait_at: OnceLock<Instant>,
}

impl EvictionStats {
    fn lock(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Shows the outcome of a round. There is no plan while the settings need none.
    pub fn post(&self, settings: &Settings, plan: Option<&Plan>, is_paused: bool) {
        let mut status = self.lock();
        *status = Status {
            settings: settings.clone(),
            totals: plan.map(|plan| plan.totals),
            evicted_count: plan.map_or(status.evicted_count, |plan| plan.evicted_count),
            is_paused,
            is_complete: plan.is_none_or(|plan| plan.is_complete),
            was_read: true,
        };
        self.posted.notify_all();
    }

    /// Sets the databases that have their own channels. The server has just read the settings.
    pub fn set_own_channels(&self, databases: Databases) {
        self.own_channels.store(databases.0, Relaxed);
        self.lock().was_read = true;
        self.posted.notify_all();
    }

    /// Returns the bits of the databases that have their own channels.
    #[inline]
    pub fn own_channels(&self) -> u64 {
        self.own_channels.load(Relaxed)
    }

    /// Waits a moment until a server that has just started has read the settings (R104).
    pub fn await_first_read(&self) {
        let waited = self.first_wait_at.get_or_init(Instant::now).elapsed();
        let left = FIRST_READ_WAIT_MAX.saturating_sub(waited);
        drop(self.posted.wait_timeout_while(self.lock(), left, |status| !status.was_read));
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

    /// Waits a moment until a complete round has gone by this revision of the settings.
    pub(crate) fn await_revision(&self, revision: u64) {
        let is_old =
            |status: &mut Status| status.settings.revision < revision || !status.is_complete;
        // A primary that is silent learns of the change before it evicts again.
        drop(self.posted.wait_timeout_while(self.lock(), IN_FORCE_WAIT_MAX, is_old));
    }
}
