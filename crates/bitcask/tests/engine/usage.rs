//! The store tracks each database's usage, and visits only the slots that have changed (R98).

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use bitcask::reserved::{ANCHOR, DATABASE, PAGE, PREFIX};
use bitcask::{HeadSummary, Lsn, SimWorld, SlotId, Store, Usage, Write};

use crate::small::{config, disk};

fn store_with_slots() -> (Store, [SlotId; 3]) {
    let (store, _) = Store::open_on(Arc::new(disk(&SimWorld::new(1))), config()).unwrap();
    let slots = [0, 64, 4095].map(|index| SlotId::new(index).unwrap());
    store.create_slots(&slots).unwrap();
    (store, slots)
}

fn key_in(database: u8, key: u8) -> Vec<u8> {
    if database == 0 { vec![key] } else { [&PREFIX[..], &[DATABASE, database, key]].concat() }
}

/// Parses the test's collection heads. A head has three bytes: its id, its count of pages, and 1 if
/// only its fields have deadlines.
fn summarize(value: &[u8]) -> Option<HeadSummary> {
    let &[id, page_count, only_fields] = value else { return None };
    Some(HeadSummary {
        id: u128::from_be_bytes([id; 16]),
        page_count: page_count.into(),
        has_only_field_deadlines: only_fields == 1,
    })
}

#[test]
fn the_sums_follow_writes_dropped_slots_new_selections_and_pauses() {
    let (store, slots) = store_with_slots();
    let mut rng = fastrand::Rng::with_seed(1);
    let mut stored = BTreeSet::new();
    let mut selected = slots[0];
    for lsn in (1..400).map(Lsn) {
        let name @ (slot, database, key) = (slots[rng.usize(..3)], rng.u8(..3), rng.u8(..5));
        let key = key_in(database, key);
        match rng.u8(..20) {
            0 => store.stop_measuring(),
            1 => {
                store.drop_slots(&[slot]).unwrap();
                store.create_slots(&[slot]).unwrap();
                stored.retain(|(other, _, _)| *other != slot);
            }
            2..5 => selected = slot,
            5..9 => {
                store.publish(store.append(&[Write::delete(slot, lsn, &key)]).unwrap());
                stored.remove(&name);
            }
            _ => {
                store.publish(store.append(&[Write::put(slot, lsn, &key, b"v")]).unwrap());
                stored.insert(name);
            }
        }
        store.measure(0, summarize);
        let sums = store.usage(selected.index().into(), |slot| slot == selected);
        for database in 0..3 {
            let counted = |sums: &[Usage]| sums.get(database).map_or(0, |sum| sum.key_count);
            let keys = || stored.iter().filter(|name| usize::from(name.1) == database);
            assert_eq!(counted(&sums.all), keys().count() as u64, "{lsn:?}");
            let selected_count = keys().filter(|name| name.0 == selected).count();
            assert_eq!(counted(&sums.selected), selected_count as u64, "{lsn:?}");
        }
    }
}

#[test]
fn a_collection_counts_once_it_is_measured_even_if_a_report_came_between() {
    let (store, [slot, ..]) = store_with_slots();
    store.measure(0, summarize);
    let anchor = [&PREFIX[..], &[ANCHOR], &[7; 16]].concat();
    let writes =
        [Write::put(slot, Lsn(1), b"k", &[7, 0, 0]), Write::put(slot, Lsn(2), &anchor, b"k")];
    store.publish(store.append(&writes).unwrap());
    let len_of = |key| u64::from(store.entry(slot, key).unwrap().record_len);
    assert_eq!(store.usage(1, |_| true).all[0].len, len_of(b"k"));
    store.measure(0, summarize);
    assert_eq!(store.usage(1, |_| true).all[0].len, len_of(b"k") + len_of(&anchor));
}

#[test]
fn a_round_visits_only_the_changed_slots_unless_the_settings_have_changed_r98() {
    let (store, [slot, ..]) = store_with_slots();
    // `usage` calls the closure for each slot that was measured again. So the count covers the
    // visits of both `measure` and `usage`.
    let visit_count = |counted_databases| {
        let count = Cell::new(0);
        store.measure(counted_databases, summarize);
        store.usage(1, |_| {
            count.set(count.get() + 1);
            true
        });
        count.get()
    };
    assert_eq!([visit_count(0), visit_count(0)], [4096, 0]);
    store.publish(store.append(&[Write::put(slot, Lsn(1), b"k", b"v")]).unwrap());
    assert_eq!([visit_count(0), visit_count(0)], [1, 0]);
    assert_eq!([visit_count(1), visit_count(1)], [4096, 0]);
    store.hurry_for_memory(true);
    assert_eq!([visit_count(1), visit_count(1)], [4096, 0]);
}

#[test]
fn only_a_collections_live_pages_are_counted_and_they_expire_with_its_key_r93() {
    let (store, [slot, ..]) = store_with_slots();
    let lsn = Cell::new(0);
    let put = |key: &[u8], value: &[u8], expires_at_ms| {
        let write = Write { expires_at_ms, ..Write::put(slot, Lsn(lsn.get() + 1), key, value) };
        lsn.set(lsn.get() + 1);
        store.publish(store.append(&[write]).unwrap());
    };
    for id in [7, 8] {
        put(&[&PREFIX[..], &[ANCHOR], &[id; 16]].concat(), b"k", None);
        for page in 1..=99 {
            put(&[&PREFIX[..], &[PAGE], &[id; 16], &[page]].concat(), &[0; 960], None);
        }
    }
    let never = Some(u64::MAX / 2);
    for (head, expires_at_ms, kilobytes, expiring_kilobytes) in [
        (&[7, 99, 0][..], None, 100, 0),
        (&[8, 99, 0], never, 100, 100),
        (&[8, 99, 1], never, 100, 0),
        (&[8, 9, 0], never, 10, 10),
        (b"a string", None, 0, 0),
    ] {
        put(b"k", head, expires_at_ms);
        store.measure(0, summarize);
        let usage = store.usage(1, |_| true).all[0];
        let lens = [usage.len, usage.expiring_len].map(|len| (len + 5_000) / 10_000 * 10);
        assert_eq!(lens, [kilobytes, expiring_kilobytes], "{head:?}");
        assert_eq!(usage.expiring_count, u64::from(expiring_kilobytes > 0), "{head:?}");
        let sample = store.sample(slot, 1, 0, |_, expires| expires);
        assert_eq!(sample.len() as u64, usage.expiring_count, "{head:?}");
    }
}
