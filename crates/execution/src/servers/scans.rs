//! Fetches a page of keys from the primaries, for `SCAN`, `KEYS` and their like (R98).
//!
//! This server estimates from its own copies how many slots have the keys that are wanted. It asks
//! the primaries of those slots at once, and joins their answers in the order of the ring. So a page
//! takes about one round. In a large database that is one question, and in a small one it is one to
//! each primary.
//!
//! A slot that no answer covers is changing its primary. Then the next question is for one *arc*,
//! the successive slots of one primary, which the router repeats until a primary answers.
//!
//! ```text
//! an answer  | the listed slots 512 | slot | slot | … |              numbers are LEB128
//! a slot     | index | keys seen | next cursor, or 0 | length | key length | key | … |
//! ```

use cluster::txn::Wire;
use cluster::{Feature, SlotId, SlotSet};
use names::cursors::scan_hash_in;
use names::varint::{put_bytes, put_number, take_bytes, take_len, take_number};
use node::{CURSOR_END, KeyQuery, Listed, Node, SlotKeys};
use redis::{KeyPage, KeySearch};

use super::handle::ServerHandle;
use super::questions::{about, ask, read_binary, read_key_page, read_string};

/// A round that has found too few keys is followed by one that expects this many times fewer.
const WIDENING: u64 = 4;

/// All primaries together look at no more than this many times the wanted keys, however wrong the
/// estimate is.
const EXCESS_MAX: usize = 4;

/// What primaries have listed.
#[derive(Default)]
pub(super) struct Share(pub(super) Listed<SlotKeys>);

impl Wire for Share {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.slots.put(out);
        for (slot, SlotKeys { keys, seen_count, next }) in &self.0.found {
            slot.put(out);
            put_number(*seen_count as u64, out);
            put_number(next.unwrap_or(0), out);
            put_bytes(keys, out);
        }
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let slots = SlotSet::take(input)?;
        let mut found = Vec::new();
        while !input.is_empty() {
            let slot = SlotId::take(input)?;
            let seen_count = take_len(input)?;
            let next = Some(take_number(input)?).filter(|next| *next != 0);
            found.push((slot, SlotKeys { keys: take_bytes(input)?.to_vec(), seen_count, next }));
        }
        Some(Self(Listed { slots, found }))
    }
}

impl Share {
    /// Returns about `count` keys from a cursor on, as far as there is no gap between the listed
    /// slots. `None`: the cursor's own slot is not listed.
    fn into_page(self, node: &Node, cursor: u64, count: usize) -> Option<KeyPage> {
        let Listed { slots, mut found } = self.0;
        let mut next = node.skip_slots(cursor, &slots);
        if next == cursor {
            return None;
        }
        // A slot that was handed over during the round may be in two answers, and both are right.
        found.sort_by_key(|(slot, _)| *slot);
        found.dedup_by_key(|(slot, _)| *slot);
        let mut keys = Vec::new();
        let mut seen_count = 0_usize;
        for (slot, listed) in found {
            let start = node.slot_start(slot.index().into());
            if start >= next || seen_count >= count {
                next = next.min(start);
                break;
            }
            let mut rest = &listed.keys[..];
            keys.extend(std::iter::from_fn(|| take_bytes(&mut rest)).map(<[u8]>::to_vec));
            seen_count = seen_count.saturating_add(listed.seen_count);
            if let Some(inside) = listed.next {
                next = inside;
                break;
            }
        }
        let skipped_count = seen_count.saturating_sub(keys.len());
        Some(KeyPage { keys, skipped_count, next: if next < CURSOR_END { next } else { 0 } })
    }
}

