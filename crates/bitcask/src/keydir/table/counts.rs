//! Counts the values in one part of a slot's table by database, and finds those that have expired.

use super::{ScanHash, Table};
use crate::keydir::by_database::ByDatabase;
use crate::keydir::entry::Entry;
use crate::keydir::totals::SlotKeyCounts;
use crate::reserved::Space;
use crate::stats::KeyCounts;

/// A part's value counts, by database number. Values of a database that was emptied (*cleared*)
/// since they were written are not counted.
#[derive(Debug, Default)]
pub(super) struct DatabaseCounts(ByDatabase<Database>);

/// The counts of a part's values in one database.
#[derive(Clone, Copy, Debug, Default)]
struct Database {
    value_count: usize,
    /// The bytes of the values' records.
    len: u64,
    /// The number of values that have an expiry time, and a time before which none of them expires.
    expiring_count: usize,
    unexpired_until_ms: u64,
}

impl DatabaseCounts {
    fn get(&self, number: u8) -> Database {
        self.0.get(number)
    }

    #[inline]
    fn get_mut(&mut self, number: u8) -> &mut Database {
        self.0.get_mut(number)
    }

    /// Returns the number and the counts of the `index`-th database in use.
    fn at(&self, index: usize) -> Option<(u8, Database)> {
        self.0.as_slice().get(index).copied()
    }

    pub(super) fn value_count(&self, number: u8) -> usize {
        self.get(number).value_count
    }

    /// Returns the bytes of a database's records.
    pub(super) fn len_mut(&mut self, number: u8) -> &mut u64 {
        &mut self.get_mut(number).len
    }

    /// Counts an entry, if it is the value of a user's key.
    pub(super) fn add(&mut self, entry: &Entry) {
        if let Space::Database(number) = entry.space
            && !entry.is_tombstone
        {
            let database = self.get_mut(number);
            database.value_count += 1;
            database.len += entry.live_len();
            database.expiring_count += usize::from(entry.has_expiry);
        }
    }

    pub(super) fn remove(&mut self, entry: &Entry) {
        if let Space::Database(number) = entry.space
            && !entry.is_tombstone
        {
            let database = self.get_mut(number);
            database.value_count -= 1;
            database.len -= entry.live_len();
            database.expiring_count -= usize::from(entry.has_expiry);
        }
    }

    /// Forgets a database's values, and returns how many there were.
    pub(super) fn reset(&mut self, number: u8) -> usize {
        self.0.take(number).value_count
    }

    /// Notes that a value may expire as early as `at_ms`.
    pub(super) fn note_expiry(&mut self, space: Space, at_ms: u64) {
        if let Space::Database(number) = space {
            let until_ms = &mut self.get_mut(number).unexpired_until_ms;
            *until_ms = at_ms.min(*until_ms);
        }
    }

    pub(super) fn memory_len(&self) -> usize {
        self.0.memory_len()
    }
}

impl Table {
    /// Counts a database's unexpired values in one part, from the scan hash `from` on. Also returns
    /// a time before which none of them expires. Visits every entry, unless it is known that no
    /// value has expired.
    pub(crate) fn count_live(
        &mut self,
        from: ScanHash,
        database: u8,
        now_ms: u64,
    ) -> (KeyCounts, u64) {
        let known = self.parts.at(from).databases.get(database);
        let until_ms = if known.expiring_count == 0 { u64::MAX } else { known.unexpired_until_ms };
        if (known.expiring_count == 0 || now_ms < until_ms) && self.parts.is_start(from) {
            let counts = KeyCounts { live: known.value_count, expiring: known.expiring_count };
            return (counts, until_ms);
        }

        let mut counts = KeyCounts::default();
        let mut earliest_ms = u64::MAX;
        let mut next_ms = u64::MAX;
        for (_, placed) in self.placed_from(from) {
            let is_own = placed.entry.space == Space::Database(database);
            let Some(until_ms) = placed.lives_until_ms().filter(|_| is_own) else { continue };
            earliest_ms = earliest_ms.min(until_ms);
            if until_ms > now_ms || !placed.entry.has_expiry {
                counts.live += 1;
                counts.expiring += usize::from(placed.entry.has_expiry);
                next_ms = next_ms.min(until_ms);
            }
        }
        self.note_earliest_expiry(from, database, earliest_ms);
        (counts, next_ms)
    }

    /// Adds the result of `count_live` for every database to `all`.
    pub(in crate::keydir) fn count_all_live(
        &mut self,
        from: ScanHash,
        now_ms: u64,
        all: &mut SlotKeyCounts,
    ) {
        for index in 0.. {
            let Some((database, known)) = self.parts.at(from).databases.at(index) else { break };
            let (counts, until_ms) = self.count_live(from, database, now_ms);
            all.add(database, counts, until_ms);
            if self.parts.is_start(from) {
                all.expired_count += known.value_count.saturating_sub(counts.live) as u64;
            }
        }
    }

    /// Adds expired keys of any database to `keys`, until it holds `count_max` keys. Searches one
    /// part from the scan hash `from` on, and only the databases that may have expired keys.
    pub(crate) fn find_expired(
        &mut self,
        from: ScanHash,
        now_ms: u64,
        count_max: usize,
        keys: &mut Vec<Vec<u8>>,
    ) {
        for index in 0.. {
            let Some((database, known)) = self.parts.at(from).databases.at(index) else { break };
            if known.expiring_count == 0 || now_ms < known.unexpired_until_ms {
                continue;
            }
            let mut earliest_ms = u64::MAX;
            for (key, until_ms) in self.lives(from, database) {
                if keys.len() == count_max {
                    return;
                }
                if until_ms <= now_ms {
                    keys.push(key.to_vec());
                }
                earliest_ms = earliest_ms.min(until_ms);
            }
            self.note_earliest_expiry(from, database, earliest_ms);
        }
    }

    /// Caches the earliest expiry time that a scan found, if the scan covered the whole part.
    fn note_earliest_expiry(&mut self, from: ScanHash, database: u8, at_ms: u64) {
        if self.parts.is_start(from) {
            self.parts.at_mut(from).databases.get_mut(database).unexpired_until_ms = at_ms;
        }
    }

    /// Returns a time before which no value expires, if any has an expiry time.
    pub(in crate::keydir) fn unexpired_until_ms(&self) -> Option<u64> {
        let expiring = self.database_counts().filter(|(_, it)| it.expiring_count > 0);
        expiring.map(|(_, it)| it.unexpired_until_ms).min()
    }

    /// Adds the bytes of each database's records to `lens`, which is indexed by database number.
    /// Pages are not included.
    pub(crate) fn add_database_lens(&self, lens: &mut [u64]) {
        for (number, database) in self.database_counts() {
            if let Some(sum) = lens.get_mut(usize::from(*number)) {
                *sum += database.len;
            }
        }
    }

    /// Returns each part's counts per database.
    fn database_counts(&self) -> impl Iterator<Item = &(u8, Database)> {
        self.parts.all().iter().flat_map(|part| part.databases.0.as_slice())
    }

    /// Returns the mean length of a page, in bytes.
    pub(crate) fn mean_page_len(&self) -> u64 {
        self.sums.pages_len.checked_div(self.sums.page_count as u64).unwrap_or(0)
    }

    /// Counts the values, expired or not, of the databases that have any.
    pub(in crate::keydir) fn value_counts(&self) -> ByDatabase<usize> {
        let mut counts = ByDatabase::default();
        for (number, database) in self.database_counts().filter(|(_, it)| it.value_count > 0) {
            *counts.get_mut(*number) += database.value_count;
        }
        counts
    }
}
