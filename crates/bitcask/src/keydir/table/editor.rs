//! Adds, changes and removes the entries in one part of a slot's table, and keeps all counts in
//! step with them.

use std::collections::BTreeSet;

use foldhash::fast::SeedableRandomState;

use super::layout::{
    ENTRY_LEN, EXPIRY_LEN, FLAGS_AT, OLDER_COUNT_AT, Placed, VACANT, WIDE, encode, key_at,
    read_entry,
};
use super::ledger::Ledger;
use super::part::Part;
use crate::format::codec::{put_at, to_u32};
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::reserved::Space;
use crate::rules::newest_wins;

/// The totals over all parts of a table.
#[derive(Debug, Default)]
pub(super) struct Sums {
    /// The number of users' keys that have a value. A clearing (a record that empties a database)
    /// lowers this count at once. The other sums are lowered later, when the cleared entries are
    /// removed.
    pub(super) key_count: usize,
    pub(super) page_count: usize,
    pub(super) pages_len: u64,
    /// The ids of the anchors, which link collections' pages to their keys. Listed separately, so
    /// that finding them needs no walk over a million pages.
    pub(super) anchors: BTreeSet<u128>,
    pub(super) tombstone_count: usize,
    /// The number of tombstones whose key still has an older value in a data file.
    pub(super) hiding_count: usize,
    pub(super) live_len: u64,
    /// The usage of each database. Present only while usage is being measured.
    pub(super) ledger: Option<Box<Ledger>>,
    /// Whether a tombstone without any older value in a file has appeared since the last sweep. If
    /// so, the next sweep may have work.
    pub(super) has_unneeded: bool,
}

/// Changes one part, and updates the table's totals to match.
pub(super) struct Editor<'t> {
    pub(super) part: &'t mut Part,
    pub(super) sums: &'t mut Sums,
    pub(super) clearings: &'t [Lsn],
}

pub(super) fn id_in(anchor: &[u8]) -> u128 {
    anchor.last_chunk().map_or(0, |id| u128::from_be_bytes(*id))
}

