//! The memory of a store follows its live data, and the slots that are read get the cache.

use std::ops::Range;
use std::sync::Arc;

use bitcask::{Clock, Config, Lsn, MemoryPressure, Request, SimWorld, SlotId, Store, Write};

use crate::small::{config, disk};

const VALUE: [u8; 200] = [b'v'; 200];
/// The approximate length of a record with `VALUE`.
const RECORD_LEN: usize = 250;
const MIB: usize = 1 << 20;

/// A store with a manual clock. Key `n` is in slot `n % slot_count`.
struct Sessions {
    store: Store,
    clock: Clock,
    slot_count: u64,
    lsn: u64,
}

impl Sessions {
    fn new(slot_count: u64, cache_len: usize) -> Self {
        let clock = Clock::by_hand(1_000_000);
        let config = Config { clock: clock.clone(), file_len_max: 4 << 20, cache_len, ..config() };
        let (store, _) = Store::open_on(Arc::new(disk(&SimWorld::new(1))), config).unwrap();
        let sessions = Self { store, clock, slot_count, lsn: 0 };
        sessions.store.create_slots(&sessions.slots()).unwrap();
        sessions
    }

    fn slots(&self) -> Vec<SlotId> {
        (0..self.slot_count).map(|key| self.slot(key)).collect()
    }

    fn slot(&self, key: u64) -> SlotId {
        SlotId::new(u16::try_from(key % self.slot_count).unwrap()).unwrap()
    }

    /// Puts a value that lives for `ttl_ms`, and reads it.
    fn put_and_get(&mut self, key: u64, ttl_ms: Option<u64>) {
        self.lsn += 1;
        let (name, expires_at_ms) = (key.to_le_bytes(), ttl_ms.map(|ms| self.clock.now_ms() + ms));
        let put = Write::put(self.slot(key), Lsn(self.lsn), &name, &VALUE);
        self.store.publish(self.store.append(&[Write { expires_at_ms, ..put }]).unwrap());
        self.get(key);
    }

    fn get(&self, key: u64) {
        let mut buf = Vec::new();
        let found = self.store.get(self.slot(key), &key.to_le_bytes(), &mut buf).unwrap();
        assert_eq!(found.unwrap().value, VALUE);
    }

    fn delete(&mut self, key: u64) {
        self.lsn += 1;
        let name = key.to_le_bytes();
        let delete = Write::delete(self.slot(key), Lsn(self.lsn), &name);
        self.store.publish(self.store.append(&[delete]).unwrap());
    }

    fn raise_floors(&self) {
        let floors: Vec<_> = self.slots().into_iter().map(|it| (it, Lsn(self.lsn + 1))).collect();
        self.store.set_tombstone_floors(&floors).unwrap();
    }

    fn cached_count(&self, keys: impl Iterator<Item = u64>) -> usize {
        let is_cached = |key: &u64| {
            let (slot, name) = (self.slot(*key), key.to_le_bytes());
            self.store.get_from_memory(slot, &name, &mut Vec::new()).flatten().is_some()
        };
        keys.filter(is_cached).count()
    }

    fn maintain_after(&self, time_ms: u64) {
        self.clock.set(self.clock.now_ms() + time_ms);
        self.store.maintain().unwrap();
    }

    fn cache_len(&self) -> usize {
        self.store.stats().cache_len
    }
}

#[test]
fn the_cache_holds_little_more_than_the_sessions_that_are_alive() {
    const ALIVE_COUNT: u64 = 1_000;
    for is_deleted in [true, false] {
        let mut sessions = Sessions::new(256, 256 * MIB);
        for key in 0..30 * ALIVE_COUNT {
            sessions.clock.set(1_000_000 + key);
            sessions.put_and_get(key, (!is_deleted).then_some(ALIVE_COUNT));
            if is_deleted && key >= ALIVE_COUNT {
                sessions.delete(key - ALIVE_COUNT);
            }
        }
        let len = sessions.cache_len();
        assert!(len < 4 * 1_000 * RECORD_LEN, "{len} bytes; deleted: {is_deleted}");
        assert!(sessions.cached_count(29 * ALIVE_COUNT..30 * ALIVE_COUNT) > 950);
    }
}

#[test]
fn deleted_and_expired_records_leave_the_cache_though_nobody_reads_again() {
    let mut sessions = Sessions::new(16, 256 * MIB);
    (0..5_000).for_each(|key| sessions.put_and_get(key, None));
    (0..5_000).for_each(|key| sessions.delete(key));
    assert!(sessions.cache_len() <= 16 * 1024, "{}", sessions.cache_len());
    (0..5_000).for_each(|key| sessions.put_and_get(key, Some(15_000)));
    sessions.maintain_after(10_000);
    assert!(sessions.cache_len() > 4_500 * 200, "{}", sessions.cache_len());
    sessions.maintain_after(10_000);
    assert_eq!(sessions.cache_len(), 0);
}

