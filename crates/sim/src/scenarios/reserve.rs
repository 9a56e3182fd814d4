//! A large collection is swept on a full disk, while merges come only once a minute (R54).
//!
//! The engine and the sweep's pauses are the shipped ones. The disk and the time are simulated.

use std::sync::Arc;
use std::time::Duration;

use bitcask::{Config, Error, Lsn, SimDisk, SlotId, Store, SyncPolicy, Write};
use cluster::Planted;
use names::PagesId;

/// Their tombstones are larger than the reserve.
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
        // Each file has records that stay, so each merge needs room.
        write(&[number.to_string().into_bytes()], Some(&[0; 2000]))?;
    }
    // The hint files belong to what fills the disk.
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
fn a_sweep_leaves_merges_the_room_that_they_need_r54() {
    let (full_len, left_len) = sweep_on_a_full_disk().unwrap();
    assert!(left_len < full_len * 2 / 3, "{left_len} of {full_len} bytes are left");
    let _planted = Planted::new("a sweep that takes the whole reserve");
    assert!(sweep_on_a_full_disk().is_err_and(|error| error.is_full()));
}
