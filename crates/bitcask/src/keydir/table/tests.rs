//! Tests of one slot's table.

use super::*;
use std::collections::BTreeMap;

pub(super) fn entry(lsn: u64, is_tombstone: bool) -> Entry {
    Entry {
        lsn: Lsn(lsn),
        file: FileId(1),
        offset: 32,
        record_len: 100,
        is_tombstone,
        has_expiry: false,
        space: Space::Database(0),
    }
}

pub(super) fn publish(
    table: &mut Table,
    hasher: &RandomState,
    key: &[u8],
    new: &Entry,
) -> Published {
    table.publish(hasher.hash_one(key), key, (new, None), None, hasher)
}

#[test]
fn room_made_in_advance_is_used_and_given_back_where_it_was_too_much() {
    let hasher = RandomState::default();
    let mut table = Table::default();
    table.reserve(1_000, 1_000 * (ENTRY_LEN + 4), &hasher);
    let reserved_len = table.memory_len();
    for index in 0..1_000_u32 {
        publish(&mut table, &hasher, &index.to_le_bytes(), &entry(1, false));
    }
    assert_eq!(table.memory_len(), reserved_len);
    table.shrink(&hasher);
    assert_eq!(table.memory_len(), reserved_len);
    table.reserve(10_000, 10_000 * ENTRY_LEN, &hasher);
    table.shrink(&hasher);
    assert!(table.memory_len() <= reserved_len + reserved_len / 8);
    for index in 0..1_000_u32 {
        let key = index.to_le_bytes();
        assert_eq!(table.find(hasher.hash_one(key.as_slice()), &key), Some(entry(1, false)));
    }
}

#[test]
fn the_highest_lsn_wins_in_any_order_r1() {
    let hasher = RandomState::default();
    for lsns in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [1, 3, 3]] {
        let mut table = Table::default();
        for lsn in lsns {
            publish(&mut table, &hasher, b"k", &entry(lsn, false));
        }
        assert_eq!(table.find(hasher.hash_one(&b"k"[..]), b"k"), Some(entry(3, false)));
        assert_eq!((table.key_count(), table.live_len()), (1, 100));
    }
}

/// Sweeps the whole table; returns how many tombstones went.
pub(super) fn sweep(table: &mut Table, hasher: &RandomState, floor: u64) -> usize {
    let (mut count, mut at) = (0, Some(0));
    table.begin_walk();
    while let Some(from) = at {
        at = table.sweep(from, 3, Lsn(floor), hasher, |_| count += 1);
    }
    table.end_walk(hasher);
    count
}

#[test]
fn a_tombstone_goes_only_below_the_floor_and_with_no_older_value_left_r5() {
    let hasher = RandomState::default();
    let hash = hasher.hash_one(&b"k"[..]);
    let mut table = Table::default();
    publish(&mut table, &hasher, b"k", &entry(1, false));
    publish(&mut table, &hasher, b"k", &entry(2, true));
    assert_eq!((sweep(&mut table, &hasher, 9), table.hiding_count()), (0, 1), "one is stale");
    table.remove_older_value(hash, b"k");
    assert_eq!((sweep(&mut table, &hasher, 2), table.hiding_count()), (0, 0), "at the floor");
    assert_eq!(sweep(&mut table, &hasher, 3), 1);
    assert_eq!((table.find(hash, b"k"), table.tombstone_count()), (None, 0));
}

#[test]
fn older_tombstones_are_not_counted_because_they_may_have_been_swept() {
    let hasher = RandomState::default();
    let hash = hasher.hash_one(&b"k"[..]);
    let mut table = Table::default();
    for (lsn, is_tombstone) in [(3, true), (1, true), (4, false), (2, false), (5, true)] {
        publish(&mut table, &hasher, b"k", &entry(lsn, is_tombstone));
    }
    for left_count in [2, 1] {
        assert_eq!(sweep(&mut table, &hasher, 9), 0, "{left_count} values are left");
        table.remove_older_value(hash, b"k");
    }
    assert_eq!(sweep(&mut table, &hasher, 9), 1);
}

#[test]
fn a_table_from_which_all_went_holds_no_memory() {
    let hasher = RandomState::default();
    let mut table = Table::default();
    for lsn in 1..1_000_u64 {
        publish(&mut table, &hasher, &lsn.to_le_bytes(), &entry(lsn, true));
    }
    assert!(table.memory_len() > 30_000);
    assert_eq!(sweep(&mut table, &hasher, 1_000), 999);
    assert_eq!(table.memory_len(), 0);
}

#[test]
fn a_count_of_stale_records_that_reached_its_top_stays_there() {
    let hasher = RandomState::default();
    let hash = hasher.hash_one(&b"k"[..]);
    let mut table = Table::default();
    for lsn in 1..=u64::from(OLDER_COUNT_MANY) + 1 {
        publish(&mut table, &hasher, b"k", &entry(lsn, false));
    }
    publish(&mut table, &hasher, b"k", &entry(1 << 30, true));
    for _ in 0..=OLDER_COUNT_MANY {
        table.remove_older_value(hash, b"k");
    }
    assert_eq!(sweep(&mut table, &hasher, u64::MAX), 0);
}

#[test]
fn a_table_agrees_with_a_map_through_inserts_removals_and_compactions() {
    let hasher = RandomState::default();
    let mut random = fastrand::Rng::with_seed(7);
    let (mut table, mut model) = (Table::default(), BTreeMap::new());
    for lsn in 1..20_000 {
        let key = format!("key{}", random.u32(..500)).into_bytes();
        let hash = hasher.hash_one(&key[..]);
        let new = entry(lsn, random.bool());
        publish(&mut table, &hasher, &key, &new);
        table.remove_older_value(hash, &key);
        model.insert(key, new);
        if random.u8(..50) == 0 {
            sweep(&mut table, &hasher, u64::MAX);
            model.retain(|_, entry| !entry.is_tombstone);
        }
        assert!(table.vacant_len <= table.arena.len() / 4 || table.arena.len() < 1024 + 40);
    }
    let (mut walked, mut at) = (BTreeMap::new(), Some(0));
    while let Some(from) = at {
        at = table.walk(from, 7, |key, entry| {
            walked.insert(key.to_vec(), *entry);
        });
    }
    assert_eq!(walked, model);
    assert_eq!(table.key_count() + table.tombstone_count(), model.len());
}
