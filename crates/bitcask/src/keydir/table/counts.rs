//! Counts a slot's values by what their keys name, and lists those of one database.

use std::collections::BTreeSet;

use smallvec::SmallVec;

use super::Table;
use crate::keydir::entry::Entry;
use crate::keydir::totals::SlotKeyCounts;
use crate::reserved::Space;
use crate::stats::KeyCounts;

/// Bytes of memory for an anchor's id: the set's nodes are about two thirds full.
const ANCHOR_MEMORY_LEN: usize = size_of::<u128>() * 3 / 2;

/// A slot's values.
#[derive(Debug, Default)]
pub(super) struct Counts {
    /// By number, up to the highest that was ever used.
    databases: SmallVec<[Database; 1]>,
    page_count: usize,
    /// Kept apart, so that nobody walks over a million pages to find them.
    anchors: BTreeSet<u128>,
}

/// A slot's values in one database.
#[derive(Clone, Copy, Debug, Default)]
struct Database {
    value_count: usize,
    /// Those that have an expiry time, and a time before which none of them expires.
    expiring_count: usize,
    unexpired_until_ms: u64,
}

pub(super) fn id_in(anchor: &[u8]) -> u128 {
    anchor.last_chunk().map_or(0, |id| u128::from_be_bytes(*id))
}

impl Counts {
    fn database(&self, number: u8) -> Database {
        self.databases.get(usize::from(number)).copied().unwrap_or_default()
    }

    fn database_mut(&mut self, number: u8) -> &mut Database {
        let index = usize::from(number);
        if self.databases.len() <= index {
            self.databases.resize(index + 1, Database::default());
        }
        self.databases.get_mut(index).unwrap_or_else(|| unreachable!("it was just added"))
    }

    pub(super) fn add<'k>(&mut self, entry: &Entry, key: impl FnOnce() -> &'k [u8]) {
        match entry.space {
            _ if entry.is_tombstone => {}
            Space::Database(number) => {
                let database = self.database_mut(number);
                database.value_count += 1;
                database.expiring_count += usize::from(entry.has_expiry);
            }
            Space::Page => self.page_count += 1,
            Space::Anchor => _ = self.anchors.insert(id_in(key())),
            Space::Internal => {}
        }
    }

    pub(super) fn remove<'k>(&mut self, entry: &Entry, key: impl FnOnce() -> &'k [u8]) {
        match entry.space {
            _ if entry.is_tombstone => {}
            Space::Database(number) => {
                let database = self.database_mut(number);
                database.value_count -= 1;
                database.expiring_count -= usize::from(entry.has_expiry);
            }
            Space::Page => self.page_count -= 1,
            Space::Anchor => _ = self.anchors.remove(&id_in(key())),
            Space::Internal => {}
        }
    }

    /// Notes that a value may expire as early as `at_ms`.
    pub(super) fn note_expiry(&mut self, space: Space, at_ms: u64) {
        if let Space::Database(number) = space {
            let until_ms = &mut self.database_mut(number).unexpired_until_ms;
            *until_ms = at_ms.min(*until_ms);
        }
    }

    pub(super) fn memory_len(&self) -> usize {
        let spilled_count = if self.databases.spilled() { self.databases.capacity() } else { 0 };
        spilled_count * size_of::<Database>() + self.anchors.len() * ANCHOR_MEMORY_LEN
    }
}

impl Table {
    /// Returns a database's keys that have a value, each as in [`lives_until_ms`](Self::lives_until_ms).
    /// It stops at the last of them.
    pub(crate) fn lives(&self, database: u8) -> impl Iterator<Item = (&[u8], u64)> {
        let own = self.entries().filter(move |(_, it)| it.entry.space == Space::Database(database));
        own.filter_map(|(_, placed)| Some((placed.key, placed.lives_until_ms()?)))
            .take(self.counts.database(database).value_count)
    }

    /// Counts a database's values that have not expired. It looks at all of them, unless it knows that
    /// none has.
    pub(crate) fn count_live(&mut self, database: u8, now_ms: u64) -> KeyCounts {
        self.count_live_until(database, now_ms).0
    }

    /// Does the same for all databases.
    pub(in crate::keydir) fn count_all_live(&mut self, now_ms: u64) -> SlotKeyCounts {
        let mut all = SlotKeyCounts { databases: SmallVec::new(), until_ms: u64::MAX };
        for database in (0..=u8::MAX).take(self.counts.databases.len()) {
            let (counts, until_ms) = self.count_live_until(database, now_ms);
            all.databases.push(counts);
            all.until_ms = all.until_ms.min(until_ms);
        }
        all
    }

    /// Returns a database's live values, and a time before which none of them expires.
    fn count_live_until(&mut self, database: u8, now_ms: u64) -> (KeyCounts, u64) {
        let known = self.counts.database(database);
        let mut counts = KeyCounts { live: known.value_count, expiring: known.expiring_count };
        if known.expiring_count == 0 {
            return (counts, u64::MAX);
        }
        if now_ms < known.unexpired_until_ms {
            return (counts, known.unexpired_until_ms);
        }
        let mut earliest_ms = u64::MAX;
        let mut next_ms = u64::MAX;
        for (_, until_ms) in self.lives(database) {
            earliest_ms = earliest_ms.min(until_ms);
            if until_ms <= now_ms {
                counts.live -= 1;
                counts.expiring -= 1;
            } else {
                next_ms = next_ms.min(until_ms);
            }
        }
        self.counts.database_mut(database).unexpired_until_ms = earliest_ms;
        (counts, next_ms)
    }

    /// Returns up to `count_max` keys of any database whose values have expired. It looks only at
    /// the databases that may have some.
    pub(crate) fn expired_keys(&mut self, now_ms: u64, count_max: usize) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        for database in (0..=u8::MAX).take(self.counts.databases.len()) {
            let known = self.counts.database(database);
            if known.expiring_count == 0 || now_ms < known.unexpired_until_ms {
                continue;
            }
            let mut earliest_ms = u64::MAX;
            for (key, until_ms) in self.lives(database) {
                if keys.len() == count_max {
                    return keys;
                }
                if until_ms <= now_ms {
                    keys.push(key.to_vec());
                }
                earliest_ms = earliest_ms.min(until_ms);
            }
            self.counts.database_mut(database).unexpired_until_ms = earliest_ms;
        }
        keys
    }

    /// Returns a time before which no value expires, if any has an expiry time.
    pub(in crate::keydir) fn unexpired_until_ms(&self) -> Option<u64> {
        let expiring = self.counts.databases.iter().filter(|it| it.expiring_count > 0);
        expiring.map(|database| database.unexpired_until_ms).min()
    }

    /// Returns the databases that have values, expired or not.
    pub(in crate::keydir) fn used_databases(&self) -> impl Iterator<Item = u8> {
        let all = self.counts.databases.iter().zip(0..=u8::MAX);
        all.filter(|(database, _)| database.value_count > 0).map(|(_, number)| number)
    }

    /// Returns how many keys of all databases have a value.
    pub(crate) fn key_count(&self) -> usize {
        self.counts.databases.iter().map(|database| database.value_count).sum()
    }

    /// Returns how many pages and anchors have a value.
    pub(crate) fn page_count(&self) -> usize {
        self.counts.page_count + self.counts.anchors.len()
    }

    pub(crate) fn has_anchors(&self) -> bool {
        !self.counts.anchors.is_empty()
    }

    /// Returns the ids of the anchors that have a value.
    pub(crate) fn anchors(&self) -> Vec<u128> {
        self.counts.anchors.iter().copied().collect()
    }
}