/// Returns about as many keys as a search asks for, unless they end or a large slot's page does.
pub(crate) fn page(server: &ServerHandle, mut search: KeySearch<'_>) -> redis::Outcome<KeyPage> {
    let node = &server.node;
    let may_ask_all = node.map().allows(Feature::KeysOfAllPrimaries);
    let mut key_count = node.estimate_key_count(search.database);
    let mut page = KeyPage::default();
    while let Some(slot) = node.slot_at(search.cursor) {
        let joined = if may_ask_all { ask_all(server, search, slot, key_count)? } else { None };
        let mut part = joined.map_or_else(|| ask_for_arc(server, search, slot), Ok)?;
        search.count = search.count.saturating_sub(part.keys.len() + part.skipped_count);
        search.cursor = part.next;
        page.keys.append(&mut part.keys);
        page.skipped_count += part.skipped_count;
        page.next = part.next;
        if part.next == 0 || search.count == 0 || scan_hash_in(part.next).is_some() {
            break;
        }
        key_count /= WIDENING;
    }
    Ok(page)
}

/// Returns the cursor before which a search will probably have its keys. `slot` is that of its
/// cursor, and the database has about `key_count` keys.
fn expected_end(node: &Node, search: KeySearch<'_>, slot: SlotId, key_count: u64) -> u64 {
    let slot_count = u64::from(node.map().slot_count());
    let span = if scan_hash_in(search.cursor).is_some() {
        1
    } else if node.forms().pinned.has(search.database) {
        slot_count
    } else {
        // Keys lie at random, so two standard deviations more are nearly always enough.
        let count = search.count as u64;
        let count = count.saturating_add(2 * count.isqrt());
        count.saturating_mul(slot_count).div_ceil(key_count.max(1)).clamp(1, slot_count)
    };
    node.slot_start(u64::from(slot.index()) + span)
}

/// Asks all primaries that probably have keys of a search. `None`: none has listed its first slot.
fn ask_all(
    server: &ServerHandle,
    search: KeySearch<'_>,
    slot: SlotId,
    key_count: u64,
) -> redis::Outcome<Option<KeyPage>> {
    let KeySearch { database, cursor, count, needle } = search;
    let node = &server.node;
    let end = expected_end(node, search, slot, key_count);
    let primaries = node.map().primaries_of(&node.slots_of(&(cursor..end)));
    let count_max = count.saturating_mul(EXCESS_MAX).div_ceil(primaries.len().max(EXCESS_MAX));
    let mut words = about(database, b"keysfrom", &[cursor, end, count_max as u64]);
    words.insert(1, needle.into());
    let mut all = Share::default();
    for answer in ask(server, primaries.into_values(), &words) {
        let Share(mut listed) = read_binary(&answer?)?;
        all.0.slots.add_all(&listed.slots);
        all.0.found.append(&mut listed.found);
    }
    Ok(all.into_page(node, cursor, count))
}

/// Asks the primary of the search's first slot for the keys of its arc.
fn ask_for_arc(
    server: &ServerHandle,
    search: KeySearch<'_>,
    slot: SlotId,
) -> redis::Outcome<KeyPage> {
    let words = about(search.database, b"scan", &[search.cursor, search.count as u64]);
    read_key_page(&ask(server, [slot], &words).pop().unwrap_or(Ok(Vec::new()))?)
}

/// Returns about `count` keys of this primary's arc from a cursor on, unless it cannot list the
/// cursor's slot.
pub(super) fn arc_page(node: &Node, database: u8, cursor: u64, count: usize) -> Option<KeyPage> {
    let end = node.skip_slots(cursor, &node.map().slots_led_by(node.identity().0));
    let query = KeyQuery { database, cursors: cursor..end, count, needle: b"" };
    Share(node.led_keys(&query)).into_page(node, cursor, count)
}

/// Returns the slot that has all keys of a database while that is pinned.
pub(super) fn pinned_slot(node: &Node, database: u8) -> SlotId {
    node.slot_of(names::pinned_slot(database).first_token())
}

/// Returns a random key of a pinned database, if its primary finds one quickly.
pub(crate) fn sample_key(server: &ServerHandle, database: u8) -> redis::Outcome<Option<Vec<u8>>> {
    let node = &server.node;
    if !node.forms().pinned.has(database) || !node.map().allows(Feature::KeysOfAllPrimaries) {
        return Ok(None);
    }
    let answer = ask(server, [pinned_slot(node, database)], &about(database, b"anykey", &[])).pop();
    answer.map_or(Ok(None), |answer| Ok(read_string(&answer?)))
}