#[test]
fn a_hot_slot_gets_the_memory_of_slots_that_are_no_longer_read() {
    const SLOT_COUNT: u64 = 64;
    let mut sessions = Sessions::new(SLOT_COUNT, 4 * MIB);
    (0..20_000).for_each(|key| sessions.put_and_get(key, None));
    assert!((4 * MIB - MIB / 16..=4 * MIB).contains(&sessions.cache_len()), "it is full");
    let hot = |range: Range<u64>| range.map(|index| (1_000 + index) * SLOT_COUNT);
    hot(0..4_000).for_each(|key| sessions.put_and_get(key, None));
    // Use the best round, because whenever a cache's full ring buffer wraps around, some of its
    // live records are evicted for a while.
    let mut count = 0;
    for _ in 0..20 {
        sessions.maintain_after(1_000);
        hot(0..4_000).for_each(|key| sessions.get(key));
        assert!(sessions.cache_len() <= 4 * MIB);
        count = count.max(sessions.cached_count(hot(0..4_000)));
    }
    assert!(count > 3_900, "{count} of 4,000 records of the hot slot are cached");
    assert!(sessions.cached_count(0..20_000) > 2_000, "the others keep what nobody needs");
}

#[test]
fn the_memory_of_a_dropped_slots_cache_goes_to_the_others() {
    let mut sessions = Sessions::new(2, MIB);
    (0..5_000).for_each(|index| sessions.put_and_get(2 * index, None));
    sessions.store.drop_slot(sessions.slot(0)).unwrap();
    sessions.maintain_after(1_000);
    (0..2_000).for_each(|index| sessions.put_and_get(2 * index + 1, None));
    assert!(sessions.cached_count((0..2_000).map(|index| 2 * index + 1)) > 1_900);
}

#[test]
fn pending_records_requests_and_tombstones_that_are_gone_leave_no_memory_behind() {
    let mut sessions = Sessions::new(64, 0);
    (0..64).for_each(|key| sessions.put_and_get(key, None));
    let before_len = sessions.store.stats().keydir_len;
    for key in 64..16 * 64_u64 {
        let (name, lsn) = (key.to_le_bytes(), Lsn(key + 1));
        let request = Some(Request { client: key, number: 1, outcome: 0 });
        let write = Write { request, ..Write::delete(sessions.slot(key), lsn, &name) };
        sessions.store.append_pending(&[write]).unwrap();
    }
    let floors: Vec<_> = sessions.slots().into_iter().map(|slot| (slot, Lsn(1 << 20))).collect();
    for (slot, floor) in &floors {
        assert_eq!(sessions.store.publish_up_to(*slot, *floor), 15);
    }
    sessions.store.set_request_floors(&floors).unwrap();
    sessions.store.set_tombstone_floors(&floors).unwrap();
    sessions.maintain_after(60_000);
    let stats = sessions.store.stats();
    assert!(stats.keydir_len <= before_len, "{before_len} bytes before: {stats:?}");
}

#[test]
fn a_cache_gives_back_what_is_above_a_lowered_limit_r78() {
    let mut sessions = Sessions::new(16, 4 * MIB);
    (0..8_000).for_each(|key| sessions.put_and_get(key, None));
    assert!(sessions.store.stats().cache_len > 2 * MIB);
    (0..4).for_each(|_| sessions.store.limit_cache(MIB));
    (0..8_000).for_each(|key| sessions.get(key));
    assert!((1..=MIB).contains(&sessions.store.stats().cache_len));
}

#[test]
fn full_memory_is_freed_after_fewer_deletes_than_usual_r79() {
    for (pressure, is_freed) in [(MemoryPressure::None, false), (MemoryPressure::Full, true)] {
        let mut sessions = Sessions::new(4, 0);
        (0..4_000).for_each(|key| sessions.put_and_get(key, None));
        let old_len = sessions.store.keys_len();
        (0..200).for_each(|key| sessions.delete(key));
        sessions.raise_floors();
        sessions.store.set_memory_pressure(pressure);
        (0..3).for_each(|_| sessions.maintain_after(60_000));
        assert_eq!(sessions.store.keys_len() == old_len / 20 * 19, is_freed, "{pressure:?}");
    }
}

#[test]
fn a_store_opens_within_its_limit_without_the_tombstones_that_it_had_swept_r79() {
    let disk = Arc::new(disk(&SimWorld::new(1)));
    let config = || Config { file_len_max: 64 << 10, ..config() };
    let (store, _) = Store::open_on(disk.clone(), config()).unwrap();
    let mut sessions = Sessions { store, clock: Clock::by_hand(0), slot_count: 64, lsn: 0 };
    sessions.store.create_slots(&sessions.slots()).unwrap();
    (0..1_000).for_each(|key| sessions.put_and_get(key, None));
    let keys_len = sessions.store.keys_len();
    // Only the first hundred tombstones hide values.
    (900..11_000).for_each(|key| sessions.delete(key));
    sessions.raise_floors();
    sessions.store.sync().unwrap();
    drop(sessions);
    for (keys_len_max, tombstone_count) in [(keys_len, 100), (u64::MAX, 10_100)] {
        let (store, recovery) =
            Store::open_on_within(disk.clone(), config(), keys_len_max).unwrap();
        let stats = store.stats();
        assert_eq!((stats.key_count, stats.tombstone_count), (900, tombstone_count));
        assert_eq!(recovery.record_count, 11_100);
        assert!(store.keys_len() <= keys_len_max);
    }
}
