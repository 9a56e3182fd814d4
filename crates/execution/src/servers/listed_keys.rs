//! The keys that primaries list for a [scan](super::scans): their wire format, and how they are
//! merged into a page.
//!
//! ```text
//! an answer  | the listed slots 512 | slot | slot | … |              numbers are LEB128
//! a slot     | index | keys seen | next cursor, or 0 | length | key length | key | … |
//! ```

use cluster::txn::Wire;
use cluster::{SlotId, SlotSet};
use node::{CURSOR_END, KeyQuery, Listed, Node, SlotKeys};
use record_names::varint::{put_bytes, put_number, take_bytes, take_len, take_number};
use redis::KeyPage;

/// The keys that one or more primaries have listed.
#[derive(Default)]
pub(super) struct ListedKeys(pub(super) Listed<SlotKeys>);

impl Wire for ListedKeys {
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

impl ListedKeys {
    /// Returns about `count` keys from `cursor` on, and stops at the first slot that is not listed.
    /// Returns `None` if the cursor's own slot is not listed.
    pub(super) fn into_page(self, node: &Node, cursor: u64, count: usize) -> Option<KeyPage> {
        let Listed { slots, mut found } = self.0;
        let mut next = node.skip_slots(cursor, &slots);
        if next == cursor {
            return None;
        }
        // Remove duplicates: a slot that was handed over during the round may appear in two
        // answers, and both are correct.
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

/// Returns about `count` keys of this primary's arc from `cursor` on; `None` if this primary cannot
/// list the cursor's slot.
pub(super) fn arc_page(node: &Node, database: u8, cursor: u64, count: usize) -> Option<KeyPage> {
    let end = node.skip_slots(cursor, &node.map().slots_led_by(node.identity().0));
    let query = KeyQuery { database, cursors: cursor..end, count, needle: b"" };
    ListedKeys(node.led_keys(&query)).into_page(node, cursor, count)
}

/// Returns the slot that holds all keys of a database while the database is pinned.
pub(super) fn pinned_slot(node: &Node, database: u8) -> SlotId {
    node.slot_of(record_names::pinned_slot(database).first_token())
}
