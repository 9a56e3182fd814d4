//! A compaction erases dead records and old tombstones, however few they are, and nothing else
//! (R187).

use std::sync::Arc;

use bitcask::{Clock, Config, CrashMode, Error, Lsn, SimWorld, Store, Write};

use crate::small::{
    close_and_open, config, data_names, delete, disk, get, open, put, reopen, slot,
};

const KEPT_COUNT: u64 = 40;

/// The first lsn that [`with_few_dead_bytes`] does not use.
const NEXT_LSN: u64 = KEPT_COUNT + 5;

fn is_on_disk(world: &SimWorld, text: &str) -> bool {
    let contents = disk(world).names().into_iter().filter_map(|name| disk(world).contents(&name));
    contents.into_iter().any(|bytes| bytes.windows(text.len()).any(|it| it == text.as_bytes()))
}

fn kept_value() -> String {
    "v".repeat(500)
}

/// Writes several files, a deleted key and a replaced value. That leaves too few dead bytes for an
/// ordinary merge.
fn with_few_dead_bytes(store: &Store) {
    put(store, 1, "deleted name", "deleted value");
    put(store, 2, "replaced", "old value");
    (0..KEPT_COUNT).for_each(|index| put(store, 3 + index, &format!("k{index}"), &kept_value()));
    delete(store, KEPT_COUNT + 3, "deleted name");
    put(store, KEPT_COUNT + 4, "replaced", "new value");
}

fn assert_has_live_values(store: &Store) {
    assert!((0..KEPT_COUNT).all(|index| get(store, &format!("k{index}")) == Some(kept_value())));
    assert_eq!(get(store, "replaced").as_deref(), Some("new value"));
    assert_eq!(get(store, "deleted name"), None);
}

fn raise_floor(store: &Store, lsn: u64) {
    store.set_tombstone_floors(&[(slot(), Lsn(lsn))]).unwrap();
}

/// Runs a compaction, and returns its failure, if any.
fn compact(store: &Store) -> Option<Arc<Error>> {
    store.begin_compaction();
    store.maintain().unwrap_or_default();
    let status = store.compaction_status();
    assert!(!status.is_running);
    status.failure
}

#[test]
fn a_compaction_erases_dead_values_at_once_and_deleted_keys_below_the_floor_r187() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    with_few_dead_bytes(&store);
    store.maintain().unwrap();
    assert!(is_on_disk(&world, "deleted value") && is_on_disk(&world, "old value"));

    let tombstone = store.newest_tombstone(slot(), 0).unwrap();
    assert!(!store.may_remove_tombstone(slot(), tombstone));
    assert!(compact(&store).is_none());
    assert!(!is_on_disk(&world, "deleted value") && !is_on_disk(&world, "old value"));
    assert!(store.entry(slot(), b"deleted name").is_some_and(|entry| entry.is_tombstone));

    raise_floor(&store, NEXT_LSN);
    assert!(store.may_remove_tombstone(slot(), tombstone));
    assert!(compact(&store).is_none());
    assert!(!is_on_disk(&world, "deleted name"));
    assert_has_live_values(&close_and_open(store, &world).0);
}

#[test]
fn a_deleted_key_with_a_saturated_count_of_older_values_is_erased_r187() {
    let world = SimWorld::new(1);
    let config = Config { file_len_max: 1 << 20, ..config() };
    let (store, _) = Store::open_on(Arc::new(disk(&world)), config).unwrap();
    store.create_slots(&[slot()]).unwrap();
    let count = u64::from(u16::MAX) + 2;
    let puts: Vec<_> =
        (1..count).map(|lsn| Write::put(slot(), Lsn(lsn), b"counter", b"")).collect();
    store.publish(store.append(&puts).unwrap());
    delete(&store, count, "counter");
    raise_floor(&store, count + 1);
    assert!(compact(&store).is_none());
    assert!(!is_on_disk(&world, "counter"));
}

