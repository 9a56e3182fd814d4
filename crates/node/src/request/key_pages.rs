//! Lists and counts keys, from the keydir alone.
//!
//! A cursor is the first 52 bits of a key's token, its place on the ring. So it means the same
//! at every server and after a restart. A page has whole slots, and a part of a slot only if the slot is
//! very large. Each slot's keys come from its primary, which knows every acknowledged write.

use bitcask::KeyCounts;
use bitcask::reserved::{DATABASE_PREFIX_LEN, is_reserved};
use cluster::{SlotId, SlotSet};
use names::token_of;

use crate::node::Node;
use crate::request::listing::Listed;
use crate::storage::adapter::engine_slot;

/// Bits of a cursor.
const CURSOR_BITS: u32 = 52;

/// The cursor after the last key.
pub const CURSOR_END: u64 = 1 << CURSOR_BITS;

/// A slot with more keys is returned in several pages.
const SLOT_KEY_COUNT_MAX: usize = 10_000;

/// Each page looks at all keys of its slot, so a slot has only this many pages (R55), unless their
/// keys would have more than [`PAGE_LEN_MAX`] bytes.
const PAGE_COUNT_MAX: usize = 16;
const PAGE_LEN_MAX: usize = 8 << 20;

/// After so many empty slots a page finds all the others at once, which costs about as much.
const EMPTY_COUNT_MAX: usize = 8;

fn cursor_of(key: &[u8]) -> u64 {
    u64::try_from(token_of(key).0 >> (u128::BITS - CURSOR_BITS)).unwrap_or_default()
}

impl Node {
    /// Returns about `count` keys of a database from a cursor on, as far as this server is their primary, and the
    /// next cursor, which is zero at the end. `None`: it is not the primary of the first slot.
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
            let listed =
                self.list_slots(&[slot], |_| self.store.keys_in(database, engine_slot(slot)));
            let Some((_, mut found)) = listed.into_iter().next() else {
                if cursor == from {
                    return None;
                }
                break;
            };

            // Take a small slot whole, and one page of a large one.
            let slot_end = (cursor / slot_len + 1) * slot_len;
            let is_whole_slot =
                found.len() <= SLOT_KEY_COUNT_MAX && cursor.is_multiple_of(slot_len);
            cursor = if is_whole_slot {
                slot_end
            } else {
                keep_one_page(&mut found, cursor).unwrap_or(slot_end)
            };
            for name in found.iter_mut().filter(|name| is_reserved(name)) {
                name.drain(..DATABASE_PREFIX_LEN);
            }
            empty_count += usize::from(found.is_empty());
            keys.append(&mut found);

            // In a sparse database, jump over the empty slots.
            if empty_count >= EMPTY_COUNT_MAX {
                let empty = empty_slots.get_or_insert_with(|| self.empty_slots(database));
                cursor = self.skip_slots(cursor, empty);
            }
        }
        let next = if cursor >= CURSOR_END { 0 } else { cursor };
        Some((keys, next))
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
    /// nothing, so it may miss the newest.
    pub fn own_key_counts(&self, database: u8) -> KeyCounts {
        self.own_key_counts_by_database().get(usize::from(database)).copied().unwrap_or_default()
    }
}

#[doc(hidden)]
impl Node {
    /// Returns slots of this primary that are known to have no keys of a database.
    pub fn empty_slots(&self, database: u8) -> SlotSet {
        let Listed { mut slots, found } = self.list_quiet_slots(database, |_| ());
        for (slot, ()) in found {
            slots.remove(slot);
        }
        slots
    }

    /// Returns the first cursor from this one on that is in none of these slots.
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
        for (slot, count) in self.list_slots(&Vec::from_iter(busy.iter()), count) {
            counts.slots.insert(slot);
            counts.found.push((slot, count));
        }
        counts
    }

    /// Does the same for each database, up to the highest that was used.
    pub fn own_key_counts_by_database(&self) -> Vec<KeyCounts> {
        let own = self.map().slots_led_by(self.id);
        self.store.key_counts_by_database(own.iter().map(engine_slot))
    }
}

/// Keeps one page of a slot's keys from a cursor on. Returns the next cursor if there are more.
fn keep_one_page(keys: &mut Vec<Vec<u8>>, from: u64) -> Option<u64> {
    let mean_len = keys.iter().map(Vec::len).sum::<usize>() / keys.len().max(1);
    let part_count = keys.len().div_ceil(PAGE_COUNT_MAX).min(PAGE_LEN_MAX / mean_len.max(1));
    let placed = keys.drain(..).map(|key| (cursor_of(&key), key));
    let mut found: Vec<_> = placed.filter(|(at, _)| *at >= from).collect();
    found.sort_unstable_by_key(|(at, _)| *at);
    let mut next = None;
    if let Some(&(end, _)) = found.get(part_count.max(SLOT_KEY_COUNT_MAX)) {
        // Keys with the same cursor stay together.
        found.retain(|(at, _)| *at < end);
        // A cursor must not show the hash of a key that its user may not read, so it is as round as
        // possible.
        let spare_bits = found.last().map_or(0, |(last, _)| (last ^ end).ilog2());
        next = Some(end >> spare_bits << spare_bits);
    }
    keys.extend(found.into_iter().map(|(_, key)| key));
    next
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slot_with_many_tagged_keys_has_few_pages_r55() {
        let count = PAGE_COUNT_MAX * (SLOT_KEY_COUNT_MAX + 1);
        let name = |index| names::of_key(1, format!("{{tag}}{index}").as_bytes()).into_owned();
        let mut keys: Vec<_> = (0..count).map(name).collect();
        let next = keep_one_page(&mut keys, 0).unwrap();
        assert_eq!(keys.len(), count / PAGE_COUNT_MAX);
        assert!(keys.iter().all(|key| cursor_of(key) < next));
    }
}
