//! Scrubs find damage, single records are repaired, and then the damaged files are removed (R80 to
//! R82).

use bitcask::{CrashMode, Finding, Lsn, Request, SimWorld, Store, Write};

use crate::small::{
    close_and_open, copy, data_names, delete, disk, get, open, put, reopen, slot, try_get,
};

const REQUEST: Request = Request { client: 7, number: 3, outcome: 1 };

/// The newest write of each key that has a value.
fn newest() -> [Write<'static>; 3] {
    [
        Write::put(slot(), Lsn(2), b"apple", b"red"),
        Write { request: Some(REQUEST), ..Write::put(slot(), Lsn(3), b"berry", b"blue") },
        Write {
            expires_at_ms: Some(u64::MAX - 1),
            ..Write::put(slot(), Lsn(6), b"date", b"brown")
        },
    ]
}

/// Returns a closed store with one data file, and the file's name.
fn written(has_hint: bool) -> (SimWorld, String) {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    // The filler keeps the dead fraction small, so that no merge takes the file.
    put(&store, 7, "filler", &"x".repeat(600));
    put(&store, 1, "apple", "green");
    put(&store, 4, "cherry", "dark");
    store.publish(store.append(&newest()).unwrap());
    delete(&store, 5, "cherry");
    let (store, _) = close_and_open(store, &world);
    if has_hint {
        store.maintain().unwrap();
    }
    store.close().unwrap();
    let [name] = &data_names(&world)[..] else { panic!("one file") };
    (copy(&world), name.clone())
}

fn tended(world: &SimWorld) -> Store {
    let (store, _) = reopen(world);
    store.tend_damage();
    store
}

/// Flips a bit of the first byte of `text` in a file.
fn flip(world: &SimWorld, name: &str, text: &[u8]) {
    let bytes = disk(world).contents(name).unwrap();
    let at = bytes.windows(text.len()).rposition(|window| window == text).unwrap();
    disk(world).flip(name, at, 1);
}

fn scrub(store: &Store) {
    for file in store.data_files() {
        store.scrub_file(file.id, &mut |_| Ok(())).unwrap();
    }
    store.scrub_manifest().unwrap();
    store.maintain().unwrap();
}

fn assert_intact(store: &Store, what: &str) {
    let found = ["apple", "berry", "cherry", "date"].map(|key| try_get(store, key).ok());
    let expected = [Some("red"), Some("blue"), None, Some("brown")];
    assert_eq!(found, expected.map(|it| Some(it.map(str::to_owned))), "{what}");
    assert_eq!(store.request(slot(), REQUEST.client), Some((REQUEST, Lsn(3))), "{what}");
}

#[test]
pub(crate) fn a_scrub_finds_any_flipped_bit_and_the_file_is_removed_after_the_repair_r82() {
    let (whole, name) = written(true);
    let filler = "x".repeat(600);
    let good =
        [&newest()[..], &[Write::put(slot(), Lsn(7), b"filler", filler.as_bytes())]].concat();
    for at in 0..disk(&whole).contents(&name).unwrap().len() {
        let world = copy(&whole);
        let store = tended(&world);
        disk(&world).flip(&name, at, 0x10);
        scrub(&store);
        assert_eq!(store.damage_counts().found_count, 1, "byte {at}");
        if let Some((lsn, key)) = store.next_damaged(slot(), None)
            && let Some(write) = good.iter().find(|write| write.lsn == lsn)
        {
            assert_eq!(key, write.key, "byte {at}");
            store.maintain().unwrap();
            assert!(data_names(&world).contains(&name), "byte {at}: the file is needed");
            store.repair(write).unwrap();
        }
        store.maintain().unwrap();
        assert!(!data_names(&world).contains(&name), "byte {at}: the file stays");
        assert_eq!(store.damage_counts().record_count + store.damage_counts().file_count, 0);
        assert_intact(&store, &format!("byte {at}"));
        world.crash(CrashMode::Lost);
        drop(store);
        let (store, recovery) = reopen(&world);
        assert_eq!(recovery.damage, []);
        assert_intact(&store, &format!("byte {at}, opened again"));
    }
}

#[test]
pub(crate) fn a_damaged_file_stays_while_the_keydir_points_into_its_damage_r80() {
    let (world, name) = written(true);
    let store = tended(&world);
    flip(&world, &name, b"apple");
    scrub(&store);
    scrub(&store);
    assert!(try_get(&store, "apple").is_err());
    let named =
        |finding: &Finding| matches!(finding, Finding::Record { key, .. } if key == b"apple");
    assert_eq!(store.take_findings().iter().filter(|it| named(it)).count(), 1);
    let (store, _) = close_and_open(store, &world);
    assert!(try_get(&store, "apple").is_err(), "the older value must not come back");

    store.tend_damage();
    put(&store, 9, "apple", "yellow");
    store.maintain().unwrap();
    assert!(!data_names(&world).contains(&name));
    assert_eq!(get(&store, "apple").as_deref(), Some("yellow"));
}

