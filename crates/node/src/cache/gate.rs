//! Admission control, which keeps writes from outrunning eviction. Each round of eviction decides
//! which databases' writes are refused, slowed or stopped. Requests read that decision here without
//! a lock (R93).

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use cluster::Time;
use eviction::{Admissions, Databases};

use crate::clock;
use crate::node::Node;

/// The longest wait of a write to a *slowed* database, whose eviction is behind: about one round of
/// eviction.
const SLOWED_MAX: Duration = Duration::from_millis(100);

/// The longest wait of a write to a *stopped* database, which needs free space first. Space comes
/// back after a seal, a merge and a sweep, which take a few seconds together, and several times as
/// long on a busy computer.
const STOPPED_MAX: Duration = Duration::from_secs(30);

const CHECK_EVERY: Duration = Duration::from_millis(10);

/// An upper bound for the bytes by which the keydir grows in a nanosecond. Growth is this slow
/// because each new key is also written to a data file.
const GROWTH_LEN_PER_NS: u64 = 2;

/// The last round's [`Admissions`], stored as atomics that all threads read. They say which
/// databases' writes are refused or must wait.
#[derive(Debug, Default)]
pub(super) struct Gate {
    refused: AtomicU64,
    slowed: AtomicU64,
    stopped: AtomicU64,
    /// The databases whose writes may have to wait, including the slowed and the stopped ones.
    watched: AtomicU64,
    /// Writes to watched databases wait while the keys take more memory than this.
    crowded_memory_len: AtomicU64,
    /// The keys cannot reach `crowded_memory_len` before this [`Time`], so their memory need not be
    /// measured until then.
    uncrowded_until: AtomicU64,
    /// The round's *credit*: the bytes that writes to the watched databases may take in this round.
    credit_len: AtomicU64,
    /// The bytes that writes to the watched databases have taken in this round.
    spent_len: AtomicU64,
    round_count: AtomicU64,
}

impl Node {
    /// Applies the admissions of a round.
    pub fn set_admissions(&self, admissions: Admissions) {
        let Admissions { refused, slowed, stopped, watched, crowded_memory_len, credit_len } =
            admissions;
        let gate = &self.cache.gate;
        gate.refused.store(refused.0, Relaxed);
        gate.slowed.store(slowed.0, Relaxed);
        gate.stopped.store(stopped.0, Relaxed);
        gate.crowded_memory_len
            .store(if watched.0 == 0 { u64::MAX } else { crowded_memory_len }, Relaxed);
        gate.uncrowded_until.store(0, Relaxed);
        gate.credit_len.store(credit_len, Relaxed);
        gate.spent_len.store(0, Relaxed);
        gate.round_count.fetch_add(1, Relaxed);
        gate.watched.store(watched.0, Relaxed);
    }

    /// Counts a write that [may have to wait](Self::may_await_admission). Returns whether the
    /// round's credit was already used up, in which case the write must
    /// [wait](Self::await_admission).
    pub fn overdraws_credit(&self, len: usize) -> bool {
        let gate = &self.cache.gate;
        gate.spent_len.fetch_add(len as u64, Relaxed) > gate.credit_len.load(Relaxed)
    }

    /// Returns the databases that have reached their limit, and cannot evict.
    #[inline]
    pub fn refused_databases(&self) -> Databases {
        Databases(self.cache.gate.refused.load(Relaxed))
    }

    /// Returns whether writes to a database may have to wait. This costs one atomic load.
    #[inline]
    pub fn may_await_admission(&self, database: u8) -> bool {
        Databases(self.cache.gate.watched.load(Relaxed)).has(database)
    }

    /// Returns the longest time for which writes to a database must [wait](Self::await_admission),
    /// or `None` if they need not wait.
    pub fn admission_wait(&self, database: u8) -> Option<Duration> {
        let gate = &self.cache.gate;
        let has = |databases: &AtomicU64| Databases(databases.load(Relaxed)).has(database);
        // Ask the store too: it counts as full until memory is next measured, even if its keys have
        // shrunk.
        let is_crowded = || self.store.is_memory_full() || self.are_keys_crowded();
        if has(&gate.stopped) || has(&gate.watched) && is_crowded() {
            return Some(STOPPED_MAX);
        }
        has(&gate.slowed).then_some(SLOWED_MAX)
    }

    /// Returns whether the keys take more memory than caches may fill. Measuring them locks each
    /// slot that has changed, so it is skipped until they could have grown to the limit.
    fn are_keys_crowded(&self) -> bool {
        let gate = &self.cache.gate;
        let now = clock::now();
        if now < Time(gate.uncrowded_until.load(Relaxed)) {
            return false;
        }
        let len_max = gate.crowded_memory_len.load(Relaxed);
        let Some(free_len) = len_max.checked_sub(self.store.keys_len()) else { return true };
        gate.uncrowded_until.store(now.0.saturating_add(free_len / GROWTH_LEN_PER_NS), Relaxed);
        false
    }

    /// Waits until eviction has made space in a database. If the round's credit is used up, the
    /// wait also lasts until the next round. It ends early when the server stops. It ends at the
    /// latest after `STOPPED_MAX`, or after `SLOWED_MAX` if the database is only slowed.
    #[cold]
    pub fn await_admission(&self, database: u8) {
        let gate = &self.cache.gate;
        let (begun_at, round_count) = (clock::now(), gate.round_count.load(Relaxed));
        let wait_max = || {
            let lacks_credit = gate.round_count.load(Relaxed) == round_count
                && gate.spent_len.load(Relaxed) > gate.credit_len.load(Relaxed)
                && self.may_await_admission(database);
            lacks_credit.then_some(STOPPED_MAX).or_else(|| self.admission_wait(database))
        };
        while wait_max().is_some_and(|limit| clock::since(begun_at) < limit) && !self.is_ending() {
            clock::sleep(CHECK_EVERY);
        }
    }
}
