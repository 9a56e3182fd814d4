//! Tests of one slot's table.

use super::*;
use crate::reserved::Space;
use std::collections::BTreeMap;
use std::hash::BuildHasher;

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
    hasher: &SeedableRandomState,
    key: &[u8],
    new: &Entry,
) -> Published {
    table.publish(hasher.hash_one(key), key, (new, None), None, hasher)
}

pub(super) fn publish_in_parts(
    table: &mut Table,
    hasher: &SeedableRandomState,
    key: &[u8],
    new: &Entry,
    part_count_max: usize,
) {
    publish(table, hasher, key, new);
    table.split_if_large(key, part_count_max, hasher);
}

fn part_starts(table: &Table) -> Vec<ScanHash> {
    std::iter::successors(Some(ScanHash::FIRST), |at| table.after(*at)).collect()
}

pub(super) fn all_entries(table: &Table) -> BTreeMap<Vec<u8>, Entry> {
    let entries = part_starts(table).into_iter().flat_map(|at| table.entries(at));
    entries.map(|(key, entry)| (key.to_vec(), entry)).collect()
}

#[test]
fn reserved_capacity_is_used_and_any_excess_is_freed() {
    let hasher = SeedableRandomState::default();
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
    let hasher = SeedableRandomState::default();
    for lsns in [[1, 2, 3], [3, 2, 1], [2, 3, 1], [1, 3, 3]] {
        let mut table = Table::default();
        for lsn in lsns {
            publish(&mut table, &hasher, b"k", &entry(lsn, false));
        }
        assert_eq!(table.find(hasher.hash_one(&b"k"[..]), b"k"), Some(entry(3, false)));
        assert_eq!((table.key_count(), table.live_len()), (1, 100));
    }
}

/// Sweeps the whole table. Returns how many tombstones were removed.
pub(super) fn sweep(table: &mut Table, hasher: &SeedableRandomState, floor: u64) -> usize {
    part_starts(table).into_iter().map(|at| table.sweep(at, Lsn(floor), hasher).len()).sum()
}

#[test]
fn a_tombstone_is_swept_only_below_the_floor_and_with_no_older_value_left_r5() {
    let hasher = SeedableRandomState::default();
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
    let hasher = SeedableRandomState::default();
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
fn an_emptied_table_holds_no_memory() {
    let hasher = SeedableRandomState::default();
    let mut table = Table::default();
    for lsn in 1..1_000_u64 {
        publish(&mut table, &hasher, &lsn.to_le_bytes(), &entry(lsn, true));
    }
    assert!(table.memory_len() > 30_000);
    assert_eq!(sweep(&mut table, &hasher, 1_000), 999);
    assert_eq!(table.memory_len(), 0);
}

#[test]
fn a_saturated_count_of_older_values_never_falls() {
    let hasher = SeedableRandomState::default();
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
fn a_table_agrees_with_a_map_through_removals_clearings_splits_and_joins_r108() {
    for part_count_max in [usize::MAX, 16] {
        let hasher = SeedableRandomState::default();
        let mut random = fastrand::Rng::with_seed(7);
        let (mut table, mut model) = (Table::default(), BTreeMap::<Vec<u8>, Entry>::new());
        let mut clearing = 0;
        for lsn in 10..20_000 {
            let key = format!("key{}", random.u32(..500)).into_bytes();
            let hash = hasher.hash_one(&key[..]);
            assert_eq!(table.find(hash, &key), model.get(&key).copied());
            let new = entry(lsn, random.bool());
            publish_in_parts(&mut table, &hasher, &key, &new, part_count_max);
            table.remove_older_value(hash, &key);
            model.insert(key, new);
            match random.u16(..500) {
                0..10 => {
                    sweep(&mut table, &hasher, u64::MAX);
                    model.retain(|_, entry| !entry.is_tombstone);
                    let is_compact = |part: &Part| part.vacant_len <= part.arena.len() / 4;
                    assert!(table.parts.all().iter().all(is_compact));
                }
                10 => {
                    // The clearing's lsn is either above all records, or slightly below the newest
                    // ones.
                    clearing = clearing.max(lsn + 1 - random.u64(..3));
                    table.clear(0, Lsn(clearing));
                    model.retain(|_, entry| entry.lsn.0 >= clearing);
                }
                11..100 => drop(table.remove_cleared(ScanHash(random.u32(..)), &hasher)),
                100..110 => table.join_if_small(part_count_max.saturating_mul(8), &hasher),
                _ => {}
            }
            assert_eq!(table.key_count(), model.values().filter(|it| !it.is_tombstone).count());
        }
        assert_eq!(all_entries(&table), model);
        for at in part_starts(&table) {
            table.remove_cleared(at, &hasher);
        }
        assert_eq!(table.key_count() + table.sums.tombstone_count, model.len());
    }
}

#[test]
fn a_part_splits_one_entry_past_its_limit_and_a_clearing_visits_no_entry_r108() {
    let hasher = SeedableRandomState::default();
    let mut table = Table::default();
    for lsn in 1..=100_000_u64 {
        publish_in_parts(&mut table, &hasher, &lsn.to_le_bytes(), &entry(lsn, false), 1_000);
        assert_eq!(table.parts.all().len() > 1, lsn > 1_000);
    }
    assert!(part_starts(&table).into_iter().all(|at| table.entries(at).count() <= 1_000));

    table.clear(0, Lsn(100_001));
    assert_eq!((table.key_count(), all_entries(&table).len()), (0, 0));
    assert_eq!(table.all_stored().count(), 100_000);
    for at in part_starts(&table) {
        assert!(table.remove_cleared(at, &hasher).len() <= 1_000);
    }
    table.join_if_small(1_000, &hasher);
    assert_eq!((table.live_len(), table.memory_len()), (0, 0));
}

#[test]
fn a_scan_returns_each_stable_key_once_across_splits_joins_and_slot_copies_r108() {
    let hasher = SeedableRandomState::default();
    let mut random = fastrand::Rng::with_seed(1);
    let mut copies = [usize::MAX, 64, 8].map(|part_count_max| (Table::default(), part_count_max));
    let mut lsn = 0;
    let mut write = |copies: &mut [(Table, usize)], key: String| {
        lsn += 1;
        for (table, count_max) in copies {
            publish_in_parts(table, &hasher, key.as_bytes(), &entry(lsn, false), *count_max);
        }
    };
    (0..1_000).for_each(|number| write(&mut copies, format!("lasting{number}")));

    let mut met = Vec::new();
    let mut cursor = Some(ScanHash::FIRST);
    while let Some(from) = cursor {
        write(&mut copies, format!("new{}", random.u32(..)));
        let (table, _) = &mut copies[random.usize(..3)];
        if random.u8(..40) == 0 {
            table.join_if_small(usize::MAX, &hasher);
        }
        let old_count = met.len();
        cursor = table.page(from, 5, |_, _, _| true, |key, _| met.push(key.to_vec()));
        assert!(met.len() <= old_count + 5);
    }
    met.retain(|key| key.starts_with(b"lasting"));
    let count = met.len();
    met.sort();
    met.dedup();
    assert_eq!((count, met.len()), (1_000, 1_000));
}
