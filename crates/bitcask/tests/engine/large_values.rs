//! Merges and the scrub read a large value in pieces, and still check all of it (R78).

use std::collections::BTreeSet;
use std::sync::Arc;

use bitcask::{Config, Operation, SimWorld, Store};

use crate::small::{close_and_open, config, data_names, delete, disk, get, open, put, slot};

const MIB: usize = 1 << 20;

/// The length of the large value. It is not a multiple of any piece's length, so the last piece is
/// short.
const VALUE_LEN: usize = 8 * MIB + 77;

/// Returns a value in which no two pieces are alike.
fn value() -> String {
    let numbers: String = (1_000_000..).take(VALUE_LEN / 7 + 1).map(|it| it.to_string()).collect();
    numbers[..VALUE_LEN].to_owned()
}

/// Returns a store whose oldest file has the large value, and is worth a merge.
fn store_in(world: &SimWorld) -> Store {
    let config = Config { file_len_max: 64 << 20, value_len_max: 32 << 20, ..config() };
    let (store, _) = Store::open_on(Arc::new(disk(world)), config).unwrap();
    store.create_slots(&[slot()]).unwrap();
    put(&store, 1, "large", &value());
    put(&store, 2, "dead", &"d".repeat(2 * VALUE_LEN));
    delete(&store, 3, "dead");
    close_and_open(store, world).0
}

/// Returns at how many distinct offsets of data files `work` performs `operation`.
fn place_count(world: &SimWorld, operation: Operation, work: impl FnOnce()) -> usize {
    let first = world.op_count();
    work();
    let done = world.trace().into_iter().filter(|it| it.number > first);
    let on_data = done.filter(|it| it.operation == operation && it.name.ends_with(".data"));
    on_data.map(|it| it.offset).collect::<BTreeSet<_>>().len()
}

fn scrub(store: &Store) {
    for file in store.data_files() {
        store.scrub_file(file.id, &mut |_| Ok(())).unwrap();
    }
}

#[test]
fn a_merge_reads_and_writes_a_large_value_in_pieces_r78() {
    for (operation, piece_len_max) in [(Operation::Read, MIB / 4), (Operation::Write, 2 * MIB)] {
        let world = SimWorld::new(1);
        let store = store_in(&world);
        let count = place_count(&world, operation, || assert!(store.merge().unwrap().is_some()));
        assert!(count > VALUE_LEN / piece_len_max, "{operation:?}: {count}");
        drop(store);
        assert!(get(&open(&world).0, "large") == Some(value()));
    }
}

#[test]
fn the_scrub_reads_a_large_value_in_pieces_r78() {
    let world = SimWorld::new(1);
    let store = store_in(&world);
    let count = place_count(&world, Operation::Read, || scrub(&store));
    assert!(count > 3 * VALUE_LEN / (MIB / 4), "{count}");
    assert!(store.damaged_files().is_empty());
}

#[test]
fn damage_in_any_piece_is_found_and_leaves_no_copy_r4() {
    for offset in [0, MIB / 4 - 1, MIB / 4, 5 * MIB, VALUE_LEN - 1] {
        let damaged = |world: &SimWorld| {
            let store = store_in(world);
            let name = &data_names(world)[0];
            let bytes = disk(world).contents(name).unwrap();
            let start = bytes.windows(5).position(|it| it == b"large").unwrap() + 5;
            disk(world).flip(name, start + offset, 1);
            store
        };
        let store = damaged(&SimWorld::new(1));
        scrub(&store);
        assert_eq!(store.damaged_files().len(), 1, "{offset}");

        let world = SimWorld::new(1);
        let store = damaged(&world);
        let names = data_names(&world);
        assert!(store.merge().is_err(), "{offset}");
        assert_eq!(data_names(&world), names);
    }
}
