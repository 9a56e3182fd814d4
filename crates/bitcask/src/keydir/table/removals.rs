//! Removes entries in bulk: those that a clearing has deleted, and unneeded tombstones.
//!
//! A [clearing](crate::reserved::CLEARING) is a record that empties a database. It takes effect at
//! once, however large the table is: the database's entries are no longer found, listed or counted
//! as keys. They are removed afterwards, part by part, along with their counts of older values.
//!
//! If a clearing is published after a later record of a key, that key's count of older values stays
//! too high until the next recovery. The only effect is that a tombstone is kept longer.

use std::hash::BuildHasher as _;

use foldhash::fast::SeedableRandomState;

use super::layout::read_entry;
use super::{ARENA_FULL_LEN, ScanHash, Table, VACANT_SHARE};
use crate::keydir::entry::Entry;
use crate::keydir::record_cache::RecordCache;
use crate::lsn::Lsn;
use crate::reserved::Space;

/// While memory is full, a part's entry buffer (its arena) is compacted when one in this many of
/// its bytes is vacant.
const EARLY_VACANT_SHARE: usize = 64;

/// A table's parts are joined when all its entries would fill only a quarter of one part. So a
/// table near the limit does not keep splitting and joining.
const JOINED_SHARE: usize = 4;

impl Table {
    /// Hides a database's entries below `lsn`. [`remove_cleared`](Self::remove_cleared) must
    /// follow.
    pub(crate) fn clear(&mut self, database: u8, lsn: Lsn) {
        let index = usize::from(database);
        self.clearings.resize(self.clearings.len().max(index + 1), Lsn(0));
        if let Some(clearing) = self.clearings.get_mut(index) {
            *clearing = lsn;
        }
        for part in self.parts.all_mut() {
            part.progress.has_cleared = true;
            part.cache = RecordCache::default();
            self.sums.key_count -= part.databases.reset(database);
            // Recount the entries that are newer than the clearing. They can arrive before it only
            // during recovery, or on a learner.
            if part.highest >= lsn {
                let mut counts = std::mem::take(&mut part.databases);
                for (_, placed) in part.entries(&self.clearings) {
                    if placed.entry.space == Space::Database(database) && !placed.entry.is_tombstone
                    {
                        counts.add(&placed.entry);
                        self.sums.key_count += 1;
                    }
                }
                part.databases = counts;
            }
        }
    }

    /// Returns whether cleared entries may still await removal.
    pub(crate) fn has_cleared(&self) -> bool {
        self.parts.all().iter().any(|part| part.progress.has_cleared)
    }

    /// Removes a part's cleared entries, and returns them.
    pub(crate) fn remove_cleared(
        &mut self,
        at: ScanHash,
        hasher: &SeedableRandomState,
    ) -> Vec<Entry> {
        let mut editor = self.editor_at(at);
        if !editor.part.progress.has_cleared {
            return Vec::new();
        }
        let mut ended = Vec::with_capacity(editor.part.index.len());
        let mut place = 0;
        while let Some(placed) = read_entry(&editor.part.arena, place) {
            let len = placed.len();
            if !placed.is_vacant && editor.part.is_cleared(&placed.entry, editor.clearings) {
                ended.push(placed.entry);
                editor.vacate(place);
            }
            place += len;
        }
        let part = editor.part;
        let arena = &part.arena;
        part.index
            .retain(|place| read_entry(arena, *place as usize).is_some_and(|it| !it.is_vacant));
        part.progress.has_cleared = false;
        part.compact_beyond(VACANT_SHARE, hasher);
        ended
    }

    /// Removes and returns a part's unneeded tombstones (R5). Their records may stay in their
    /// files, as dead bytes.
    pub(crate) fn sweep(
        &mut self,
        at: ScanHash,
        floor: Lsn,
        hasher: &SeedableRandomState,
    ) -> Vec<Entry> {
        let mut editor = self.editor_at(at);
        let mut swept = Vec::new();
        let mut place = 0;
        while let Some(placed) = read_entry(&editor.part.arena, place) {
            let len = placed.len();
            if placed.is_unneeded(floor) {
                swept.push(placed.entry);
                editor.remove(hasher.hash_one(placed.key), place);
            }
            place += len;
        }
        editor.part.compact_beyond(VACANT_SHARE, hasher);
        swept
    }

    /// Resets the count of older values to zero for a part's tombstones below `floor`. The caller
    /// must know that no data file contains an older value of their keys.
    pub(crate) fn forget_hidden_values(&mut self, at: ScanHash, floor: Lsn) {
        let mut editor = self.editor_at(at);
        let mut place = 0;
        while let Some(placed) = read_entry(&editor.part.arena, place) {
            let len = placed.len();
            let entry = placed.entry;
            let is_hiding = entry.is_tombstone && !placed.is_vacant && placed.older_count > 0;
            if is_hiding && entry.lsn < floor {
                editor.change(place, &entry, 0);
            }
            place += len;
        }
    }

    /// Returns whether a tombstone without any older value in a file has appeared since the last
    /// call.
    pub(crate) fn take_has_unneeded(&mut self) -> bool {
        std::mem::take(&mut self.sums.has_unneeded)
    }

    /// Compacts a part's arena sooner than usual, because memory is full. Returns whether enough of
    /// it was vacant to do so.
    pub(crate) fn compact_early(&mut self, at: ScanHash, hasher: &SeedableRandomState) -> bool {
        self.parts.at_mut(at).compact_beyond(EARLY_VACANT_SHARE, hasher)
    }

    /// Joins the parts of a table that has become small. `count_max` is the most entries per part.
    pub(crate) fn join_if_small(&mut self, count_max: usize, hasher: &SeedableRandomState) {
        self.parts.join(count_max / JOINED_SHARE, &self.clearings, hasher);
        self.is_full &= self.parts.all().iter().any(|part| part.arena.len() >= ARENA_FULL_LEN);
    }
}
