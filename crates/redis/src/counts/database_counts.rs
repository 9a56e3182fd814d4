//! Counts the activity in each stored database on this server, both since its start and over the
//! last seconds (R124).
//!
//! No background thread samples the counts. Instead, a caller that adds to a count first takes a
//! sample of all counts if one is due. The recent counts are the increase since the oldest sample
//! of the last seconds.
//!
//! A command is attributed to its connection's database. So a shared database that an application
//! has adopted also counts the commands of clients without an application. Database 0 also counts
//! the commands of connections that have not logged in, failed logins, and `LOADING` for a closed
//! application. The line protocol is not counted. A command's time includes its waits, so an
//! application that is slowed down by another one shows slow commands too.
//!
//! When an application gives a database up, each server clears the database's counts and slow
//! commands before a new owner logs in. Prometheus gets each server's own counters, because a sum
//! would decrease when a server restarts.

use std::collections::VecDeque;
use std::ops::Index;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use record_names::STORED_DATABASE_COUNT;

/// The time that recent counts cover. It is long enough for a single slow command to be noticed.
pub const RECENT: Duration = Duration::from_secs(10);

const SAMPLE_EVERY: Duration = Duration::from_secs(1);

/// What is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counted {
    /// The commands of clients, including refused and unknown commands.
    Requests,
    /// How long connections have waited for their commands, in nanoseconds.
    RequestNanos,
    /// The requests with which client libraries set up or check a connection.
    Handshakes,
    /// The error replies, except the harmless ones that client libraries get when they probe for
    /// features.
    Errors,
    /// The entries added to the slow log.
    SlowCommands,
    /// How long the slow commands have taken, in nanoseconds.
    SlowNanos,
    /// The commands and logins that were refused because of a limit or a quota.
    Refusals,
    /// The keys that this server has evicted.
    Evictions,
}

const COUNTED_COUNT: usize = Counted::Evictions as usize + 1;

/// The values of one database's counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts([u64; COUNTED_COUNT]);

impl Index<Counted> for Counts {
    type Output = u64;

    fn index(&self, counted: Counted) -> &u64 {
        self.0.get(counted as usize).unwrap_or(&0)
    }
}

/// One database's counts, in a cache line of their own, so that applications do not contend.
#[derive(Debug, Default)]
#[repr(align(64))]
struct Counters([AtomicU64; COUNTED_COUNT]);

/// A snapshot of the counts of all databases.
#[derive(Debug)]
struct Sample {
    at: Instant,
    by_database: Vec<Counts>,
}

/// The counts of all stored databases.
#[derive(Debug)]
pub struct DatabaseCounts {
    counters: Box<[Counters]>,
    /// The samples, oldest first.
    samples: Mutex<VecDeque<Sample>>,
}

impl Default for DatabaseCounts {
    fn default() -> Self {
        let counters = (0..STORED_DATABASE_COUNT).map(|_| Counters::default()).collect();
        Self { counters, samples: Mutex::default() }
    }
}

impl DatabaseCounts {
    fn samples(&self) -> MutexGuard<'_, VecDeque<Sample>> {
        self.samples.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a sample, if one is due.
    pub(crate) fn sample(&self, now: Instant) {
        let mut samples = self.samples();
        if samples.back().is_none_or(|last| now.duration_since(last.at) >= SAMPLE_EVERY) {
            samples.retain(|sample| sample.is_recent(now));
            samples.push_back(Sample { at: now, by_database: self.totals() });
        }
    }

    /// Adds to a count without taking a sample. The caller must have called [sample](Self::sample)
    /// recently.
    #[inline]
    pub(crate) fn add_sampled(&self, database: u8, counted: Counted, count: u64) {
        let counters = self.counters.get(usize::from(database));
        if let Some(counter) = counters.and_then(|it| it.0.get(counted as usize)) {
            counter.fetch_add(count, Relaxed);
        }
    }

    /// Adds to a count.
    pub fn add(&self, database: u8, counted: Counted, count: u64) {
        self.sample(Instant::now());
        self.add_sampled(database, counted, count);
    }

    /// Counts a refusal because of a quota. Needed only for errors that do not begin with `OOM`,
    /// since those are counted automatically.
    pub fn note_refusal(&self, database: u8) {
        self.add(database, Counted::Refusals, 1);
    }

    /// Resets a database's counts to zero.
    pub(crate) fn forget(&self, database: u8) {
        let index = usize::from(database);
        let mut samples = self.samples();
        for counts in samples.iter_mut().filter_map(|sample| sample.by_database.get_mut(index)) {
            *counts = Counts::default();
        }
        for counter in self.counters.get(index).into_iter().flat_map(|it| &it.0) {
            counter.store(0, Relaxed);
        }
    }

    /// Returns the counts since the server's start, by database.
    #[must_use]
    pub fn totals(&self) -> Vec<Counts> {
        let read = |counters: &Counters| Counts(counters.0.each_ref().map(|it| it.load(Relaxed)));
        self.counters.iter().map(read).collect()
    }

    /// Returns the counts of the [last seconds](RECENT), by database.
    #[must_use]
    pub fn recent(&self, now: Instant) -> Vec<Counts> {
        let samples = self.samples();
        let mut all = self.totals();
        let Some(oldest) = samples.iter().find(|sample| sample.is_recent(now)) else {
            return vec![Counts::default(); all.len()];
        };
        // The sample may be up to a second too old. Scale the counts, or a steady rate would read
        // too high.
        let age_ms = now.duration_since(oldest.at).max(RECENT).as_millis();
        for (counts, earlier) in all.iter_mut().zip(&oldest.by_database) {
            for (count, earlier) in counts.0.iter_mut().zip(earlier.0) {
                let added = u128::from(count.saturating_sub(earlier));
                let rounded = (added * RECENT.as_millis() + age_ms / 2) / age_ms;
                *count = rounded.try_into().unwrap_or(u64::MAX);
            }
        }
        all
    }
}

impl Sample {
    fn is_recent(&self, now: Instant) -> bool {
        now.duration_since(self.at) <= RECENT + SAMPLE_EVERY
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recent_counts_cover_ten_seconds_and_a_forgotten_database_has_none() {
        let counts = DatabaseCounts::default();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        for ms in 0..30_500 {
            counts.sample(at(ms));
            counts.add_sampled(63, Counted::Requests, if ms < 10_000 { 1 } else { 3 });
            counts.add_sampled(2, Counted::Errors, 1);
        }
        assert!(counts.samples().len() <= 13);
        assert_eq!(counts.recent(at(30_500))[63][Counted::Requests], 30_000);
        assert_eq!(counts.recent(at(42_000))[63][Counted::Requests], 0);
        assert_eq!(counts.totals()[63][Counted::Requests], 71_500);

        counts.forget(63);
        counts.add_sampled(63, Counted::Requests, 1);
        assert_eq!(counts.recent(at(30_500))[63][Counted::Requests], 1);
        assert_eq!(counts.totals()[63][Counted::Requests], 1);
        assert_eq!(counts.totals()[2][Counted::Errors], 30_500);
    }
}