#[test]
pub(crate) fn a_repair_outlasts_a_restart_before_the_damaged_file_is_gone() {
    for is_pending in [false, true] {
        let world = SimWorld::new(1);
        let (store, _) = reopen(&world);
        store.create_copies(&[slot()]).unwrap();
        let [write, ..] = newest();
        store.append_pending(&[write]).unwrap();
        if !is_pending {
            store.publish_up_to(slot(), write.lsn);
            store.set_commit_points(&[(slot(), write.lsn)]);
        }
        store.close().unwrap();
        drop(store);
        let (store, _) = reopen(&world);
        flip(&world, &data_names(&world)[0], b"red");
        let read = |store: &Store| match is_pending {
            true => store.read_pending(slot(), write.lsn, write.key),
            false => store.record(slot(), write.key),
        };
        assert!(read(&store).is_err());
        assert_eq!(store.next_damaged(slot(), None), Some((write.lsn, write.key.to_vec())));
        store.repair(&write).unwrap();
        assert_eq!(store.damaged_slots(), []);
        store.close().unwrap();
        drop(store);
        let (store, _) = reopen(&world);
        assert_eq!(read(&store).unwrap().unwrap().value.as_deref(), Some(&b"red"[..]));
        assert_eq!(store.pending(slot()).len(), usize::from(is_pending));
    }
}

#[test]
pub(crate) fn damage_that_no_hint_file_names_keeps_its_file_until_the_store_is_compared_r81() {
    let (world, name) = written(false);
    flip(&world, &name, b"apple");
    let store = tended(&world);
    store.maintain().unwrap();
    assert!(store.damage_counts().has_unnamed);
    assert!(data_names(&world).contains(&name));

    let [apple, ..] = newest();
    store.note_lost(&apple).unwrap();
    assert!(try_get(&store, "apple").is_err(), "the older value is hidden");
    store.note_compared();
    store.maintain().unwrap();
    assert!(!data_names(&world).contains(&name));
    assert_eq!(store.damaged_count(slot()), 1);
    store.repair(&apple).unwrap();
    let (store, recovery) = close_and_open(store, &world);
    assert_eq!((recovery.damage, store.damage_counts().has_unnamed), (vec![], false));
    assert_intact(&store, "repaired");
}

#[test]
fn the_placeholder_of_a_lost_record_is_never_served_from_the_cache_r81() {
    for is_deleted in [false, true] {
        let (store, _) = open(&SimWorld::new(1));
        put(&store, 1, "apple", "green");
        assert_eq!(get(&store, "apple").as_deref(), Some("green"));
        if is_deleted {
            delete(&store, 2, "apple");
        }
        store.note_lost(&Write::put(slot(), Lsn(3), b"apple", b"")).unwrap();
        assert!(try_get(&store, "apple").is_err(), "deleted before: {is_deleted}");
        store.repair(&Write::put(slot(), Lsn(3), b"apple", b"red")).unwrap();
        assert_eq!(get(&store, "apple").as_deref(), Some("red"));
    }
}

#[test]
fn a_file_that_recovery_sets_aside_is_remembered_until_the_store_is_compared() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    for (lsn, key) in (1..).zip(["apple", "berry", "last"]) {
        put(&store, lsn, key, "value");
        store.sync().unwrap();
    }
    let world = copy(&world);
    flip(&world, &data_names(&world)[0], b"apple");
    let (store, _) = close_and_open(tended(&world), &world);
    let is_set_aside = || disk(&world).names().iter().any(|name| name.ends_with(".damaged"));
    store.tend_damage();
    store.maintain().unwrap();
    assert!(store.damage_counts().has_unnamed && is_set_aside());
    store.note_compared();
    store.maintain().unwrap();
    assert!(!is_set_aside());
    assert!(!close_and_open(store, &world).0.damage_counts().has_unnamed);
}

#[test]
fn a_tombstone_in_the_place_of_a_value_outlasts_restarts_and_merges() {
    let (world, _) = written(true);
    let store = tended(&world);
    store.repair(&Write::delete(slot(), Lsn(2), b"apple")).unwrap();
    store.set_tombstone_floors(&[(slot(), Lsn(100))]).unwrap();
    let mut store = store;
    for _ in 0..3 {
        store.merge().unwrap();
        store = close_and_open(store, &world).0;
        assert_eq!(get(&store, "apple"), None);
    }
}

#[test]
fn a_record_in_the_cache_is_repaired_from_there() {
    let (world, name) = written(true);
    let store = tended(&world);
    assert_intact(&store, "before");
    flip(&world, &name, b"blue");
    scrub(&store);
    store.maintain().unwrap();
    assert_eq!(
        (store.damage_counts().repaired_count, data_names(&world).contains(&name)),
        (1, false)
    );
    assert_intact(&close_and_open(store, &world).0, "after");
}

#[test]
pub(crate) fn a_scrub_writes_a_damaged_hint_file_and_manifest_again() {
    let (world, name) = written(true);
    let store = tended(&world);
    scrub(&store);
    assert_eq!(store.take_findings(), []);
    disk(&world).flip(&name.replace("data", "hint"), 50, 1);
    disk(&world).flip("MANIFEST", 40, 1);
    scrub(&store);
    assert_eq!(store.damage_counts().found_count, 2);
    let (store, recovery) = reopen(&copy(&world));
    assert_eq!(recovery.hint_count, 1);
    assert_intact(&store, "after");
}
