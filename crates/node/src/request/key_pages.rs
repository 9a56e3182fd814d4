//! Lists and counts keys for `SCAN` and `DBSIZE`, from the keydir alone.
//!
//! A [cursor](names::cursors) is a place on the ring. A *page* here is the keys that one call
//! returns. It covers whole slots, and a part of a slot only if the slot is large. Each slot's keys
//! come from its primary, which knows every acknowledged write.
//!
//! A slot of over 1,000 keys is returned in pages of about `COUNT` keys, because Lua's `unpack`
//! refuses a whole pinned database. A page has 250 keys at least, since smaller ones would each
//! look at a whole part of the table for a few keys. It looks at 16 parts at most (R108).

use bitcask::reserved::{DATABASE_PREFIX_LEN, is_reserved};
use bitcask::{KeyCounts, ScanHash};
use cluster::{SlotId, SlotSet};
use names::cursors::{PAGE_KEY_COUNT_MIN, SLOT_KEY_COUNT_MAX, at_scan_hash, scan_hash_in};

use crate::node::Node;
use crate::request::listing::Listed;
use crate::storage::conversions::engine_slot;

/// Bits of a cursor.
const CURSOR_BITS: u32 = 52;

/// The cursor after the last key.
pub const CURSOR_END: u64 = 1 << CURSOR_BITS;

/// After this many empty slots, a page finds all other empty slots in one look-up, which costs
/// about as much as visiting this many.
const EMPTY_COUNT_MAX: usize = 8;

impl Node {
    /// Returns about `count` keys of a database from a cursor on, and the next cursor, which is
    /// zero at the end. The page stops at a slot that cannot be listed here, such as one whose
    /// primary is another server. Returns `None` if the cursor's own slot cannot be listed.
    pub fn key_page(&self, database: u8, from: u64, count: usize) -> Option<(Vec<Vec<u8>>, u64)> {
        let slot_len = CURSOR_END / u64::from(self.welcome.slot_count);
        let mut keys = Vec::new();
        let mut cursor = from;
        let mut empty_count = 0;
        let mut empty_slots = None;
        while keys.len() < count
            && let Some(slot) = self.slot_at(cursor)
        {
            // A slot that is not served here ends the page.
            let list = |_| self.slot_page(database, slot, cursor, count - keys.len());
            let Some((_, (mut found, next))) = self.list_slots(&[slot], list).pop() else {
                if cursor == from {
                    return None;
                }
                break;
            };
            cursor = next.unwrap_or((cursor / slot_len + 1) * slot_len);
            for name in found.iter_mut().filter(|name| is_reserved(name)) {
                name.drain(..DATABASE_PREFIX_LEN);
            }
            empty_count += usize::from(found.is_empty());
            keys.append(&mut found);
            if next.is_some() {
                break;
            }

            // In a sparse database, jump over the empty slots.
            if empty_count >= EMPTY_COUNT_MAX {
                let empty = empty_slots.get_or_insert_with(|| self.empty_slots(database));
                cursor = self.skip_slots(cursor, empty);
            }
        }
        let next = if cursor >= CURSOR_END { 0 } else { cursor };
        Some((keys, next))
    }

    /// Returns all names of a small slot, or one page of a large slot's names. Also returns the
    /// next cursor if the slot has more.
    fn slot_page(
        &self,
        database: u8,
        slot: SlotId,
        cursor: u64,
        count: usize,
    ) -> (Vec<Vec<u8>>, Option<u64>) {
        let slot = engine_slot(slot);
        let is_large =
            self.store.slot_stats(slot).is_some_and(|it| it.key_count > SLOT_KEY_COUNT_MAX);
        let Some(from) = scan_hash_in(cursor).or(is_large.then_some(ScanHash::FIRST)) else {
            return (self.store.keys_in(database, slot), None);
        };
        let (names, next) =
            self.store.keys_from(database, slot, from, count.max(PAGE_KEY_COUNT_MIN));
        (names, next.map(|next| at_scan_hash(cursor, next)))
    }

    /// Returns the slot at a cursor, unless that is the end.
    pub fn slot_at(&self, cursor: u64) -> Option<SlotId> {
        let slot_len = CURSOR_END / u64::from(self.welcome.slot_count);
        if cursor >= CURSOR_END {
            return None;
        }
        SlotId::new(u16::try_from(cursor / slot_len).ok()?)
    }

    /// Counts the keys of a database in the slots whose primary this server is. It waits for
    /// nothing, so it may miss the newest writes.
    pub fn own_key_counts(&self, database: u8) -> KeyCounts {
        self.own_key_counts_by_database().get(usize::from(database)).copied().unwrap_or_default()
    }
}

impl Node {
    /// Returns slots of this primary that are known to have no keys of a database.
    pub fn empty_slots(&self, database: u8) -> SlotSet {
        let Listed { mut slots, found } = self.list_quiet_slots(database, |_| ());
        for (slot, ()) in found {
            slots.remove(slot);
        }
        slots
    }

    /// Returns the first cursor at or after `cursor` that lies in none of the skipped slots.
    pub fn skip_slots(&self, cursor: u64, skipped: &SlotSet) -> u64 {
        let slot_len = CURSOR_END / u64::from(self.welcome.slot_count);
        let Some(slot) = self.slot_at(cursor) else { return cursor };
        cursor.max(skipped.next_gap(slot) as u64 * slot_len)
    }

    /// Counts the keys of a database in the slots whose primary this server is, without the slots
    /// whose keys are not complete here.
    pub fn slot_key_counts(&self, database: u8) -> Listed<usize> {
        let count = |slot| self.store.key_counts_in(database, [engine_slot(slot)]).live;
        let mut counts = self.list_quiet_slots(database, count);
        let mut busy = self.map().slots_led_by(self.id);
        busy.remove_all(&counts.slots);
        if busy.is_empty() {
            return counts;
        }
        for (slot, count) in self.list_slots(&Vec::from_iter(busy.iter()), count) {
            counts.slots.insert(slot);
            counts.found.push((slot, count));
        }
        counts
    }

    /// Like [`own_key_counts`](Self::own_key_counts), for each database up to the highest that was
    /// used.
    pub fn own_key_counts_by_database(&self) -> Vec<KeyCounts> {
        let own = self.map().slots_led_by(self.id);
        self.store.key_counts_by_database(own.iter().map(engine_slot))
    }
}