impl Editor<'_> {
    /// Returns a key's entry and its place (its offset in the arena), unless the entry is cleared.
    #[inline]
    pub(super) fn find(&self, hash: u64, key: &[u8]) -> Option<(usize, Placed<'_>)> {
        self.part.find(hash, key, self.clearings)
    }

    /// Adds an entry, and returns its place.
    pub(super) fn insert(
        &mut self,
        hash: u64,
        key: &[u8],
        (new, expires_at_ms): (&Entry, Option<u64>),
        older_count: u16,
        hasher: &SeedableRandomState,
    ) -> usize {
        let is_wide = expires_at_ms.is_some();
        let len = ENTRY_LEN + key.len() + usize::from(is_wide) * EXPIRY_LEN;
        let key_len = u16::try_from(key.len()).unwrap_or(u16::MAX);
        self.part.grow_for(len);
        let arena = &mut self.part.arena;
        let at = arena.len();
        arena.extend_from_slice(&encode(new, is_wide));
        arena.extend_from_slice(&older_count.to_le_bytes());
        arena.extend_from_slice(&0_u16.to_le_bytes());
        arena.extend_from_slice(&key_len.to_le_bytes());
        arena.extend_from_slice(key);
        arena.resize(at + len, 0);
        self.set_expiry(at + ENTRY_LEN + key.len(), new, expires_at_ms);
        self.part.index_at(hash, at, hasher);
        self.note_record(at, new.lsn);
        self.count(at, new, older_count);
        self.uncache(hash);
        at
    }

    /// Notes that the entry at `at` now points to a record with `lsn`.
    #[inline]
    pub(super) fn note_record(&mut self, at: usize, lsn: Lsn) {
        self.part.highest = self.part.highest.max(lsn);
        self.part.orders.note(lsn, to_u32(at));
        self.part.note_change(lsn, to_u32(at));
    }

    /// Writes an expiry time, if there is one, at this offset of the arena.
    #[inline]
    pub(super) fn set_expiry(&mut self, offset: usize, entry: &Entry, expires_at_ms: Option<u64>) {
        if let Some(expires_at_ms) = expires_at_ms {
            put_at(&mut self.part.arena, offset, &expires_at_ms.to_le_bytes());
            self.part.databases.note_expiry(entry.space, expires_at_ms);
        }
    }

    pub(super) fn uncache(&mut self, hash: u64) {
        if newest_wins::must_forget_cached() {
            self.part.cache.forget(hash);
        }
    }

    /// Overwrites all fields of the entry at `at` except its key.
    #[inline(always)]
    pub(super) fn change(&mut self, at: usize, new: &Entry, older_count: u16) {
        let Some(old) = read_entry(&self.part.arena, at) else { return };
        let is_wide = old.is_wide();
        let Placed { entry, older_count: old_count, .. } = old;
        put_at(&mut self.part.arena, at, &encode(new, is_wide));
        put_at(&mut self.part.arena, at + OLDER_COUNT_AT, &older_count.to_le_bytes());
        // Most changes replace a value with a similar one, and need not touch the counts.
        let is_in_ledger = self.part.progress.is_in_ledger
            && (entry.lsn, entry.record_len) != (new.lsn, new.record_len);
        if entry.is_tombstone
            || new.is_tombstone
            || entry.has_expiry != new.has_expiry
            || is_in_ledger
        {
            self.uncount(at, &entry, old_count);
            self.count(at, new, older_count);
        } else if entry.record_len != new.record_len {
            self.resize(&entry, new);
        }
    }

    /// Updates the counts for a value that differs from the old one only in length.
    fn resize(&mut self, old: &Entry, new: &Entry) {
        let resized = |len: u64| len - old.live_len() + new.live_len();
        self.sums.live_len = resized(self.sums.live_len);
        match new.space {
            Space::Database(number) => {
                let len = self.part.databases.len_mut(number);
                *len = resized(*len);
            }
            Space::Page => self.sums.pages_len = resized(self.sums.pages_len),
            Space::Anchor | Space::Internal => {}
        }
    }

    fn count(&mut self, at: usize, entry: &Entry, older_count: u16) {
        let Self { part, sums, .. } = self;
        let key = || key_at(&part.arena, to_u32(at));
        sums.live_len += entry.live_len();
        match entry.space {
            _ if entry.is_tombstone => {
                sums.tombstone_count += 1;
                sums.hiding_count += usize::from(older_count > 0);
                sums.has_unneeded |= older_count == 0;
            }
            Space::Database(_) => {
                sums.key_count += 1;
                part.databases.add(entry);
            }
            Space::Page => {
                sums.page_count += 1;
                sums.pages_len += entry.live_len();
            }
            Space::Anchor => _ = sums.anchors.insert(id_in(key())),
            Space::Internal => {}
        }
        if let Some(ledger) = sums.ledger.as_mut().filter(|_| part.progress.is_in_ledger) {
            ledger.add(entry, key());
        }
    }

    fn uncount(&mut self, at: usize, entry: &Entry, older_count: u16) {
        let is_cleared = self.part.is_cleared(entry, self.clearings);
        let Self { part, sums, .. } = self;
        let key = || key_at(&part.arena, to_u32(at));
        sums.live_len -= entry.live_len();
        match entry.space {
            _ if entry.is_tombstone => {
                sums.tombstone_count -= 1;
                sums.hiding_count -= usize::from(older_count > 0);
            }
            Space::Database(_) if is_cleared => {}
            Space::Database(_) => {
                sums.key_count -= 1;
                part.databases.remove(entry);
            }
            Space::Page => {
                sums.page_count -= 1;
                sums.pages_len -= entry.live_len();
            }
            Space::Anchor => _ = sums.anchors.remove(&id_in(key())),
            Space::Internal => {}
        }
        if let Some(ledger) = sums.ledger.as_mut().filter(|_| part.progress.is_in_ledger) {
            if is_cleared {
                ledger.disown(key());
            }
            ledger.remove(entry, key());
        }
    }

    /// Removes an entry. The others keep their places.
    pub(super) fn remove(&mut self, hash: u64, at: usize) {
        if let Ok(found) = self.part.index.find_entry(hash, |place| *place as usize == at) {
            found.remove();
        }
        self.uncache(hash);
        self.vacate(at);
    }

    /// Marks an entry as vacant in the arena, and removes it from the counts. The caller removes it
    /// from the index and the cache.
    pub(super) fn vacate(&mut self, at: usize) {
        let Some(placed) = read_entry(&self.part.arena, at) else { return };
        let len = placed.len();
        let flags = VACANT | if placed.is_wide() { WIDE } else { 0 };
        let Placed { entry, older_count, .. } = placed;
        self.uncount(at, &entry, older_count);
        put_at(&mut self.part.arena, at + FLAGS_AT, &flags.to_le_bytes());
        self.part.vacant_len += len;
    }
}
