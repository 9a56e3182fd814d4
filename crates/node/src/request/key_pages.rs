//! Lists and counts keys for `SCAN` and `DBSIZE`, from the keydir alone.
//!
//! A [cursor](record_names::cursors) is a position on the ring. A *page* here is the keys that one call
//! returns. It covers whole slots, and a part of a slot only if the slot is large. Each slot's keys
//! come from its primary, which knows every acknowledged write.
//!
//! A slot of over 1,000 keys is returned in pages of about `COUNT` keys, because Lua's `unpack`
//! cannot take a whole pinned database. The keydir divides such a slot into *parts*. A page holds
//! at least 250 keys, since the first page in each part must sort that part. A page scans at most
//! 16 parts (R108).

use std::ops::Range;

use bitcask::reserved::{DATABASE_PREFIX_LEN, is_reserved};
use bitcask::{KeyCounts, ScanHash};
use cluster::{SlotId, SlotSet};
use memchr::memmem::Finder;
use record_names::cursors::{PAGE_KEY_COUNT_MIN, SLOT_KEY_COUNT_MAX, at_scan_hash, scan_hash_in};
use record_names::varint::put_bytes;

use crate::node::Node;
use crate::request::listing::Listed;
use crate::storage::conversions::{engine_slot, ring_slots};
use crate::wall_clock;

/// Bits of a cursor.
const CURSOR_BITS: u32 = 52;

/// The cursor after the last key.
pub const CURSOR_END: u64 = 1 << CURSOR_BITS;

/// The most slots that a query visits one by one. For more slots, one index look-up finds those
/// that hold keys. That look-up costs about as much as visiting this many slots.
const VISITED_COUNT_MAX: u32 = 32;

/// A random key is chosen among this many samples, because some of them may have expired.
const SAMPLE_COUNT: usize = 4;

/// The keys that a primary is asked for.
#[derive(Clone, Debug)]
pub struct KeyQuery<'a> {
    /// The stored number of the keys' database.
    pub database: u8,
    /// The range of cursors. It ends at the start of a slot.
    pub cursors: Range<u64>,
    /// Roughly how many keys to examine.
    pub count: usize,
    /// Keys that do not contain these bytes are only counted.
    pub needle: &'a [u8],
}

/// The keys of a slot, or a page of those of a large slot.
#[derive(Debug, Default)]
pub struct SlotKeys {
    /// The keys that contain the needle, each prefixed with its length.
    pub keys: Vec<u8>,
    /// How many keys were examined.
    pub seen_count: usize,
    /// The cursor of the next page, if the slot has more.
    pub next: Option<u64>,
}

/// A query in progress.
struct Search<'a> {
    node: &'a Node,
    query: &'a KeyQuery<'a>,
    needle: Finder<'a>,
}

impl Search<'_> {
    /// Returns all keys of a small slot, or one page of a large slot. `earlier_count` keys were
    /// seen in the preceding slots.
    fn list(&self, slot: SlotId, earlier_count: usize) -> SlotKeys {
        let KeyQuery { database, ref cursors, count, .. } = *self.query;
        let cursor = cursors.start.max(self.node.slot_start(slot.index().into()));
        let store = &self.node.store;
        let slot = engine_slot(slot);
        let placements = self.node.placements();
        let mut found = SlotKeys::default();
        let visit = |name: &[u8]| {
            let key = key_in(name);
            found.seen_count += 1;
            // Skip a key that is left over from its database's former placement, because no request
            // can read it (R106).
            if self.needle.find(key).is_some() && !placements.is_left_over(name) {
                put_bytes(key, &mut found.keys);
            }
        };
        let is_large = store.slot_stats(slot).is_some_and(|it| it.key_count > SLOT_KEY_COUNT_MAX);
        if let Some(from) = scan_hash_in(cursor).or(is_large.then_some(ScanHash::FIRST)) {
            let count = count.saturating_sub(earlier_count).max(PAGE_KEY_COUNT_MIN);
            let next = store.visit_keys_from(database, slot, from, count, visit);
            found.next = next.map(|next| at_scan_hash(cursor, next));
        } else {
            store.visit_keys_in(database, slot, visit);
        }
        found
    }

    /// Lists the wanted slots that are *quiet*, which means that they can be listed without
    /// waiting. Goes through them in order until the query has enough keys. The result omits all
    /// later slots.
    fn list_quiet(&self, wanted: &SlotSet) -> Listed<SlotKeys> {
        let mut last = None;
        let mut listed = self.node.list_quiet_slots(|quiet| {
            let mut slots = if wanted.count() > VISITED_COUNT_MAX {
                ring_slots(self.node.store.slots_with_keys(self.query.database)).collect()
            } else {
                wanted.clone()
            };
            slots.intersect(wanted);
            slots.intersect(quiet);
            let mut found = Vec::new();
            let mut seen_count = 0;
            for slot in slots.iter() {
                let keys = self.list(slot, seen_count);
                seen_count += keys.seen_count;
                let is_last = keys.next.is_some() || seen_count >= self.query.count;
                found.push((slot, keys));
                if is_last {
                    last = Some(slot);
                    break;
                }
            }
            found
        });
        if let Some(last) = last {
            listed.slots.intersect(&SlotSet::of_range(0..usize::from(last.index()) + 1));
        }
        listed
    }
}

