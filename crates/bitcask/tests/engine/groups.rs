//! Atomic batches: recovery finds all their writes or none.

use bitcask::{CrashMode, Lsn, SimWorld, SlotId, Store, Write};

use crate::small::{copy, disk, get, last_data_name, magic, open, put, slot};

const KEYS: [&str; 3] = ["apple", "banana", "cherry"];

/// Writes `value` under all keys, as one atomic batch.
pub(crate) fn put_group(store: &Store, lsn: u64, value: &str) {
    let writes = KEYS.map(|key| Write::put(slot(), Lsn(lsn), key.as_bytes(), value.as_bytes()));
    let mut prepared = store.prepare(&writes).unwrap();
    prepared.group(0..KEYS.len());
    assert_eq!(prepared.get(slot(), b"apple").unwrap().unwrap().value, value.as_bytes());
    assert_eq!(prepared.get(slot(), b"damson"), None);
    store.publish(store.append_prepared(prepared).unwrap());
}

pub(crate) fn values(store: &Store) -> Vec<Option<String>> {
    KEYS.iter().map(|key| get(store, key)).collect()
}

#[test]
fn an_atomic_batch_torn_at_any_byte_is_recovered_whole_or_not_at_all() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put(&store, 1, "before", "here");
    put_group(&store, 10, "old");
    store.sync().unwrap();
    let name = last_data_name(&world);
    let old_len = disk(&world).contents(&name).unwrap().len();
    put_group(&store, 20, "new");
    let new_len = disk(&world).contents(&name).unwrap().len();
    for len in old_len..=new_len {
        let torn = copy(&world);
        disk(&torn).cut(&name, len);
        let (store, recovery) = open(&torn);
        let wanted = if len == new_len { "new" } else { "old" };
        assert_eq!(values(&store), vec![Some(wanted.to_owned()); 3], "cut at {len} of {new_len}");
        assert_eq!(get(&store, "before").as_deref(), Some("here"));
        assert_eq!(recovery.damage, []);
    }
}

#[test]
fn no_power_cut_leaves_half_of_an_atomic_batch() {
    for seed in 0..120 {
        for mode in CrashMode::ALL {
            let world = SimWorld::new(seed);
            let (store, _) = open(&world);
            (1..=6).for_each(|lsn| put_group(&store, lsn, &lsn.to_string()));
            drop(store);
            world.crash(mode);
            let (store, _) = open(&world);
            let found = values(&store);
            assert!(
                found.iter().all(|value| *value == found[0]),
                "seed {seed}, {mode:?}: {found:?}"
            );
        }
    }
}

#[test]
fn the_first_atomic_batch_raises_the_folders_version() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put(&store, 1, "key", "value");
    assert_eq!(magic(&world), b"RCMANI2\n");
    put_group(&store, 2, "value");
    assert_eq!(magic(&world), b"RCMANI3\n");
    // The version stays, even when the manifest is rewritten.
    drop(store);
    let (store, _) = open(&world);
    store.create_slots(&[SlotId::new(9).unwrap()]).unwrap();
    assert_eq!(magic(&world), b"RCMANI3\n");
    assert_eq!(values(&store), vec![Some("value".to_owned()); 3]);
}
