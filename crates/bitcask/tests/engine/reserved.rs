//! Tests reserved keys. They are stored like other keys, but are not limited, listed or counted,
//! and they raise the folder's version to 4.

use std::path::Path;
use std::sync::Arc;

use bitcask::reserved::{CLEARING, PREFIX};
use bitcask::{Clock, Config, CrashMode, Error, Fault, FaultKind, Lsn, SimWorld, Store, Write};

use crate::small::{config, disk, get, magic, open, put, reopen, slot};

fn key(name: &str) -> Vec<u8> {
    [&PREFIX, name.as_bytes()].concat()
}

fn write(store: &Store, write: Write<'_>) -> bitcask::Result<()> {
    store.append(&[write]).map(|appended| store.publish(appended))
}

#[test]
fn only_the_ceilings_limit_a_reserved_key_and_its_value() {
    let config = Config { key_len_max: 1, value_len_max: 1, ..config() };
    let (store, _) = Store::open_on(Arc::new(disk(&SimWorld::new(1))), config).unwrap();
    store.create_slots(&[slot()]).unwrap();
    let longest = key(&"k".repeat(Config::KEY_LEN_CEILING - PREFIX.len()));
    write(&store, Write::put(slot(), Lsn(1), &longest, b"value")).unwrap();
    for refused in [&[&longest[..], b"k"].concat(), &PREFIX[..11]] {
        let written = write(&store, Write::put(slot(), Lsn(2), refused, b"v"));
        assert!(matches!(written, Err(Error::Limit { what: "key", .. })));
    }
}

#[test]
fn reserved_keys_are_paged_and_merged_but_never_listed_or_counted() {
    let (world, clock) = (SimWorld::new(1), Clock::by_hand(1_000_000));
    let open = || {
        let config = Config { clock: clock.clone(), ..config() };
        Store::open_on(Arc::new(disk(&world)), config).unwrap().0
    };
    let store = open();
    store.create_slots(&[slot()]).unwrap();
    put(&store, 1, "plain", "value");
    let expiring = |lsn, key: &[u8], at_ms| {
        let put = Write::put(slot(), Lsn(lsn), key, &[0; 900]);
        write(&store, Write { expires_at_ms: Some(at_ms), ..put }).unwrap();
    };
    expiring(2, b"expiring", u64::MAX / 2);
    (3..23).for_each(|lsn| expiring(lsn, &key(&lsn.to_string()), 2_000_000));
    write(&store, Write::put(slot(), Lsn(23), &key("lasting"), b"value")).unwrap();
    write(&store, Write::delete(slot(), Lsn(24), &key("3"))).unwrap();
    let check = |store: &Store| {
        let counts = store.key_counts([slot()]);
        assert_eq!((counts.live, counts.expiring, store.expiring_count()), (2, 1, 1));
        assert_eq!((store.stats().key_count, store.slot_stats(slot()).unwrap().key_count), (2, 2));
        assert_eq!(store.keys(slot()).len(), 2);
        let records = || store.records(slot(), Lsn(0)).unwrap();
        assert_eq!((records().count(), records().without_reserved().count()), (23, 2));
        assert_eq!(store.page(slot(), Lsn(0), 99, 1 << 20).unwrap().records.len(), 23);
        assert!(store.contains(slot(), &key("lasting")).unwrap());
    };
    check(&store);
    clock.set(9_000_000);
    check(&store);
    store.close().unwrap();
    drop(store);
    let store = open();
    check(&store);
    store.maintain().unwrap();
    check(&store);
    assert!(store.stats().disk_len < 3_000, "expired values are merged away");
    drop(store);
    check(&open());
}

#[test]
fn the_first_reserved_record_raises_the_version_permanently_and_in_backups() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put(&store, 1, "key", "value");
    let vote = key("v");
    let writes = [Write::put(slot(), Lsn(2), &vote, b""), Write::delete(slot(), Lsn(2), b"other")];
    let prepared = store.prepare(&writes).unwrap();
    assert_eq!(magic(&world), b"RCMANI2\n");
    store.publish(store.append_prepared(prepared).unwrap());
    assert_eq!(magic(&world), b"RCMANI4\n");
    drop(store);
    let (store, _) = open(&world);
    let mut group = store.prepare(&[Write::delete(slot(), Lsn(3), b"a"), writes[1]]).unwrap();
    group.group(0..2);
    store.publish(store.append_prepared(group).unwrap());
    assert_eq!(magic(&world), b"RCMANI4\n");
    store.backup(Path::new("/backup")).unwrap();
    assert!(world.folder("/backup").contents("MANIFEST").unwrap().starts_with(b"RCMANI4\n"));
}

#[test]
fn no_crash_or_failure_leaves_a_reserved_record_in_a_folder_of_an_earlier_version() {
    let (vote, mut found_count) = (key("v"), 0);
    for (step, seed) in (0..16).flat_map(|step| (0..4).map(move |seed| (step, seed))) {
        for mode in CrashMode::ALL {
            let world = SimWorld::new(seed);
            let (store, _) = open(&world);
            put(&store, 1, "key", "value");
            store.sync().unwrap();
            let at = world.op_count() + step;
            match seed {
                0 => world.fail(Fault::once(at, FaultKind::Enospc)),
                1 => world.fail(Fault::once(at, FaultKind::Eio)),
                _ => world.crash_at(at),
            }
            let attempt = || write(&store, Write::put(slot(), Lsn(2), &vote, b""));
            let is_durable = attempt().or_else(|_| attempt()).and_then(|()| store.sync()).is_ok();
            drop(store);
            world.crash(mode);
            world.heal();
            let (store, _) = reopen(&world);
            let is_found = store.contains(slot(), &vote).unwrap();
            assert!(is_found || !is_durable, "step {step}, seed {seed}, {mode:?}");
            assert!(!is_found || magic(&world) == b"RCMANI4\n", "step {step}, {seed}, {mode:?}");
            assert_eq!(get(&store, "key").as_deref(), Some("value"));
            found_count += usize::from(is_found && seed > 1);
        }
    }
    assert!(found_count > 0, "the steps reach past the append");
}

