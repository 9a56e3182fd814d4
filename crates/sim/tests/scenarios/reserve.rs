//! Tests that a large collection can be swept (its pages deleted, R54) or drained (popped, R65) on
//! a full disk, even when merges come late. Both write into the *reserve*, the free space that a
//! full disk keeps.
//!
//! The engine and the sweep's pauses are the production ones. The disk and the time are simulated.

use std::sync::Arc;
use std::time::Duration;

use bitcask::{Config, Error, Lsn, Share, SimDisk, SlotId, Store, SyncPolicy, Write};
use cluster::Planted;
use record_names::PagesId;

/// The number of pages, chosen so that their tombstones are larger than the reserve.
const PAGE_COUNT: u64 = 200_000;
const RESERVE_LEN: u64 = 8 << 20;
const MERGE_EVERY: Duration = Duration::from_secs(60);

/// Returns the bytes on the disk before and after the sweep.
fn sweep_on_a_full_disk() -> Result<(u64, u64), Error> {
    let (disk, slot, mut lsn) = (Arc::new(SimDisk::new(1)), SlotId::new(0).unwrap(), 0);
    let config = Config {
        sync: SyncPolicy::Never,
        file_len_max: 1 << 20,
        reserve_len: RESERVE_LEN,
        has_background: false,
        ..Config::default()
    };
    let (store, _) = Store::open_on(disk.clone(), config)?;
    store.create_slots(&[slot])?;
    let mut write = |keys: &[Vec<u8>], value: Option<&[u8]>| {
        let one = |key| {
            lsn += 1;
            let delete = Write::delete(slot, Lsn(lsn), key);
            value.map_or(delete, |value| Write::put(slot, Lsn(lsn), key, value))
        };
        store.commit(store.append(&keys.iter().map(Vec::as_slice).map(one).collect::<Vec<_>>())?)
    };
    let pages: Vec<_> = (1..=PAGE_COUNT).map(|number| PagesId(1).page(number)).collect();
    for (number, batch) in pages.chunks(200).enumerate() {
        write(batch, Some(&[0; 64]))?;
        // Give each file records that stay, so that each merge needs free space.
        write(&[number.to_string().into_bytes()], Some(&[0; 2000]))?;
    }
    // Write the hint files now, so that they count towards the full disk.
    store.maintain()?;
    let disk_len = || disk.names().iter().map(|it| disk.contents(it).unwrap().len() as u64).sum();
    let (full_len, mut since_merge) = (disk_len(), Duration::ZERO);
    disk.world().set_capacity(Some(full_len + RESERVE_LEN));
    for batch in pages.chunks(200) {
        write(batch, None)?;
        since_merge += node::sweep_pause(&store, batch.len());
        if since_merge >= MERGE_EVERY {
            since_merge = Duration::ZERO;
            store.maintain()?;
        }
    }
    store.set_tombstone_floors(&[(slot, Lsn(lsn))])?;
    store.maintain()?;
    Ok((full_len, disk_len()))
}

#[test]
fn a_sweep_leaves_enough_free_space_for_merges_r54() {
    let (full_len, left_len) = sweep_on_a_full_disk().unwrap();
    assert!(left_len < full_len * 2 / 3, "{left_len} of {full_len} bytes are left");
    let _planted = Planted::new("a sweep that takes the whole reserve");
    assert!(sweep_on_a_full_disk().is_err_and(|error| error.is_full()));
}

/// A queue that has filled a disk, beside much other data. Data files may be longer than the reserve.
struct Backlog {
    store: Store,
    lsn: u64,
    page_count: u64,
}

impl Backlog {
    const PAGE: &[u8] = &[0; 8 << 10];

    fn new() -> Self {
        let disk = Arc::new(SimDisk::new(1));
        disk.world().set_capacity(Some(12 << 20));
        let config = Config {
            sync: SyncPolicy::Never,
            reserve_len: 2 << 20,
            has_background: false,
            ..Config::default()
        };
        let (store, _) = Store::open_on(disk, config).unwrap();
        store.create_slots(&[SlotId::new(0).unwrap()]).unwrap();
        let mut backlog = Self { store, lsn: 0, page_count: 0 };
        for number in 0..1000 {
            backlog.write(&format!("other {number}"), Some(Self::PAGE)).unwrap();
        }
        while !backlog.store.is_full() {
            backlog.write(&format!("page {}", backlog.page_count), Some(Self::PAGE)).unwrap();
            backlog.write(&format!("beside {}", backlog.page_count), Some(Self::PAGE)).unwrap();
            backlog.page_count += 1;
            backlog.store.free_len().unwrap();
        }
        backlog
    }

    fn write(&mut self, key: &str, value: Option<&[u8]>) -> Result<(), Error> {
        let slot = SlotId::new(0).unwrap();
        self.lsn += 1;
        let write = match value {
            Some(value) => Write::put(slot, Lsn(self.lsn), key.as_bytes(), value),
            None => Write::delete(slot, Lsn(self.lsn), key.as_bytes()),
        };
        let mut prepared = self.store.prepare(&[write])?;
        prepared.use_reserve();
        self.store.commit(self.store.append_prepared(prepared)?)
    }

    /// Writes a page as a drain, and returns whether it fitted. Merges run only when the write
    /// would have to wait.
    fn drain(&mut self, key: &str) -> bool {
        let fits = || self.store.left_of(Share::Drains) > Self::PAGE.len() as u64;
        let has_fitted = fits() || self.store.maintain().is_ok() && fits();
        has_fitted && self.write(key, Some(Self::PAGE)).is_ok()
    }
}

/// Returns whether the whole queue can be popped, and puts are then accepted again. The pops write
/// twice as much as the reserve holds.
fn is_backlog_emptied() -> bool {
    let mut backlog = Backlog::new();
    let is_popped = (0..backlog.page_count).all(|number| {
        (0..4).all(|_| backlog.drain("head"))
            && backlog.write(&format!("page {number}"), None).is_ok()
    });
    is_popped && backlog.store.maintain().is_ok() && !backlog.store.is_full()
}

#[test]
fn merges_reclaim_the_space_that_drains_write_and_free_r65() {
    assert!(is_backlog_emptied());
    for name in ["long files on a full disk", "merges wait for their trigger on a full disk"] {
        let _planted = Planted::new(name);
        assert!(!is_backlog_emptied(), "{name}");
    }
}

/// Returns whether deletes still free the disk after drains that only add data have used all the
/// space they can.
fn do_deletes_help_after_drains() -> bool {
    let mut backlog = Backlog::new();
    while backlog.drain(&format!("result {}", backlog.lsn)) {}
    let mut every_second = (0..1000).step_by(2).map(|number| format!("other {number}"));
    let is_deleted = every_second.all(|key| backlog.write(&key, None).is_ok());
    is_deleted && backlog.store.maintain().is_ok() && !backlog.store.is_full()
}

#[test]
fn drains_leave_enough_free_space_for_deletes_and_merges_r65() {
    assert!(do_deletes_help_after_drains());
    let _planted = Planted::new("drains take the whole reserve");
    assert!(!do_deletes_help_after_drains());
}
