//! Expired values: merges reclaim their bytes, and they hide older values for as long as necessary.

use std::sync::Arc;

use bitcask::{Clock, Config, Lsn, Request, SimWorld, Store, Write};

use crate::small::{close_and_open, config, disk, get, open, put, slot};

/// An expiry time in the distant past, and one in the distant future.
const PAST_MS: u64 = 1;
const FUTURE_MS: u64 = 10_000_000_000_000;

fn put_until(store: &Store, lsn: u64, key: &str, end_ms: u64) {
    let value = [b'x'; 900];
    let write = Write {
        expires_at_ms: Some(end_ms),
        request: Some(Request { client: lsn, number: 1, outcome: 0 }),
        ..Write::put(slot(), Lsn(lsn), key.as_bytes(), &value)
    };
    store.publish(store.append(&[write]).unwrap());
}

#[test]
fn merges_reclaim_expired_values_and_keep_their_lsns_and_requests() {
    let world = SimWorld::new(1);
    let (mut store, _) = open(&world);
    (1..=20).for_each(|lsn| put_until(&store, lsn, &format!("past{lsn}"), PAST_MS));
    for is_merged in [false, true] {
        store = close_and_open(store, &world).0;
        if !is_merged {
            assert!(store.stats().disk_len > 18_000);
            store.maintain().unwrap();
        }
        let stats = store.stats();
        assert!(stats.disk_len < 20 * 70, "{stats:?}");
        assert_eq!((stats.key_count, stats.tombstone_count), (0, 20));
        let records = store.page(slot(), Lsn(0), 100, 1 << 20).unwrap().records;
        assert_eq!(records.len(), 20);
        for (lsn, record) in (1..).zip(records) {
            assert_eq!((record.lsn, record.value), (Lsn(lsn), None));
            assert_eq!(record.request.map(|request| request.client), Some(lsn));
            assert_eq!(store.request(slot(), lsn).map(|(_, at)| at), Some(Lsn(lsn)));
        }
    }
}

#[test]
fn an_expired_value_below_the_floors_is_removed_without_a_trace() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    (1..=20).for_each(|lsn| put_until(&store, lsn, &format!("past{lsn}"), PAST_MS));
    store.set_tombstone_floors(&[(slot(), Lsn(100))]).unwrap();
    store.set_request_floors(&[(slot(), Lsn(100))]).unwrap();
    let (store, _) = close_and_open(store, &world);
    store.maintain().unwrap();
    let stats = store.stats();
    assert_eq!((stats.key_count, stats.tombstone_count, stats.disk_len), (0, 0, 0), "{stats:?}");
}

#[test]
fn a_merge_copies_an_unexpired_value_unchanged() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put_until(&store, 1, "future", FUTURE_MS);
    put_until(&store, 2, "past", PAST_MS);
    (0..30).for_each(|index| put(&store, 10 + index, "filler", &"x".repeat(900)));
    store.maintain().unwrap();
    let (store, _) = close_and_open(store, &world);
    assert!(get(&store, "future").is_some());
    assert!(store.entry(slot(), b"future").is_some_and(|entry| entry.has_expiry));
    assert!(store.entry(slot(), b"past").is_some_and(|entry| entry.is_tombstone));
}

#[test]
pub(crate) fn a_key_put_again_after_its_expired_value_was_dropped_has_the_new_value() {
    let world = SimWorld::new(1);
    let clock = Clock::by_hand(1_000_000);
    // Make files so small that each holds one record, so that a merge can remove that record alone.
    let config = Config { clock: clock.clone(), file_len_max: 1_000, ..config() };
    let (store, _) = Store::open_on(Arc::new(disk(&world)), config).unwrap();
    store.create_slots(&[slot()]).unwrap();
    put_until(&store, 1, "key", 2_000_000);
    assert!(get(&store, "key").is_some(), "read, and kept in memory");
    put(&store, 2, "other", &"x".repeat(900));
    clock.set(3_000_000);
    assert_eq!(get(&store, "key"), None);
    store.set_tombstone_floors(&[(slot(), Lsn(2))]).unwrap();
    store.maintain().unwrap();
    assert_eq!(store.entry(slot(), b"key"), None, "not what this test is about");
    put(&store, 3, "key", "new");
    assert_eq!(get(&store, "key").as_deref(), Some("new"));
}

