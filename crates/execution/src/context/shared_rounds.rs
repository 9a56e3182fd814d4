//! The state that the thread `evict` shares with the threads that answer other servers.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use applications::Settings;
use bitcask::Store;
use eviction::{ColdKeys, Databases};

use super::wakeup::Wakeup;

/// How long the feed of invalidations for client-side caches stays on without a tracking client.
/// Applications restart in less time.
const TRACKING_UNUSED_MAX: Duration = Duration::from_secs(300);

/// The shared state of the eviction rounds.
#[derive(Debug)]
pub struct SharedRounds {
    begun_at: Instant,
    /// The settings under which all slots are measured; `None` while no rounds run.
    measured: Mutex<Option<Arc<Settings>>>,
    /// The coldest keys that remained after the last round.
    coldest: Mutex<ColdKeys>,
    tracking_used_at: Mutex<Instant>,
    /// When each database's latest announced eviction pause ends. The stored settings may not
    /// record that pause.
    pauses: Mutex<BTreeMap<u8, u64>>,
    /// Starts the next round early.
    pub(crate) wakeup: Wakeup,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SharedRounds {
    /// Returns the state of a server whose store has just been opened.
    #[must_use]
    pub fn new(store: &Store) -> Self {
        let begun_at = Instant::now();
        let tracking_used_at = Mutex::new(begun_at);
        let rounds = Self {
            begun_at,
            measured: Mutex::default(),
            coldest: Mutex::default(),
            tracking_used_at,
            pauses: Mutex::default(),
            wakeup: Wakeup::default(),
        };
        rounds.advance_use_time(store);
        rounds
    }

    pub(crate) fn pause(&self, databases: Databases, until_ms: u64) {
        let mut pauses = lock(&self.pauses);
        for database in databases.iter() {
            let end_ms = pauses.entry(database).or_default();
            *end_ms = until_ms.max(*end_ms);
        }
    }

    pub(crate) fn paused_databases(&self, now_ms: u64) -> Databases {
        let pauses = lock(&self.pauses);
        Databases::of(|database| pauses.get(&database).is_some_and(|end_ms| now_ms < *end_ms))
    }

    /// Sets the settings under which slots are measured, and returns the old ones.
    pub(crate) fn replace_measured_settings(
        &self,
        new: Option<Arc<Settings>>,
    ) -> Option<Arc<Settings>> {
        std::mem::replace(&mut lock(&self.measured), new)
    }

    pub(crate) fn measured_settings(&self) -> Option<Arc<Settings>> {
        lock(&self.measured).clone()
    }

    pub(crate) fn coldest(&self) -> ColdKeys {
        lock(&self.coldest).clone()
    }

    pub(crate) fn set_coldest(&self, coldest: ColdKeys) {
        *lock(&self.coldest) = coldest;
    }

    pub(crate) fn advance_use_time(&self, store: &Store) {
        store
            .set_use_time(u32::try_from(self.begun_at.elapsed().as_secs() + 1).unwrap_or(u32::MAX));
    }

    /// Returns whether a client of this server has tracked keys recently, and so may come back.
    pub(crate) fn is_tracking_used(&self, redis: &redis::Shared) -> bool {
        let mut used_at = lock(&self.tracking_used_at);
        if redis.take_tracking_use() {
            *used_at = Instant::now();
        }
        used_at.elapsed() < TRACKING_UNUSED_MAX
    }
}
