//! Clearings: one record permanently deletes all older records of a slot's unreserved keys (R50).

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use bitcask::reserved::{CLEARING, PREFIX};
use bitcask::{CrashMode, Fault, FaultKind, Lsn, Request, SimWorld, Store, Write};

use crate::small::{
    close_and_open, config, copy, delete, disk, get, last_data_name, open, put, reopen, slot,
};

fn clear(store: &Store, lsn: u64) {
    store.publish(store.append(&[Write::delete(slot(), Lsn(lsn), CLEARING)]).unwrap());
}

fn keys(store: &Store) -> Vec<String> {
    let mut keys: Vec<_> = store.keys(slot()).into_iter().flat_map(String::from_utf8).collect();
    keys.sort();
    keys
}

/// Puts a value so large that its file has too few dead bytes to be merged.
fn pin(store: &Store, lsn: u64) {
    let (key, value) = ([&PREFIX[..], &lsn.to_le_bytes()].concat(), [0; 7_000]);
    store.publish(store.append(&[Write::put(slot(), Lsn(lsn), &key, &value)]).unwrap());
}

#[test]
pub(crate) fn a_clearing_deletes_older_records_in_any_order_of_arrival_r50() {
    let vote = [&PREFIX[..], b"v"].concat();
    assert_eq!(CLEARING, [&PREFIX[..], b"x"].concat());
    let request = Request { client: 7, number: 1, outcome: 0 };
    let mut writes = [
        Write { request: Some(request), ..Write::put(slot(), Lsn(1), b"gone", b"old") },
        Write::put(slot(), Lsn(2), &vote, b"yes"),
        Write::delete(slot(), Lsn(3), CLEARING),
        Write { expires_at_ms: Some(u64::MAX / 2), ..Write::put(slot(), Lsn(4), b"again", b"old") },
        Write::delete(slot(), Lsn(5), b"deleted"),
        Write::delete(slot(), Lsn(6), CLEARING),
        Write::put(slot(), Lsn(7), b"again", b"new"),
    ];
    let check = |store: &Store| {
        assert_eq!(keys(store), ["again"]);
        assert_eq!((get(store, "gone"), get(store, "again").as_deref()), (None, Some("new")));
        assert_eq!(store.request(slot(), 7), Some((request, Lsn(1))));
        let page = store.page(slot(), Lsn(0), 9, 999).unwrap().records;
        assert_eq!(page.iter().map(|record| record.lsn.0).collect::<Vec<_>>(), [2, 6, 7]);
        let stats = store.stats();
        assert_eq!((stats.key_count, stats.tombstone_count, store.expiring_count()), (1, 0, 0));
        assert_eq!(store.horizon(slot()), Lsn(6));
    };
    for seed in 0..40 {
        fastrand::Rng::with_seed(seed).shuffle(&mut writes);
        let world = SimWorld::new(seed);
        let (mut store, _) = open(&world);
        for write in writes {
            store.publish(store.append(&[write]).unwrap());
            // This fills the cache.
            store.get(slot(), write.key, &mut Vec::new()).unwrap();
        }
        // The first restart reads the log, and the second a hint file or a merged file.
        for _ in 0..2 {
            check(&store);
            store = close_and_open(store, &world).0;
            check(&store);
            store.maintain().unwrap();
        }
        store.backup(Path::new("/backup")).unwrap();
        check(&Store::open_on(Arc::new(world.folder("/backup")), config()).unwrap().0);
    }
}

#[test]
fn a_clearing_writes_one_record_and_frees_memory_at_once_and_the_disk_with_a_merge() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    let empty_len = store.stats().keydir_len;
    (1..=500).for_each(|lsn| put(&store, lsn, &format!("key{lsn}"), "value"));
    let (before, mut walk) = (store.stats(), store.records(slot(), Lsn(0)).unwrap());
    assert!(walk.next().is_some());
    clear(&store, 501);
    assert!(walk.count() < 100, "a walk ends with what it had fetched");
    let after = store.stats();
    assert!(after.disk_len - before.disk_len < 200, "{after:?}");
    assert!(after.dead_len >= before.live_len && after.keydir_len < empty_len + 200, "{after:?}");
    let (store, _) = close_and_open(store, &world);
    store.maintain().unwrap();
    assert!(store.stats().disk_len < 200, "{:?}", store.stats());
}

