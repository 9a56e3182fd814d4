//! Pages of a large slot in the order of the ring, as `SCAN` returns them below format level 7.

use names::cursors::{SLOT_KEY_COUNT_MAX, ring_cursor_of};

/// Each page looks at all keys of its slot, so a slot has only this many pages (R55), unless their
/// keys would have more than [`PAGE_LEN_MAX`] bytes.
const PAGE_COUNT_MAX: usize = 16;
const PAGE_LEN_MAX: usize = 8 << 20;

/// Keeps one page of a slot's keys from a cursor on. Returns the next cursor if there are more.
pub(crate) fn keep_one_page(keys: &mut Vec<Vec<u8>>, from: u64) -> Option<u64> {
    let mean_len = keys.iter().map(Vec::len).sum::<usize>() / keys.len().max(1);
    let part_count = keys.len().div_ceil(PAGE_COUNT_MAX).min(PAGE_LEN_MAX / mean_len.max(1));
    let placed = keys.drain(..).map(|key| (ring_cursor_of(&key), key));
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
        assert!(keys.iter().all(|key| ring_cursor_of(key) < next));
    }
}