#[test]
fn each_database_is_listed_and_counted_separately_and_without_pages() {
    let (world, clock) = (SimWorld::new(1), Clock::by_hand(1_000_000));
    let open = || {
        let config = Config { clock: clock.clone(), ..config() };
        Store::open_on(Arc::new(disk(&world)), config).unwrap().0
    };
    let store = open();
    store.create_slots(&[slot()]).unwrap();
    let anchor = [key("a"), 7_u128.to_be_bytes().into()].concat();
    let names = [b"k".into(), key("d\x01k"), key("d\x0fk"), key("p1"), key("p2"), anchor.clone()];
    for name in &names {
        write(&store, Write::put(slot(), Lsn(1), name, b"value")).unwrap();
    }
    let expiring = key("d\x01e");
    let put = Write::put(slot(), Lsn(2), &expiring, b"value");
    write(&store, Write { expires_at_ms: Some(2_000_000), ..put }).unwrap();
    let counts = |store: &Store| {
        [0, 1, 2, 15].map(|database| {
            let counts = store.key_counts_in(database, [slot()]);
            assert_eq!(store.keys_in(database, slot()).len(), counts.live);
            (counts.live, counts.expiring)
        })
    };
    assert_eq!(counts(&store), [(1, 0), (2, 1), (0, 0), (1, 0)]);
    assert_eq!((store.stats().key_count, store.expiring_count()), (4, 1));
    clock.set(2_000_000);
    assert_eq!(counts(&store), [(1, 0), (1, 0), (0, 0), (1, 0)]);
    write(&store, Write::delete(slot(), Lsn(3), CLEARING)).unwrap();
    write(&store, Write::delete(slot(), Lsn(4), &key("p1"))).unwrap();
    clock.set(9_000_000);
    store.close().unwrap();
    drop(store);
    let store = open();
    assert_eq!(counts(&store), [(0, 0), (1, 0), (0, 0), (1, 0)]);
    assert_eq!(
        (store.stats().key_count, store.page_count(), store.anchors(slot())),
        (2, 2, vec![7])
    );
    let (mut walk, mut pages) = (store.records(slot(), Lsn(0)).unwrap(), Vec::new());
    while walk.visit_pages(|name| pages.push(name.to_vec())) {}
    assert_eq!(pages, [key("p2")]);
    write(&store, Write::delete(slot(), Lsn(5), &anchor)).unwrap();
    assert_eq!((store.page_count(), store.anchors(slot())), (1, Vec::new()));
}

#[test]
fn a_database_a_page_an_anchor_or_a_head_raises_the_version_also_in_backups() {
    let (plain, head) = (b"plain".to_vec(), key(&"h".repeat(1000)));
    let expiring_hash = key("\x06");
    let paged_string = key("\x07");
    let buffered_list = key("\x08");
    let document = key("j");
    for (name, value, version) in [
        (key("d\x01k"), &plain, b"RCMANI5\n"),
        (key("p"), &plain, b"RCMANI5\n"),
        (key("a"), &plain, b"RCMANI5\n"),
        (plain.clone(), &head, b"RCMANI5\n"),
        (plain.clone(), &expiring_hash, b"RCMANI6\n"),
        (key("d\x01k"), &expiring_hash, b"RCMANI6\n"),
        (plain.clone(), &paged_string, b"RCMANI7\n"),
        (plain.clone(), &buffered_list, b"RCMANI7\n"),
        ([&key("d")[..], b"\x80k"].concat(), &plain, b"RCMANI8\n"),
        ([&key("d")[..], b"\x8fk"].concat(), &paged_string, b"RCMANI8\n"),
        ([&key("d")[..], b"\x0fk"].concat(), &plain, b"RCMANI5\n"),
        ([&key("d")[..], b"\x10k"].concat(), &plain, b"RCMANI9\n"),
        ([&key("d")[..], b"\x90k"].concat(), &plain, b"RCMANI9\n"),
        ([&key("d")[..], b"\xbfk"].concat(), &paged_string, b"RCMANI9\n"),
        (plain.clone(), &document, b"RCMANIA\n"),
        ([&key("d")[..], b"\xbfk"].concat(), &document, b"RCMANIA\n"),
    ] {
        let (world, vote) = (SimWorld::new(1), key("v"));
        let config = Config { value_len_max: 5, ..config() };
        let (store, _) = Store::open_on(Arc::new(disk(&world)), config).unwrap();
        store.create_slots(&[slot()]).unwrap();
        let writes =
            [Write::put(slot(), Lsn(1), &name, value), Write::put(slot(), Lsn(1), &vote, b"")];
        store.publish(store.append(&writes).unwrap());
        assert_eq!(magic(&world), version);
        store.backup(Path::new("/backup")).unwrap();
        assert!(world.folder("/backup").contents("MANIFEST").unwrap().starts_with(version));
        drop(store);
        assert!(open(&world).0.contains(slot(), &name).unwrap());
    }
}
