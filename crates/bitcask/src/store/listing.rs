//! Lists and counts the keys of a database. No file is read, and a large slot is locked for one part
//! at a time (R108).

use crate::keydir::entry::Entry;
use crate::keydir::{ScanHash, Walk};
use crate::reserved::Space;
use crate::slot_id::SlotId;
use crate::stats::KeyCounts;
use crate::store::Store;

/// A page of keys ends after so many parts, however few of their keys are live.
const PAGE_PART_COUNT_MAX: usize = 16;

impl Store {
    /// Returns a slot's keys of a database whose values have not expired, in no order. They have
    /// their [prefix](crate::reserved::DATABASE).
    #[must_use]
    pub fn keys_in(&self, database: u8, slot: SlotId) -> Vec<Vec<u8>> {
        let now_ms = self.engine.config.clock.now_ms();
        let mut keys = Vec::new();
        let mut walk = Walk::new(slot);
        while let Some((locked, at)) = walk.step(&self.engine.keydir) {
            let alive = locked.table.lives(at, database).filter(|(_, until_ms)| *until_ms > now_ms);
            keys.extend(alive.map(|(key, _)| key.to_vec()));
        }
        keys
    }

    /// Returns about `count` of the same keys, from a scan hash on, and where the next ones begin. Its
    /// time does not grow with the slot.
    #[must_use]
    pub fn keys_from(
        &self,
        database: u8,
        slot: SlotId,
        from: ScanHash,
        count: usize,
    ) -> (Vec<Vec<u8>>, Option<ScanHash>) {
        let now_ms = self.engine.config.clock.now_ms();
        let is_live = |_: &[u8], entry: &Entry, until_ms: Option<u64>| {
            entry.space == Space::Database(database) && until_ms > Some(now_ms)
        };
        let mut keys = Vec::new();
        let mut part_count = 0;
        let mut walk = Walk::from(slot, from);
        while keys.len() < count
            && part_count < PAGE_PART_COUNT_MAX
            && let Some((locked, at)) = walk.step(&self.engine.keydir)
        {
            if locked.table.has_values(at, database) {
                let count = count - keys.len();
                walk.next = locked.table.page(at, count, is_live, |key, _| keys.push(key.to_vec()));
                part_count += 1;
            }
        }
        (keys, walk.next)
    }

    /// Returns up to `count_max` keys of the slot, of any database, whose values have expired by
    /// `now_ms` and are still stored.
    #[must_use]
    pub fn expired_keys(&self, slot: SlotId, now_ms: u64, count_max: usize) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        let mut walk = Walk::new(slot);
        while keys.len() < count_max
            && let Some((mut locked, at)) = walk.step(&self.engine.keydir)
        {
            locked.table.find_expired(at, now_ms, count_max, &mut keys);
        }
        keys
    }

    /// Adds the bytes of each database's records in a slot to `lens`, by its number. Those of expired
    /// values count, and the pages of collections do not.
    pub fn add_database_lens(&self, slot: SlotId, lens: &mut [u64]) {
        self.engine.keydir.lock(slot).table.add_database_lens(lens);
    }

    /// Returns the mean bytes of the pages in a slot.
    #[must_use]
    pub fn mean_page_len(&self, slot: SlotId) -> u64 {
        self.engine.keydir.lock(slot).table.mean_page_len()
    }

    /// Counts a database's keys in these slots whose values have not expired.
    pub fn key_counts_in(
        &self,
        database: u8,
        slots: impl IntoIterator<Item = SlotId>,
    ) -> KeyCounts {
        let now_ms = self.engine.config.clock.now_ms();
        let mut sum = KeyCounts::default();
        for slot in slots {
            let mut walk = Walk::new(slot);
            while let Some((mut locked, at)) = walk.step(&self.engine.keydir) {
                let (counts, _) = locked.table.count_live(at, database, now_ms);
                sum.live += counts.live;
                sum.expiring += counts.expiring;
            }
        }
        sum
    }
}
