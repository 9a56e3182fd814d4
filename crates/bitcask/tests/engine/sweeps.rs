//! Deleted keys and expired values leave memory and disk by themselves, however many there are.

use std::ops::Range;

use bitcask::{Clock, Config, Error, Lsn, Op, SimWorld, SlotId, Store, Write};
use tempfile::TempDir;

use crate::small::{close_and_open, config, data_names, delete, disk, get, open, put, slot};

/// The number of slots over which the keys are distributed in turn.
const SLOT_COUNT: u64 = 16;
/// How long an operator waits before checking an idle store, in milliseconds.
const TWO_MINUTES_MS: u64 = 120_000;
const STEP_MS: u64 = 10_000;

/// A store in a real folder, with a manual clock.
struct Timed {
    folder: TempDir,
    clock: Clock,
    now_ms: u64,
    lsn: u64,
    store: Store,
}

fn slot_of(key: u64) -> SlotId {
    SlotId::new(u16::try_from(key % SLOT_COUNT).unwrap()).unwrap()
}

impl Timed {
    fn new() -> Self {
        let (folder, now_ms) = (tempfile::tempdir().unwrap(), 1_000_000);
        let clock = Clock::by_hand(now_ms);
        let store = Self::open(&folder, &clock);
        store.create_slots(&(0..SLOT_COUNT).map(slot_of).collect::<Vec<_>>()).unwrap();
        Self { folder, clock, now_ms, lsn: 0, store }
    }

    fn open(folder: &TempDir, clock: &Clock) -> Store {
        let config = Config { clock: clock.clone(), file_len_max: 4 << 20, ..config() };
        Store::open(folder.path(), config).unwrap().0
    }

    /// Drops the store without closing it, and reopens it.
    fn restart(self) -> Self {
        drop(self.store);
        let store = Self::open(&self.folder, &self.clock);
        Self { store, ..self }
    }

    fn write(&mut self, keys: Range<u64>, op: Op<'_>, expires_at_ms: Option<u64>) {
        let names: Vec<_> = keys.map(|key| (key, format!("session:{key:010}"))).collect();
        for batch in names.chunks(1_000) {
            let writes = batch.iter().zip(self.lsn + 1..).map(|((key, name), lsn)| Write {
                op,
                expires_at_ms,
                ..Write::delete(slot_of(*key), Lsn(lsn), name.as_bytes())
            });
            let writes: Vec<_> = writes.collect();
            self.lsn += writes.len() as u64;
            self.store.publish(self.store.append(&writes).unwrap());
        }
    }

    fn put(&mut self, keys: Range<u64>, expires_at_ms: Option<u64>) {
        self.write(keys, Op::Put(b"what a session has to say"), expires_at_ms);
    }

    fn delete(&mut self, keys: Range<u64>) {
        self.write(keys, Op::Delete, None);
    }

    /// Raises the tombstone floors, which promises that no older record will arrive.
    fn raise_floors(&self) {
        let floors: Vec<_> =
            (0..SLOT_COUNT).map(|slot| (slot_of(slot), Lsn(self.lsn + 1))).collect();
        self.store.set_tombstone_floors(&floors).unwrap();
    }

    /// Lets the background do its work while time passes and nothing is written.
    fn rest(&mut self, time_ms: u64) {
        let end_ms = self.now_ms + time_ms;
        while self.now_ms < end_ms {
            self.now_ms += STEP_MS;
            self.clock.set(self.now_ms);
            self.store.maintain().unwrap();
        }
    }
}

