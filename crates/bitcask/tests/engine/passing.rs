//! Transient failures: no free space, no descriptors, no memory.
use std::collections::BTreeMap;
use std::sync::Arc;

use bitcask::{
    Config, CrashMode, Error, Fault, FaultKind, Lsn, Operation, Recovery, Result, SimWorld, SlotId,
    Store, Write,
};

/// Length of a full data file, in bytes: a few records.
const FILE_LEN: u64 = 512;

fn slot() -> SlotId {
    SlotId::new(0).unwrap()
}

fn open(world: &SimWorld) -> Result<(Store, Recovery)> {
    let config = Config {
        file_len_max: FILE_LEN,
        reserve_len: 0,
        has_background: false,
        ..Config::default()
    };
    let opened = Store::open_on(Arc::new(world.folder("/store")), config)?;
    opened.0.create_slots(&[slot()])?;
    Ok(opened)
}

fn put(store: &Store, lsn: u64) -> Result<()> {
    let (key, value) = (format!("key{}", lsn % 7), [b'x'; 60]);
    let write = Write::put(slot(), Lsn(lsn), key.as_bytes(), &value);
    store.commit(store.append(&[write])?)
}

fn lsns(store: &Store) -> BTreeMap<String, u64> {
    let keys = (0..7).map(|key| format!("key{key}"));
    let mut buf = Vec::new();
    let mut found = BTreeMap::new();
    for key in keys {
        if let Some(read) = store.get(slot(), key.as_bytes(), &mut buf).unwrap() {
            found.insert(key, read.lsn.0);
        }
    }
    found
}

/// Returns whether a failure of this operation poisons the store, whatever the error.
fn poisons_store(operation: Operation) -> bool {
    matches!(operation, Operation::Sync | Operation::SyncFolder)
}

#[test]
fn a_transient_error_at_most_refuses_a_write_and_only_a_failed_sync_poisons_r3() {
    let mut struck = BTreeMap::new();
    for kind in FaultKind::PASSING {
        for at in 1.. {
            let world = SimWorld::new(at);
            let (store, _) = open(&world).unwrap();
            let first = world.op_count();
            world.fail(Fault::once(first + at, kind));
            let (mut known, mut unknown) = (BTreeMap::new(), None);
            for lsn in 1..=20 {
                match put(&store, lsn) {
                    Ok(()) => drop(known.insert(format!("key{}", lsn % 7), lsn)),
                    Err(error) if error.is_refusal() => {}
                    Err(_) => unknown = Some(lsn),
                }
            }
            let written_at = world.op_count();
            store.maintain().unwrap_or_default();
            let hit = world.trace().into_iter().find(|traced| traced.failure.is_some());
            let Some(hit) = hit else {
                if world.op_count() < first + at {
                    break;
                }
                continue;
            };
            let note = format!("{kind:?} at {hit:?}");
            *struck.entry((format!("{kind:?}"), format!("{:?}", hit.operation))).or_insert(0) += 1;
            if poisons_store(hit.operation) {
                // A failed sync poisons the store, unless it hit the maintenance after the writes:
                // a failed merge only deletes its copies.
                assert!(store.poison_cause().is_some() || hit.number > written_at, "{note}");
                continue;
            }
            assert_eq!(store.poison_cause(), None, "{note}");
            assert_eq!(unknown, None, "{note}: a write that lacked something was undone");
            if hit.operation == Operation::Write && hit.name.ends_with(".hint.new") {
                // The partial hint file must be removed at once. The next attempt would remove it
                // too, but merges need its space before that.
                let next = world.trace().into_iter().find(|it| it.number > hit.number).unwrap();
                assert_eq!((next.operation, &next.name), (Operation::Remove, &hit.name), "{note}");
            }
            put(&store, 21).unwrap();
            known.insert("key0".into(), 21);
            assert_eq!(lsns(&store), known, "{note}");
            store.sync().unwrap();
            world.crash(CrashMode::Lost);
            let (store, recovery) = open(&world).unwrap();
            assert_eq!((lsns(&store), recovery.damage), (known, vec![]), "{note}");
        }
    }
    for (kind, operation) in [
        ("Enospc", "Create"),
        ("Enospc", "Write"),
        ("Enospc", "Sync"),
        ("Edquot", "Write"),
        ("Emfile", "Create"),
        ("Enfile", "Create"),
        ("Enomem", "Write"),
        ("Eagain", "Create"),
    ] {
        assert!(
            struck.contains_key(&(kind.into(), operation.into())),
            "{kind} {operation}: {struck:?}"
        );
    }
}

