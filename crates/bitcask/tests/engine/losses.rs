//! Tests that a store detects the loss of synced bytes, and raises no false alarm (R99). The
//! *alarm* is the flag `has_unnamed`: records are lost, and their keys are unknown. The *note* is
//! the sync note, the file that says how much was durable.

use std::path::Path;
use std::sync::Arc;

use bitcask::{
    Config, CrashMode, Disk, Error, Lsn, Operation, SimWorld, SlotId, Store, SyncPolicy, verify_on,
};

use crate::groups::{put_group, values};
use crate::small::{
    close_and_open, config, copy, data_names, delete, disk, get, last_data_name, open, put, reopen,
    slot, wait_until,
};

const NOTE: &str = "SYNCED";
const FOOTER_LEN: usize = 48;

fn len_of(world: &SimWorld, name: &str) -> usize {
    disk(world).contents(name).unwrap().len()
}

fn has_alarm(store: &Store) -> bool {
    store.damage_counts().has_unnamed
}

fn is_verified_clean(world: &SimWorld) -> bool {
    let disk: Arc<dyn Disk> = Arc::new(disk(world));
    verify_on(&disk, &mut |_| {}).is_ok_and(|report| report.is_clean())
}

/// Returns an open store with a put, an overwrite and a delete, none of them synced.
fn written() -> (SimWorld, Store) {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put(&store, 1, "kept", "older");
    put(&store, 2, "deleted", "value");
    put(&store, 3, "kept", "newer");
    delete(&store, 4, "deleted");
    (world, store)
}

fn closed() -> SimWorld {
    let (world, store) = written();
    store.close().unwrap();
    world
}

/// Truncates the newest data file in a copy of `world`, and opens the copy.
fn open_cut(world: &SimWorld, len: usize) -> (SimWorld, Store) {
    let cut = copy(world);
    disk(&cut).cut(&last_data_name(world), len);
    let (store, _) = reopen(&cut);
    (cut, store)
}

#[test]
pub(crate) fn a_file_cut_at_any_byte_after_a_clean_stop_is_unnamed_damage_r99() {
    let world = closed();
    world.crash(CrashMode::Lost);
    let name = last_data_name(&world);
    let records_end = len_of(&world, &name) - FOOTER_LEN;
    for len in 0..=records_end + FOOTER_LEN {
        let cut = copy(&world);
        disk(&cut).cut(&name, len);
        let has_lost = len < records_end;
        assert_eq!(is_verified_clean(&cut), !has_lost, "cut at {len}");
        let (store, recovery) = reopen(&cut);
        assert_eq!(has_alarm(&store), has_lost, "cut at {len}");
        if has_lost {
            let [damage] = &recovery.damage[..] else { panic!("cut at {len}: {recovery:?}") };
            assert_eq!((damage.offset + damage.len, recovery.torn_len), (records_end as u64, 0));
        } else {
            assert_eq!(get(&store, "deleted"), None);
        }
    }
}

#[test]
fn a_truncation_is_detected_even_if_the_last_run_wrote_nothing() {
    let (world, store) = written();
    drop(close_and_open(store, &world));
    assert!(has_alarm(&open_cut(&world, 100).1));
}

#[test]
fn the_alarm_outlasts_restarts_until_the_store_is_compared() {
    let (world, mut store) = open_cut(&closed(), 100);
    for mode in CrashMode::ALL {
        drop(store);
        world.crash(mode);
        store = reopen(&world).0;
        assert!(has_alarm(&store), "{mode:?}");
    }
    store.tend_damage();
    store.note_compared();
    store.maintain().unwrap();
    assert!(!has_alarm(&close_and_open(store, &world).0));
}

#[test]
fn a_power_loss_at_any_moment_of_the_start_after_a_cut_keeps_the_alarm() {
    let whole = closed();
    for mode in CrashMode::ALL {
        for op_count in 1.. {
            let world = copy(&whole);
            disk(&world).cut(&last_data_name(&whole), 100);
            world.crash_at(op_count);
            drop(Store::open_on(Arc::new(disk(&world)), config()));
            let is_past_the_start = world.op_count() < op_count;
            world.heal();
            world.crash(mode);
            assert!(has_alarm(&reopen(&world).0), "{mode:?} at operation {op_count}");
            if is_past_the_start {
                break;
            }
        }
    }
}

