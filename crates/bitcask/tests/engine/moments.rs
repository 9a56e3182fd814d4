//! Tests the reads of a history's recorder. It must get records as they were at a snapshot, at a
//! cost proportional to the changes (R130).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bitcask::reserved::{CLEARING, PREFIX};
use bitcask::{Config, KeptRange, Lsn, SimWorld, Store, Wanted, Write};

use crate::small::{config, delete, disk, get, limit_parts_for, open, put, slot};

const MOMENT: u64 = 77;

type Values = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// The result of reading a whole increment.
#[derive(Debug, Default)]
struct Increment {
    values: Values,
    is_void: bool,
    visited_count: usize,
}

fn begin(store: &Store, above: u64, upto: u64, len_max: usize) {
    let range = KeptRange { slot: slot(), above: Lsn(above), upto: Lsn(upto), has_votes: true };
    store.begin_moment(MOMENT, &[range], len_max);
}

/// Reads a range in small pages, and calls `between` before each.
fn read(store: &Store, above: u64, upto: u64, mut between: impl FnMut()) -> Increment {
    let (above, upto) = (Lsn(above), Lsn(upto));
    let mut wanted = Wanted { slot: slot(), above, upto, moment: Some(MOMENT), len_max: 200 };
    let mut increment = Increment::default();
    while wanted.above < upto {
        between();
        let chosen = store.choose(&wanted).unwrap();
        let records = store.read_chosen(&chosen, |_| true).unwrap();
        assert!(records.iter().all(|it| wanted.above < it.lsn && it.lsn <= chosen.upto));
        increment.values.extend(records.into_iter().map(|record| (record.key, record.value)));
        increment.is_void |= !chosen.is_exact;
        increment.visited_count += chosen.visited_count;
        wanted.above = chosen.upto;
    }
    increment
}

#[test]
fn increments_add_up_to_each_snapshot_despite_writes_merges_and_splits_r130() {
    for seed in 0..12 {
        limit_parts_for(seed);
        let (store, _) = open(&SimWorld::new(seed));
        let mut random = fastrand::Rng::with_seed(seed);
        let mut write = |lsn: &mut u64, model: &mut Values| {
            *lsn += 1;
            let key = format!("key{}", random.u64(..20 + *lsn / 8));
            let value = (random.u8(..5) > 0).then(|| lsn.to_string());
            match &value {
                Some(value) => put(&store, *lsn, &key, value),
                None => delete(&store, *lsn, &key),
            }
            model.insert(key.into_bytes(), value.map(String::into_bytes));
            if random.u8(..40) == 0 {
                store.merge().unwrap();
            }
        };
        let (mut model, mut recorded) = (Values::new(), Values::new());
        let (mut lsn, mut position) = (0, 0);
        for _ in 0..10 {
            (0..30).for_each(|_| write(&mut lsn, &mut model));
            let (upto, expected) = (lsn, model.clone());
            begin(&store, position, upto, usize::MAX);
            let increment =
                read(&store, position, upto, || (0..5).for_each(|_| write(&mut lsn, &mut model)));
            assert!(!increment.is_void);
            recorded.extend(increment.values);
            assert_eq!(recorded, expected, "seed {seed}");
            position = upto;
            store.end_moment();
            store.follow_changes(slot(), Some(Lsn(position)));
        }
    }
}

#[test]
fn a_snapshot_is_incomplete_after_a_clearing_an_overflow_or_its_end_r130() {
    type Event = fn(&Store);
    let cases: [(&str, Event, bool); 5] = [
        ("one kept entry", |store| put(store, 4, "a", "new"), false),
        ("two", |store| ["a", "b"].into_iter().for_each(|key| put(store, 4, key, "new")), true),
        ("its end", Store::end_moment, true),
        ("another", |store| store.begin_moment(MOMENT + 1, &[], 0), true),
        (
            "a clearing",
            |store| {
                store.publish(store.append(&[Write::delete(slot(), Lsn(4), CLEARING)]).unwrap())
            },
            true,
        ),
    ];
    for (name, happen, is_void) in cases {
        let (store, _) = open(&SimWorld::new(1));
        (1..).zip(["a", "b", "c"]).for_each(|(lsn, key)| put(&store, lsn, key, "old"));
        begin(&store, 0, 3, 200);
        happen(&store);
        assert_eq!(read(&store, 0, 3, || {}).is_void, is_void, "{name}");
    }
}

#[test]
fn a_vote_older_than_the_increment_is_read_as_it_was_at_the_snapshot_r129() {
    let (store, _) = open(&SimWorld::new(1));
    let [old, new] = [b"v0", b"v1"].map(|name| [&PREFIX[..], name].concat());
    store.publish(store.append(&[Write::put(slot(), Lsn(1), &old, b"yes")]).unwrap());
    begin(&store, 1, 1, usize::MAX);
    let later = [Write::delete(slot(), Lsn(2), &old), Write::put(slot(), Lsn(2), &new, b"later")];
    store.publish(store.append(&later).unwrap());
    assert_eq!(store.internal_value_at(MOMENT, slot(), &old).unwrap().unwrap(), b"yes");
    assert_eq!(store.internal_value_at(MOMENT, slot(), &new).unwrap(), None);
    store.end_moment();
    assert!(store.internal_value_at(MOMENT, slot(), &old).is_err());
}

#[test]
fn an_increment_of_1000_changes_visits_1000_entries_at_both_sizes_of_data_r130() {
    for key_count in [5_000, 50_000] {
        let config = Config { file_len_max: 1 << 24, ..config() };
        let (store, _) = Store::open_on(Arc::new(disk(&SimWorld::new(1))), config).unwrap();
        store.create_slots(&[slot()]).unwrap();
        (1..=key_count).for_each(|lsn| put(&store, lsn, &lsn.to_string(), "old"));
        let mut random = fastrand::Rng::with_seed(1);
        for position in [key_count, key_count + 1000] {
            store.follow_changes(slot(), Some(Lsn(position)));
            let upto = position + 1000;
            for lsn in position + 1..=upto {
                put(&store, lsn, &random.u64(1..=key_count).to_string(), "new");
            }
            begin(&store, position, upto, usize::MAX);
            assert_eq!(read(&store, position, upto, || {}).visited_count, 1000);
        }

        // The change lists count as key memory. Without them, a read visits every entry of the
        // table.
        let listed_len = store.keys_len();
        store.follow_changes(slot(), None);
        assert!(store.keys_len() + 16_000 <= listed_len);
        let walked = read(&store, key_count + 1000, key_count + 2000, || {});
        assert!(walked.visited_count as u64 > key_count);
    }
}

#[test]
fn a_snapshot_opens_at_an_earlier_commit_point_r128() {
    let folder = tempfile::tempdir().unwrap();
    let (store, _) = Store::open(folder.path(), config()).unwrap();
    store.create_slots(&[slot()]).unwrap();
    put(&store, 1, "changed", "old");
    put(&store, 2, "deleted", "old");
    let backup = store.begin_backup();
    put(&store, 3, "changed", "new");
    delete(&store, 4, "deleted");
    put(&store, 5, "added", "new");
    store.publish(store.append(&[Write::delete(slot(), Lsn(6), CLEARING)]).unwrap());
    let mut snapshot = backup.seal().unwrap().hold();
    snapshot.rewind(slot(), Lsn(2));
    let copy = snapshot.open(&BTreeSet::from([slot()]), config()).unwrap();
    let values = ["changed", "deleted", "added"].map(|key| get(&copy, key));
    assert_eq!(values, [Some("old".to_owned()), Some("old".to_owned()), None]);
}