/// The first file has the old value among mostly live records, and the second has the expired value
/// among mostly dead ones.
#[test]
pub(crate) fn an_expired_value_hides_an_older_value_even_after_a_merge() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put(&store, 1, "key", "old");
    put(&store, 2, "live", &"x".repeat(3_000));
    let (store, _) = close_and_open(store, &world);
    put_until(&store, 3, "key", PAST_MS);
    put(&store, 4, "dead", &"x".repeat(900));
    let (store, _) = close_and_open(store, &world);
    put(&store, 5, "dead", "");
    store.set_tombstone_floors(&[(slot(), Lsn(100))]).unwrap();
    let report = store.merge().unwrap().expect("the second file is nearly all dead");
    assert_eq!(report.removed_count, 1, "not what this test is about");
    assert_eq!(get(&store, "key"), None);
    store.maintain().unwrap();
    let (store, _) = close_and_open(store, &world);
    assert_eq!(get(&store, "key"), None);
}

#[test]
fn expired_values_are_reclaimed_even_if_their_file_has_one_that_expires_much_later() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put_until(&store, 1, "future", FUTURE_MS);
    (2..=7).for_each(|lsn| put_until(&store, lsn, &format!("past{lsn}"), PAST_MS));
    let (store, _) = close_and_open(store, &world);
    store.maintain().unwrap();
    let stats = store.stats();
    assert!(stats.disk_len < 1_000 + 6 * 90, "{stats:?}");
    assert_eq!((stats.key_count, stats.tombstone_count), (1, 6));
    let (store, _) = close_and_open(store, &world);
    assert!(get(&store, "future").is_some());
}

#[test]
pub(crate) fn unexpired_values_trigger_no_merge() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    (1..=7).for_each(|lsn| put_until(&store, lsn, &format!("future{lsn}"), FUTURE_MS));
    let (store, _) = close_and_open(store, &world);
    assert_eq!(store.merge().unwrap(), None, "nothing is dead");
    (1..=7).for_each(|lsn| assert!(get(&store, &format!("future{lsn}")).is_some()));
}

#[test]
fn keys_are_listed_and_counted_to_the_millisecond_without_reading_a_file() {
    let (world, clock) = (SimWorld::new(1), Clock::by_hand(1_000));
    let open =
        || Store::open_on(Arc::new(disk(&world)), Config { clock: clock.clone(), ..config() });
    let (mut store, _) = open().unwrap();
    store.create_slots(&[slot()]).unwrap();
    let (mut rng, mut model) = (fastrand::Rng::with_seed(1), std::collections::BTreeMap::new());
    for lsn in 1..=3_000 {
        let (key, now_ms) = (format!("k{}", rng.u8(..60)), clock.now_ms() + rng.u64(..4));
        clock.set(now_ms);
        match rng.u8(..4) {
            0 => {
                store.publish(
                    store.append(&[Write::delete(slot(), Lsn(lsn), key.as_bytes())]).unwrap(),
                );
                model.remove(&key);
            }
            1 => {
                put(&store, lsn, &key, "v");
                model.insert(key.clone(), None);
            }
            _ => {
                let end_ms = now_ms + rng.u64(..200);
                put_until(&store, lsn, &key, end_ms);
                model.insert(key.clone(), Some(end_ms));
            }
        }
        if lsn % 500 == 0 {
            store.maintain().unwrap();
            store.close().unwrap();
            drop(store);
            store = open().unwrap().0;
        }
        model.retain(|_, end_ms| end_ms.is_none_or(|end_ms| end_ms > now_ms));
        let op_count = world.op_count();
        let (mut keys, counts) = (store.keys(slot()), store.key_counts([slot()]));
        keys.sort();
        assert!(keys.iter().eq(model.keys().map(String::as_bytes)), "at {lsn}");
        assert_eq!((counts.live, counts.expiring), (model.len(), model.values().flatten().count()));
        assert_eq!(store.contains(slot(), key.as_bytes()).unwrap(), model.contains_key(&key));
        assert_eq!(world.op_count(), op_count);
    }
}