#[test]
pub(crate) fn a_clearing_outlasts_the_tombstone_floor() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put(&store, 1, "key", "old");
    pin(&store, 2);
    put(&store, 3, "filler", &"x".repeat(7_000));
    clear(&store, 4);
    delete(&store, 5, "other");
    store.set_tombstone_floors(&[(slot(), Lsn(9))]).unwrap();
    let (store, _) = close_and_open(store, &world);
    store.maintain().unwrap();
    assert_eq!((store.stats().merge_count, store.stats().tombstone_count), (1, 0));
    assert_eq!(keys(&close_and_open(store, &world).0), [""; 0]);
}

#[test]
pub(crate) fn a_key_that_is_written_and_deleted_after_a_clearing_stays_deleted() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put(&store, 1, "key", &"x".repeat(7_000));
    clear(&store, 2);
    pin(&store, 3);
    put(&store, 4, "key", "new");
    for lsn in [5, 7] {
        put(&store, lsn, "filler", &"x".repeat(7_000));
        delete(&store, lsn + 1, "filler");
    }
    delete(&store, 9, "key");
    store.set_tombstone_floors(&[(slot(), Lsn(99))]).unwrap();
    for lsn in [10, 11, 12] {
        pin(&store, lsn);
        store.maintain().unwrap();
    }
    assert!(store.entry(slot(), b"key").is_some(), "its tombstone still hides a value");
    assert_eq!(keys(&close_and_open(store, &world).0), [""; 0]);
}

#[test]
fn a_clearing_deletes_only_once_published_and_then_hides_older_pending_records() {
    let world = SimWorld::new(1);
    let (store, _) = reopen(&world);
    store.create_copies(&[slot()]).unwrap();
    put(&store, 1, "old", "value");
    store.set_commit_points(&[(slot(), Lsn(1))]);
    let late = Write::put(slot(), Lsn(2), b"late", b"value");
    store.append_pending(&[late, Write::delete(slot(), Lsn(3), CLEARING)]).unwrap();
    let (store, _) = close_and_open(store, &world);
    store.maintain().unwrap();
    assert_eq!((keys(&store), store.horizon(slot())), (vec!["old".to_owned()], Lsn(0)));
    assert!(store.publish_pending(slot(), Lsn(3), CLEARING));
    assert!(store.publish_pending(slot(), Lsn(2), b"late"));
    assert_eq!((keys(&store), store.horizon(slot())), (vec![], Lsn(3)));
}

#[test]
fn a_clearing_torn_at_any_byte_deletes_all_keys_or_none() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put(&store, 1, "apple", "red");
    put(&store, 2, "plum", "blue");
    store.sync().unwrap();
    let name = last_data_name(&world);
    let old_len = disk(&world).contents(&name).unwrap().len();
    clear(&store, 3);
    let new_len = disk(&world).contents(&name).unwrap().len();
    for len in old_len..=new_len {
        let torn = copy(&world);
        disk(&torn).cut(&name, len);
        assert_eq!(keys(&open(&torn).0).len(), if len == new_len { 0 } else { 2 }, "cut at {len}");
    }
}

#[test]
fn no_merge_that_fails_or_crashes_brings_a_cleared_or_deleted_key_back() {
    for seed in 0..60 {
        let (world, mut rng) = (SimWorld::new(seed), fastrand::Rng::with_seed(seed));
        let (mut store, mut model) = (open(&world).0, BTreeMap::new());
        for lsn in 1..300 {
            let key = format!("key{}", rng.u8(..12));
            match rng.u8(..40) {
                0 | 1 => {
                    clear(&store, lsn);
                    model.clear();
                }
                2 => pin(&store, lsn),
                3..12 => {
                    delete(&store, lsn, &key);
                    model.remove(&key);
                }
                12..16 => {
                    store.sync().unwrap();
                    store.set_tombstone_floors(&[(slot(), Lsn(lsn))]).unwrap();
                    let (at, is_crash) = (world.op_count() + rng.u64(1..60), rng.bool());
                    match is_crash {
                        true => world.crash_at(at),
                        false => world.fail(Fault::once(at, FaultKind::Emfile)),
                    }
                    drop(store.maintain());
                    world.heal();
                    if is_crash {
                        world.crash(CrashMode::Any);
                        drop(store);
                        store = open(&world).0;
                    }
                }
                _ => {
                    let value = format!("{lsn:0len$}", len = rng.usize(..1_500));
                    put(&store, lsn, &key, &value);
                    model.insert(key.clone(), value);
                }
            }
            assert!(keys(&store).iter().eq(model.keys()), "seed {seed}, lsn {lsn}");
            assert_eq!(get(&store, &key).as_ref(), model.get(&key), "seed {seed}, lsn {lsn}");
        }
    }
}