#[test]
fn synced_bytes_behind_the_last_mark_that_turn_to_zeros_or_garbage_are_damage() {
    let (world, store) = written();
    store.sync().unwrap();
    store.maintain().unwrap();
    let name = last_data_name(&world);
    let bytes = disk(&world).contents(&name).unwrap();
    for filler in [0, 0xa5] {
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at..].fill(filler);
            let is_changed = changed != bytes;
            let other = copy(&world);
            disk(&other).place(&name, changed);
            assert_eq!(has_alarm(&reopen(&other).0), is_changed, "{filler} from byte {at} on");
        }
    }
}

#[test]
pub(crate) fn a_file_that_has_lost_its_end_keeps_no_half_of_a_batch() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put_group(&store, 1, "old");
    let name = last_data_name(&world);
    let old_len = len_of(&world, &name);
    put_group(&store, 2, "new");
    let new_len = len_of(&world, &name);
    store.close().unwrap();
    for len in old_len..new_len {
        let (_, store) = open_cut(&world, len);
        assert_eq!(values(&store), vec![Some("old".to_owned()); 3], "cut at {len}");
        assert!(has_alarm(&store), "cut at {len}");
    }
}

#[test]
fn a_sealed_file_cut_at_any_byte_is_unnamed_damage_with_and_without_its_hint_file() {
    let (world, store) = written();
    put(&store, 5, "filler", &"x".repeat(400));
    let (store, _) = close_and_open(store, &world);
    put(&store, 6, "later", "value");
    store.maintain().unwrap();
    store.close().unwrap();
    let name = data_names(&world).remove(0);
    let hint = name.replace(".data", ".hint");
    assert!(disk(&world).contents(&hint).is_some());
    for len in 0..len_of(&world, &name) {
        for has_hint in [true, false] {
            let cut = copy(&world);
            disk(&cut).cut(&name, len);
            if !has_hint {
                disk(&cut).take(&hint);
            }
            assert!(has_alarm(&reopen(&cut).0), "cut at {len}, hint file: {has_hint}");
        }
    }
}

#[test]
fn a_missing_file_prevents_the_start_even_if_the_manifest_has_lost_its_name() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    let early_manifest = disk(&world).contents("MANIFEST").unwrap();
    put(&store, 1, "key", "value");
    store.close().unwrap();
    drop(store);
    disk(&world).take(&last_data_name(&world));
    let is_refused =
        || matches!(Store::open_on(Arc::new(disk(&world)), config()), Err(Error::Missing { .. }));
    assert!(is_refused());
    disk(&world).place("MANIFEST", early_manifest);
    assert!(is_refused());
}

#[test]
pub(crate) fn a_truncated_manifest_is_refused_or_reported_unless_its_state_is_unchanged() {
    let world = SimWorld::new(1);
    let (store, _) = reopen(&world);
    let other = SlotId::new(9).unwrap();
    store.create_copies(&[slot(), other]).unwrap();
    put(&store, 1, "key", "value");
    store.drop_slot(other).unwrap();
    store.set_commit_points(&[(slot(), Lsn(1))]);
    store.close().unwrap();
    let mut outcomes = Vec::new();
    for len in 0..=len_of(&world, "MANIFEST") {
        let cut = copy(&world);
        disk(&cut).cut("MANIFEST", len);
        let is_clean = is_verified_clean(&cut);
        let outcome = match Store::open_on(Arc::new(disk(&cut)), config()) {
            Err(_) => "refused",
            Ok((store, _)) if has_alarm(&store) => "reported",
            Ok((store, _)) => {
                assert_eq!(store.commit_point(slot()), Some(Lsn(1)), "cut at {len}");
                assert!(!store.has_slot(other), "cut at {len}");
                "the same"
            }
        };
        assert_eq!(is_clean, outcome == "the same", "cut at {len}");
        outcomes.push(outcome);
    }
    outcomes.dedup();
    assert_eq!(outcomes, ["refused", "reported", "the same"]);
}

#[test]
pub(crate) fn records_below_a_stored_commit_point_are_never_lost_unnoticed() {
    let world = SimWorld::new(1);
    let (store, _) = reopen(&world);
    store.create_copies(&[slot()]).unwrap();
    put(&store, 1, "key", "value");
    store.set_commit_points(&[(slot(), Lsn(1))]);
    store.persist_commit_points().unwrap();
    assert!(has_alarm(&open_cut(&world, 40).1));
}