#[test]
fn memory_and_disk_after_any_number_of_puts_and_deletes_are_those_of_an_empty_store() {
    let mut timed = Timed::new();
    let empty_len = timed.store.stats().keydir_len;
    for round in 0..8 {
        let keys = round * 60_000..(round + 1) * 60_000;
        timed.put(keys.clone(), None);
        timed.delete(keys);
        timed.raise_floors();
        timed.rest(TWO_MINUTES_MS);
        let stats = timed.store.stats();
        assert_eq!((stats.key_count, stats.tombstone_count), (0, 0), "{stats:?}");
        assert!(stats.keydir_len <= empty_len + 16_384, "{empty_len} bytes at first: {stats:?}");
        assert!(stats.disk_len <= 100_000, "{stats:?}");
    }
    let merge_count = timed.store.stats().merge_count;
    timed.rest(TWO_MINUTES_MS);
    assert_eq!(timed.store.stats().merge_count, merge_count, "there was nothing to gain");
}

#[test]
fn needed_tombstones_are_merged_once_and_swept_below_the_floor_even_after_a_restart() {
    let mut timed = Timed::new();
    timed.put(0..1_000, None);
    timed.put(1_000..10_000, None);
    timed.delete(1_000..10_000);
    timed.rest(TWO_MINUTES_MS);
    let stats = timed.store.stats();
    assert_eq!((stats.key_count, stats.tombstone_count), (1_000, 9_000), "below no floor");
    timed.rest(10 * TWO_MINUTES_MS);
    assert_eq!(timed.store.stats().merge_count, stats.merge_count, "there was nothing to gain");
    let mut timed = timed.restart();
    timed.raise_floors();
    timed.rest(TWO_MINUTES_MS);
    let stats = timed.store.stats();
    assert_eq!((stats.key_count, stats.tombstone_count), (1_000, 0), "{stats:?}");
    let mut timed = timed.restart();
    timed.rest(TWO_MINUTES_MS);
    let stats = timed.store.stats();
    assert_eq!((stats.key_count, stats.tombstone_count), (1_000, 0), "{stats:?}");
}

#[test]
fn expired_values_leave_the_metrics_memory_and_disk_without_being_read() {
    let mut timed = Timed::new();
    let empty_len = timed.store.stats().keydir_len;
    timed.put(0..100, None);
    timed.put(100..20_000, Some(timed.now_ms + 30_000));
    timed.now_ms += 30_000 + TWO_MINUTES_MS;
    timed.clock.set(timed.now_ms);
    let (before, live_len) = (timed.store.stats(), 100 * 80);
    assert_eq!(before.key_count, 100, "{before:?}");
    assert!(before.live_len <= live_len && before.disk_len > 1_000_000, "{before:?}");
    timed.rest(TWO_MINUTES_MS / 2);
    timed.raise_floors();
    timed.rest(TWO_MINUTES_MS / 2);
    let stats = timed.store.stats();
    assert_eq!((stats.key_count, stats.tombstone_count), (100, 0), "{stats:?}");
    assert!(stats.keydir_len <= empty_len + 16_384 + 100 * 64, "{empty_len} at first: {stats:?}");
    assert!(stats.disk_len <= 100_000, "{stats:?}");
}

/// A failed merge has counted values as removed that are still in their files. It must restore
/// those counts.
#[test]
fn a_failed_merge_neither_blocks_tombstone_sweeps_nor_revives_a_value() {
    let world = SimWorld::new(1);
    let (store, _) = open(&world);
    put(&store, 1, "deleted", "old");
    put(&store, 2, "damaged", &"x".repeat(500));
    (3..20).for_each(|lsn| put(&store, lsn, "dead", &"x".repeat(300)));
    let (store, _) = close_and_open(store, &world);
    delete(&store, 20, "deleted");
    put(&store, 21, "other", "old");
    delete(&store, 22, "other");
    (23..60).for_each(|lsn| put(&store, lsn, "dead", &"x".repeat(300)));
    store.set_tombstone_floors(&[(slot(), Lsn(100))]).unwrap();
    disk(&world).flip(&data_names(&world)[0], 400, 1);
    assert!(matches!(store.merge(), Err(Error::Corrupt { .. })), "not what this test is about");
    store.maintain().unwrap();
    assert_eq!(store.entry(slot(), b"other"), None, "nobody needs it");
    let (store, _) = close_and_open(store, &world);
    assert_eq!(get(&store, "deleted"), None, "a deleted key came back");
}