/// Strips the database prefix from the stored name of a user's key.
fn key_in(name: &[u8]) -> &[u8] {
    if is_reserved(name) { name.get(DATABASE_PREFIX_LEN..).unwrap_or_default() } else { name }
}

impl Node {
    /// Lists the query's slots that this server leads, in order. Stops after enough keys, inside a
    /// large slot, or before a slot that cannot be listed now.
    pub fn led_keys(&self, query: &KeyQuery<'_>) -> Listed<SlotKeys> {
        let search = Search { node: self, query, needle: Finder::new(query.needle) };
        let mut wanted = self.slots_of(&query.cursors);
        wanted.intersect(&self.map().slots_led_by(self.id));
        let quiet = search.list_quiet(&wanted);

        // Merge the quiet slots that have keys with the busy ones, which may have to wait (R77).
        let mut visited = wanted.clone();
        visited.remove_all(&quiet.slots);
        visited.extend(quiet.found.iter().map(|(slot, _)| *slot));
        let mut quiet_keys = quiet.found.into_iter().peekable();
        let mut found = Vec::new();
        let mut seen_count = 0;
        let mut end = usize::MAX;
        for slot in visited.iter() {
            let list_busy = || self.list_slots(&[slot], |_| search.list(slot, seen_count)).pop();
            let Some((_, keys)) = quiet_keys.next_if(|(of, _)| *of == slot).or_else(list_busy)
            else {
                end = slot.index().into();
                break;
            };
            seen_count += keys.seen_count;
            let is_last = keys.next.is_some() || seen_count >= query.count;
            if keys.seen_count > 0 || is_last {
                found.push((slot, keys));
            }
            if is_last {
                end = usize::from(slot.index()) + 1;
                break;
            }
        }
        wanted.intersect(&SlotSet::of_range(0..end));
        Listed { slots: wanted, found }
    }

    /// Returns a random key of a database from a slot that this server leads, if a few samples find
    /// one.
    pub fn sample_key(&self, database: u8, slot: SlotId) -> Option<Vec<u8>> {
        let sample = |slot| {
            let is_wanted = |of, _| of == database;
            let random = fastrand::u64(..);
            let mut keys = self.store.sample(engine_slot(slot), SAMPLE_COUNT, random, is_wanted);
            keys.retain(|sampled| sampled.lives_until_ms > wall_clock::now_ms());
            keys.retain(|sampled| !self.placements().is_left_over(&sampled.key));
            fastrand::choice(keys)
        };
        let (_, sampled) = self.list_slots(&[slot], sample).pop()?;
        Some(key_in(&sampled?.key).to_vec())
    }

    /// Estimates the keys of a database in the whole cluster, from this server's copies.
    pub fn estimate_key_count(&self, database: u8) -> u64 {
        let map = self.map();
        let held_count = map.slots_like(|slot| map.slot(slot).is_member(self.id)).count();
        self.store.value_count(database) as u64 * u64::from(map.slot_count())
            / u64::from(held_count.max(1))
    }

    /// Returns the cursor at which the slot of this index begins, or the end if there is none.
    pub fn slot_start(&self, index: u64) -> u64 {
        let slot_count = u64::from(self.welcome.slot_count);
        index.min(slot_count) * (CURSOR_END / slot_count)
    }

    /// Returns the slots in a range of cursors that ends at the start of a slot.
    pub fn slots_of(&self, cursors: &Range<u64>) -> SlotSet {
        let count = self.welcome.slot_count;
        let index_of = |cursor| self.slot_at(cursor).map_or(count, SlotId::index).into();
        SlotSet::of_range(index_of(cursors.start)..index_of(cursors.end))
    }

    /// Returns the slot at a cursor, unless that is the end.
    pub fn slot_at(&self, cursor: u64) -> Option<SlotId> {
        let slot_len = CURSOR_END / u64::from(self.welcome.slot_count);
        if cursor >= CURSOR_END {
            return None;
        }
        SlotId::new(u16::try_from(cursor / slot_len).ok()?)
    }

    /// Counts a database's keys in the slots that this server leads. Never waits, so the count may
    /// miss the newest writes.
    pub fn own_key_counts(&self, database: u8) -> KeyCounts {
        self.own_key_counts_by_database().get(usize::from(database)).copied().unwrap_or_default()
    }
}

impl Node {
    /// Returns the first cursor at or after `cursor` that lies in none of the skipped slots.
    pub fn skip_slots(&self, cursor: u64, skipped: &SlotSet) -> u64 {
        let Some(slot) = self.slot_at(cursor) else { return cursor };
        cursor.max(self.slot_start(skipped.next_gap(slot) as u64))
    }

    /// Counts a database's keys in each slot that this server leads, omitting slots whose keys are
    /// not complete here.
    pub fn slot_key_counts(&self, database: u8) -> Listed<usize> {
        let count = |slot| self.store.key_counts_in(database, [engine_slot(slot)]).live;
        let mut counts = self.list_quiet_slots(|quiet| {
            let on_ring = |slot: bitcask::SlotId| SlotId::new(slot.index());
            let is_quiet = |slot| on_ring(slot).is_some_and(|slot| quiet.contains(slot));
            let counts = self.store.live_counts(database, is_quiet).into_iter();
            counts.filter_map(|(slot, count)| Some((on_ring(slot)?, count))).collect()
        });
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