#[test]
fn a_running_store_updates_its_sync_note_under_every_policy() {
    let interval = SyncPolicy::Interval(std::time::Duration::from_millis(10));
    let stores = [SyncPolicy::Always, interval, SyncPolicy::Never].map(|sync| {
        let world = SimWorld::new(1);
        let config = Config { sync, has_background: true, ..config() };
        let (store, _) = Store::open_on(Arc::new(disk(&world)), config).unwrap();
        store.create_slots(&[slot()]).unwrap();
        put(&store, 1, "key", "value");
        store.sync().unwrap();
        (world, store)
    });
    for (world, _store) in &stores {
        wait_until("a cut would be noticed", || has_alarm(&open_cut(world, 40).1));
    }
}

#[test]
fn writing_the_sync_note_adds_no_sync() {
    let (world, store) = written();
    let before = world.op_count();
    for lsn in 10..30 {
        put(&store, lsn, &format!("key{lsn}"), &"x".repeat(200));
        store.sync().unwrap();
        store.maintain().unwrap();
    }
    let mut trace = world.trace();
    assert!(trace[0].number <= before + 1, "the trace is too short for this test");
    trace.retain(|it| it.number > before);
    let count = |is_it: &dyn Fn(Operation, &str) -> bool| {
        trace.iter().filter(|it| is_it(it.operation, &it.name)).count()
    };
    assert_eq!(count(&|done, name| done == Operation::Write && name == NOTE), 20);
    assert_eq!(count(&|done, _| matches!(done, Operation::Sync | Operation::SyncFolder)), 20);
}

#[test]
pub(crate) fn no_power_loss_raises_an_alarm() {
    let interval = SyncPolicy::Interval(std::time::Duration::from_millis(10));
    let policies = [SyncPolicy::Always, interval, SyncPolicy::Never];
    for (seed, sync) in (0..120).zip(policies.into_iter().cycle()) {
        for mode in CrashMode::ALL {
            let world = SimWorld::new(seed);
            let config = Config { sync, ..config() };
            let (store, _) = Store::open_on(Arc::new(disk(&world)), config).unwrap();
            store.create_slots(&[slot()]).unwrap();
            for lsn in 1..20 {
                put(&store, lsn, &format!("key{lsn}"), &"x".repeat(600));
                if (lsn + seed) % 7 == 0 {
                    store.sync().unwrap();
                }
                store.maintain().unwrap();
            }
            drop(store);
            world.crash(mode);
            let (store, recovery) = reopen(&world);
            assert_eq!((has_alarm(&store), recovery.damage), (false, vec![]), "{seed} {mode:?}");
        }
    }
}

#[test]
fn a_full_disk_raises_no_alarm_and_the_sync_note_is_written_once_space_is_free() {
    let (world, store) = written();
    store.sync().unwrap();
    store.maintain().unwrap();
    let used_len: usize = disk(&world).names().iter().map(|name| len_of(&world, name)).sum();
    world.set_capacity(Some(used_len as u64 + 20));
    let write = bitcask::Write::put(slot(), Lsn(9), b"refused", &[7; 500]);
    assert!(store.append(&[write]).is_err());
    drop(store);
    assert!(!has_alarm(&reopen(&world).0));

    disk(&world).take(NOTE);
    world.set_capacity(Some(0));
    let (store, _) = reopen(&world);
    assert!(!has_alarm(&store));
    world.set_capacity(None);
    store.close().unwrap();
    assert!(has_alarm(&open_cut(&world, 40).1));
}

#[test]
pub(crate) fn a_backup_that_is_restored_beside_a_later_note_raises_no_alarm() {
    let (world, store) = written();
    store.backup(Path::new("/backup")).unwrap();
    store.create_slots(&[SlotId::new(9).unwrap()]).unwrap();
    put(&store, 5, "later", "value");
    store.close().unwrap();
    let backup = world.folder("/backup");
    assert_eq!(backup.contents(NOTE), None);

    let restored = SimWorld::new(1);
    for name in backup.names() {
        disk(&restored).place(&name, backup.contents(&name).unwrap());
    }
    disk(&restored).place(NOTE, disk(&world).contents(NOTE).unwrap());
    assert!(!has_alarm(&reopen(&restored).0));
}
