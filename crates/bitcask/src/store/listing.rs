//! Lists and counts the keys of a database. No file is read, and a large slot is locked for one part
//! at a time (R108).

use crate::keydir::entry::Entry;
use crate::keydir::{ScanHash, Walk};
use crate::reserved::Space;
use crate::slot_id::SlotId;
use crate::stats::KeyCounts;
use crate::store::Store;

/// A page of keys ends after this many parts of the slot's table, even if few of their keys are
/// live.
const PAGE_PART_COUNT_MAX: usize = 16;

impl Store {
    /// Returns a database's unexpired keys in a slot, in no particular order. The keys include
    /// their [prefix](crate::reserved::DATABASE).
    #[must_use]
    pub fn keys_in(&self, database: u8, slot: SlotId) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        self.visit_keys_in(database, slot, |key| keys.push(key.to_vec()));
        keys
    }

    /// Calls `visit` for each of a database's unexpired keys in a slot. `visit` must be quick,
    /// because the slot is locked.
    pub fn visit_keys_in(&self, database: u8, slot: SlotId, mut visit: impl FnMut(&[u8])) {
        let now_ms = self.engine.config.clock.now_ms();
        let mut walk = Walk::new(slot);
        while let Some((locked, at)) = walk.step(&self.engine.keydir) {
            let alive = locked.table.lives(at, database).filter(|(_, until_ms)| *until_ms > now_ms);
            alive.for_each(|(key, _)| visit(key));
        }
    }

    /// Returns about `count` of a database's unexpired keys in a slot, from the scan hash `from`
    /// on, and the cursor for the next ones. Its cost does not grow with the slot's size.
    #[must_use]
    pub fn keys_from(
        &self,
        database: u8,
        slot: SlotId,
        from: ScanHash,
        count: usize,
    ) -> (Vec<Vec<u8>>, Option<ScanHash>) {
        let mut keys = Vec::new();
        let next = self.visit_keys_from(database, slot, from, count, |key| keys.push(key.to_vec()));
        (keys, next)
    }

    /// Passes the keys of [`keys_from`](Self::keys_from) to `visit`, which must be quick because
    /// the slot is locked. Returns the cursor for the next keys.
    pub fn visit_keys_from(
        &self,
        database: u8,
        slot: SlotId,
        from: ScanHash,
        count: usize,
        mut visit: impl FnMut(&[u8]),
    ) -> Option<ScanHash> {
        let now_ms = self.engine.config.clock.now_ms();
        let is_live = |_: &[u8], entry: &Entry, until_ms: Option<u64>| {
            entry.space == Space::Database(database) && until_ms > Some(now_ms)
        };
        let mut visited_count = 0;
        let mut part_count = 0;
        let mut walk = Walk::from(slot, from);
        while visited_count < count
            && part_count < PAGE_PART_COUNT_MAX
            && let Some((mut locked, at)) = walk.step(&self.engine.keydir)
        {
            if locked.table.has_values(at, database) {
                walk.next = locked.table.page(at, count - visited_count, is_live, |key, _| {
                    visited_count += 1;
                    visit(key);
                });
                part_count += 1;
            }
        }
        walk.next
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

    /// Adds the bytes of each database's records in a slot to `lens`, which is indexed by database
    /// number. Expired values are included, and the pages of collections are not.
    pub fn add_database_lens(&self, slot: SlotId, lens: &mut [u64]) {
        self.engine.keydir.lock(slot).table.add_database_lens(lens);
    }

    /// Returns the mean length of the pages in a slot, in bytes.
    #[must_use]
    pub fn mean_page_len(&self, slot: SlotId) -> u64 {
        self.engine.keydir.lock(slot).table.mean_page_len()
    }

    /// Counts a database's values in all slots, including expired ones. Visits only the slots that
    /// have changed.
    #[must_use]
    pub fn value_count(&self, database: u8) -> usize {
        self.engine.keydir.value_count(database)
    }

    /// Counts a database's live keys in each wanted slot that may have any. Visits only the slots
    /// that have changed, or in which a value may have expired.
    pub fn live_counts(
        &self,
        database: u8,
        is_wanted: impl Fn(SlotId) -> bool,
    ) -> Vec<(SlotId, usize)> {
        let now_ms = self.engine.config.clock.now_ms();
        let known = self.engine.keydir.live_counts(database, now_ms, is_wanted).into_iter();
        let visit = |slot| self.key_counts_in(database, [slot]).live;
        known.map(|(slot, count)| (slot, count.unwrap_or_else(|| visit(slot)))).collect()
    }

    /// Counts a database's unexpired keys in `slots`.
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
