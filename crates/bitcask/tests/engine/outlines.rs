//! Tests *outlines*, which give a long string's length without reading its bytes, and records that
//! stay in the cache when they change.

use std::sync::Arc;

use bitcask::reserved::{PREFIX, outlined_len};
use bitcask::{CACHED_LEN_MAX, Clock, Config, Lsn, SimWorld, SlotId, Store, Write};

use crate::small::{config, disk};

/// The bytes of a record with the key `k`, besides its value.
const HEAD_LEN: usize = 29;

fn slot() -> SlotId {
    SlotId::new(0).unwrap()
}

fn open(clock: &Clock) -> Store {
    let config =
        Config { clock: clock.clone(), value_len_max: 1 << 20, cache_len: 1 << 20, ..config() };
    let (store, _) = Store::open_on(Arc::new(disk(&SimWorld::new(1))), config).unwrap();
    store.create_slots(&[slot()]).unwrap();
    store
}

#[test]
fn only_a_string_that_is_too_long_for_the_cache_has_an_outline() {
    let store = open(&Clock::by_hand(0));
    let longest = vec![b'v'; CACHED_LEN_MAX - HEAD_LEN];
    let longer = [&longest, &b"v"[..]].concat();
    let head = [&PREFIX, &longer[..]].concat();
    for (lsn, value, is_outlined) in [(1, &longest, false), (2, &longer, true), (3, &head, false)] {
        let expected_len = is_outlined.then_some(value.len());
        store.append_pending(&[Write::put(slot(), Lsn(lsn), b"k", value)]).unwrap();
        let pending = store.pending_outline(slot(), Lsn(lsn), b"k");
        assert_eq!(pending.and_then(|record| outlined_len(&record.value?)), expected_len);
        store.publish_pending(slot(), Lsn(lsn), b"k");
        let buf = &mut Vec::new();
        let found = store.get_outline(slot(), b"k", usize::MAX, buf).unwrap().unwrap();
        assert_eq!((found.lsn, outlined_len(found.value)), (Lsn(lsn), expected_len));
        assert!(is_outlined || found.value == *value);
    }
}

#[test]
fn an_outline_expires_with_its_string_and_an_expired_string_is_not_too_long() {
    let clock = Clock::by_hand(0);
    let store = open(&clock);
    let write = Write { expires_at_ms: Some(9), ..Write::put(slot(), Lsn(1), b"k", &[0; 9000]) };
    store.publish(store.append(&[write]).unwrap());
    let buf = &mut Vec::new();
    assert_eq!(store.get_outline(slot(), b"k", 99, buf).unwrap().unwrap().expires_at_ms, Some(9));
    assert!(store.get_up_to(slot(), b"k", 99, buf).is_err());
    clock.set(9);
    assert_eq!(store.get_outline(slot(), b"k", 99, buf).unwrap(), None);
    assert_eq!(store.get_up_to(slot(), b"k", 99, buf).unwrap(), None);
}

#[test]
fn a_pending_record_replaces_the_cached_one_if_its_value_is_given() {
    let store = open(&Clock::by_hand(0));
    let buf = &mut Vec::new();
    for (lsn, is_given, is_cached) in [(1, true, false), (2, true, true), (3, false, false)] {
        let value = [lsn; 50];
        let lsn = Lsn(lsn.into());
        let write = Write { expires_at_ms: Some(lsn.0), ..Write::put(slot(), lsn, b"k", &value) };
        store.append_pending(&[write]).unwrap();
        store.publish_pending_value(slot(), lsn, b"k", is_given.then_some(&value));
        assert_eq!(store.get_from_memory(slot(), b"k", buf).is_some(), is_cached, "{lsn:?}");
        let found = store.get(slot(), b"k", buf).unwrap().unwrap();
        assert_eq!((found.lsn, found.value, found.expires_at_ms), (lsn, &value[..], Some(lsn.0)));
    }
}
