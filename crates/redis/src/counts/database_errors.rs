//! Counts the error replies of each stored database by kind (R165).

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use record_names::STORED_DATABASE_COUNT;

use super::database_counts::RECENT;
use super::error_kinds::ErrorKind;

/// Maximum number of error kinds that a database keeps. A new kind replaces the least recently seen
/// kind.
const KIND_COUNT_MAX: usize = 32;

const BUCKET_TIME: Duration = Duration::from_secs(1);

/// How often a database has had one kind of error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KindCount {
    /// The code and the command.
    pub kind: ErrorKind,
    /// The count since the server's start.
    pub total: u64,
    /// The count of the [last seconds](RECENT).
    pub recent: u64,
}

/// The errors of up to one second.
#[derive(Debug)]
struct Bucket {
    begun_at: Instant,
    count: u64,
}

impl Bucket {
    fn is_recent(&self, now: Instant) -> bool {
        now.duration_since(self.begun_at) <= RECENT
    }
}

#[derive(Debug)]
struct Entry {
    kind: ErrorKind,
    total: u64,
    /// The buckets, oldest first.
    buckets: VecDeque<Bucket>,
}

impl Entry {
    fn add(&mut self, now: Instant) {
        self.total += 1;
        match self.buckets.back_mut() {
            Some(last) if now.duration_since(last.begun_at) < BUCKET_TIME => last.count += 1,
            _ => {
                self.buckets.retain(|bucket| bucket.is_recent(now));
                self.buckets.push_back(Bucket { begun_at: now, count: 1 });
            }
        }
    }

    fn count(&self, now: Instant) -> KindCount {
        let recent = self.buckets.iter().filter(|it| it.is_recent(now)).map(|it| it.count).sum();
        KindCount { kind: self.kind, total: self.total, recent }
    }
}

/// The errors of all stored databases. Each database has its own lock, so that applications do not
/// contend. A database's entries are ordered by the time of their last error.
#[derive(Debug)]
pub struct DatabaseErrors(Box<[Mutex<Vec<Entry>>]>);

impl Default for DatabaseErrors {
    fn default() -> Self {
        Self((0..STORED_DATABASE_COUNT).map(|_| Mutex::default()).collect())
    }
}

impl DatabaseErrors {
    fn entries(&self, database: u8) -> Option<MutexGuard<'_, Vec<Entry>>> {
        Some(self.0.get(usize::from(database))?.lock().unwrap_or_else(PoisonError::into_inner))
    }

    pub(crate) fn add(&self, now: Instant, database: u8, kind: ErrorKind) {
        let Some(mut entries) = self.entries(database) else { return };
        let mut entry = match entries.iter().rposition(|entry| entry.kind == kind) {
            Some(index) => entries.remove(index),
            None => Entry { kind, total: 0, buckets: VecDeque::new() },
        };
        entry.add(now);
        if entries.len() == KIND_COUNT_MAX {
            entries.remove(0);
        }
        entries.push(entry);
    }

    /// Resets a database's counts to zero.
    pub(crate) fn forget(&self, database: u8) {
        if let Some(mut entries) = self.entries(database) {
            entries.clear();
        }
    }

    /// Returns the counts of a database.
    #[must_use]
    pub fn counts(&self, now: Instant, database: u8) -> Vec<KindCount> {
        let Some(entries) = self.entries(database) else { return Vec::new() };
        entries.iter().map(|entry| entry.count(now)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: ErrorKind = ErrorKind { code: "ERR", command: None, lacking: None };

    #[test]
    fn recent_errors_cover_ten_seconds_and_a_forgotten_database_has_none() {
        let errors = DatabaseErrors::default();
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        (0..300).for_each(|tenths| errors.add(at(tenths * 100), 63, KIND));
        let counts = |recent| [KindCount { kind: KIND, total: 300, recent }];
        assert_eq!(errors.counts(at(30_000), 63), counts(100));
        assert_eq!(errors.counts(at(40_000), 63), counts(0));
        errors.forget(63);
        assert_eq!(errors.counts(at(30_000), 63), []);
    }

    #[test]
    fn a_new_kind_beyond_the_limit_replaces_the_least_recently_seen_kind() {
        const NAMES: &str = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJ";
        let errors = DatabaseErrors::default();
        let now = Instant::now();
        let kind = |index: usize| ErrorKind { command: NAMES.get(index..), ..KIND };
        (0..KIND_COUNT_MAX).chain([0, KIND_COUNT_MAX]).for_each(|it| errors.add(now, 1, kind(it)));
        let expected = (2..KIND_COUNT_MAX).chain([0, KIND_COUNT_MAX]).map(kind);
        assert!(errors.counts(now, 1).iter().map(|it| it.kind).eq(expected));
    }
}