#[test]
fn an_expired_key_and_value_are_erased_from_the_time_that_the_store_reports_r187() {
    let world = SimWorld::new(1);
    let clock = Clock::by_hand(1000);
    let config = Config { clock: clock.clone(), ..config() };
    let (store, _) = Store::open_on(Arc::new(disk(&world)), config).unwrap();
    store.create_slots(&[slot()]).unwrap();
    with_few_dead_bytes(&store);
    let put = Write::put(slot(), Lsn(NEXT_LSN), b"expired name", b"expired value");
    store.publish(store.append(&[Write { expires_at_ms: Some(2000), ..put }]).unwrap());
    assert_eq!(store.removable_from_ms(slot(), |_, at_ms| at_ms < 2000), 0);
    assert_eq!(store.newest_tombstone(slot(), 2000), Some(Lsn(NEXT_LSN)));
    raise_floor(&store, NEXT_LSN + 1);

    let from_ms = store.removable_from_ms(slot(), |_, at_ms| at_ms <= 2000);
    for (now_ms, is_stored) in [(from_ms - 1, true), (from_ms, false)] {
        clock.set(now_ms);
        assert!(compact(&store).is_none());
        assert_eq!(
            [is_on_disk(&world, "expired name"), is_on_disk(&world, "expired value")],
            [is_stored; 2]
        );
    }
}

#[test]
fn a_power_cut_at_any_step_of_a_compaction_loses_and_revives_nothing_r187() {
    for step in 0.. {
        let world = SimWorld::new(step);
        let (store, _) = open(&world);
        with_few_dead_bytes(&store);
        store.sync().unwrap();
        raise_floor(&store, NEXT_LSN);
        world.crash_at(world.op_count() + step);
        let has_succeeded = compact(&store).is_none();
        world.crash(CrashMode::Any);
        drop(store);
        assert_has_live_values(&reopen(&world).0);
        if has_succeeded {
            assert!(step > 20 && !is_on_disk(&world, "deleted"), "{step}");
            return;
        }
    }
}

#[test]
fn a_compaction_leaves_the_reserve_alone_r187() {
    const RESERVE_LEN: u64 = 100_000;
    let world = SimWorld::new(1);
    let config = Config { reserve_len: RESERVE_LEN, ..config() };
    let (store, _) = Store::open_on(Arc::new(disk(&world)), config).unwrap();
    store.create_slots(&[slot()]).unwrap();
    with_few_dead_bytes(&store);
    let lens = disk(&world).names().into_iter().map(|it| disk(&world).contents(&it).unwrap().len());
    world.set_capacity(Some(lens.sum::<usize>() as u64 + RESERVE_LEN + 4000));
    let first = data_names(&world).remove(0);

    assert!(compact(&store).is_some_and(|failure| failure.is_full()));
    assert!(data_names(&world).contains(&first));
    put(&store, NEXT_LSN, "the disk", "is not full");

    world.set_capacity(None);
    assert!(compact(&store).is_none());
    assert!(!is_on_disk(&world, "deleted value"));
}

#[test]
fn a_tombstone_stays_while_a_damaged_file_has_the_value_that_it_hides_r187() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    with_few_dead_bytes(&store);
    store.maintain().unwrap();
    raise_floor(&store, NEXT_LSN);
    disk(&world).flip(&data_names(&world)[0], 400, 1);

    assert!(compact(&store).is_some());
    assert!(is_on_disk(&world, "deleted value"));
    assert_eq!(get(&close_and_open(store, &world).0, "deleted name"), None);
}

#[test]
fn a_compaction_reports_a_data_file_that_the_store_does_not_know_r187() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    with_few_dead_bytes(&store);
    let first = data_names(&world).remove(0);
    let bytes = disk(&world).contents(&first).unwrap();
    assert!(compact(&store).is_none());
    disk(&world).place(&first, bytes);
    assert!(compact(&store).is_some_and(|failure| failure.to_string().contains(&first)));
    drop(close_and_open(store, &world));
    assert!(!is_on_disk(&world, "deleted value"));
}
