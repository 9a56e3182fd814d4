//! The store knows which slots have keys, and in which some may have expired.

use std::sync::Arc;

use bitcask::reserved::{DATABASE, PREFIX};
use bitcask::{Lsn, SimWorld, SlotId, Store, Write};

use crate::small::{config, disk};

#[test]
fn the_index_follows_puts_deletes_deadlines_and_dropped_slots() {
    let (store, _) = Store::open_on(Arc::new(disk(&SimWorld::new(1))), config()).unwrap();
    let slots @ [first, second, last] = [0, 64, 4095].map(|index| SlotId::new(index).unwrap());
    store.create_slots(&slots).unwrap();
    let write = |write: Write<'_>| store.publish(store.append(&[write]).unwrap());
    assert_eq!(store.slots_with_keys(0), []);

    write(Write::put(first, Lsn(1), b"k", b"v"));
    write(Write::put(second, Lsn(1), &[&PREFIX[..], &[DATABASE, 15, b'k']].concat(), b"v"));
    write(Write { expires_at_ms: Some(9), ..Write::put(last, Lsn(1), b"k", b"v") });
    assert_eq!(store.slots_with_keys(0), [first, last]);
    assert_eq!(store.slots_with_keys(1), []);
    assert_eq!(store.slots_with_keys(15), [second]);

    // The first search finds the slot's earliest expiry time.
    assert!(store.expired_keys(last, 1, 10).is_empty());
    assert_eq!(store.slots_expired_by(8), []);
    assert_eq!(store.slots_expired_by(9), [last]);
    write(Write { expires_at_ms: Some(5), ..Write::put(last, Lsn(2), b"k", b"v") });
    assert_eq!(store.slots_expired_by(8), [last]);

    write(Write::delete(first, Lsn(2), b"k"));
    store.drop_slots(&[last]).unwrap();
    assert_eq!(store.slots_with_keys(0), []);
    assert_eq!(store.slots_expired_by(9), []);
}