#[test]
fn without_descriptors_the_active_file_keeps_accepting_writes() {
    for kind in [FaultKind::Emfile, FaultKind::Enfile] {
        let world = SimWorld::new(1);
        let (store, _) = open(&world).unwrap();
        put(&store, 1).unwrap();
        let count = store.stats().file_count;
        world.fail(Fault::lasting(world.op_count() + 1, kind));
        (2..=50).for_each(|lsn| put(&store, lsn).unwrap());
        assert_eq!(store.stats().file_count, count, "{kind:?}");
        world.heal();
        // Append a mebibyte, after which the log tries again to begin a new file.
        let large = vec![0; 1 << 20];
        let write = Write::put(slot(), Lsn(51), b"large", &large);
        store.commit(store.append(&[write]).unwrap()).unwrap();
        put(&store, 52).unwrap();
        assert!(store.stats().file_count > count, "{kind:?}");
    }
}

#[test]
fn the_first_write_without_a_descriptor_is_refused_and_the_next_one_taken() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world).unwrap();
    world.fail(Fault::lasting(world.op_count() + 1, FaultKind::Emfile));
    let refused = put(&store, 1).unwrap_err();
    assert!(matches!(refused, Error::Exhausted { .. }) && refused.is_refusal(), "{refused}");
    assert!(refused.is_passing() && !refused.is_full());
    world.heal();
    put(&store, 1).unwrap();
}

#[test]
fn a_partial_write_whose_truncation_failed_is_truncated_before_the_next_write() {
    for seed in 0..32 {
        let world = SimWorld::new(seed);
        let (store, _) = open(&world).unwrap();
        put(&store, 1).unwrap();
        // Fail the write, and the truncation after it.
        world.fail(Fault::once(world.op_count() + 1, FaultKind::Enospc));
        world.fail(Fault::once(world.op_count() + 2, FaultKind::Enospc));
        let unknown = put(&store, 2).unwrap_err();
        assert!(!unknown.is_refusal(), "a crash could bring it back: {unknown}");
        assert_eq!(store.poison_cause(), None);
        world.fail(Fault::once(world.op_count() + 1, FaultKind::Enospc));
        assert!(put(&store, 3).unwrap_err().is_full(), "the piece is still there");
        put(&store, 4).unwrap();
        store.sync().unwrap();
        world.crash(CrashMode::Kept);
        let (store, recovery) = open(&world).unwrap();
        let expected = [("key1".to_owned(), 1), ("key4".to_owned(), 4)].into();
        assert_eq!((lsns(&store), recovery.damage), (expected, vec![]), "seed {seed}");
    }
}

#[test]
fn a_store_opens_on_a_disk_without_a_free_byte_and_takes_writes_when_there_is_room() {
    for is_closed in [true, false] {
        let world = SimWorld::new(3);
        let (store, _) = open(&world).unwrap();
        (1..=20).for_each(|lsn| put(&store, lsn).unwrap());
        let known = lsns(&store);
        if is_closed {
            store.close().unwrap();
        }
        drop(store);
        world.crash(CrashMode::Kept);
        world.set_capacity(Some(0));
        let (store, recovery) = open(&world).unwrap();
        assert_eq!((lsns(&store), recovery.damage), (known.clone(), vec![]));
        assert!(put(&store, 21).unwrap_err().is_full());
        assert_eq!(store.poison_cause(), None);
        world.set_capacity(None);
        put(&store, 22).unwrap();
        store.sync().unwrap();
        world.crash(CrashMode::Lost);
        let (store, _) = open(&world).unwrap();
        assert_eq!(lsns(&store).get("key1"), Some(&22));
        assert_eq!(lsns(&store).len(), known.len());
    }
}
