//! The simple interface: a persistent map from keys to values, without slots and lsns.
//!
//! A [`Database`] is a layer over a [`Store`]. It spreads the keys over all slots by their checksum, and numbers the
//! writes in the order in which they begin. The number is the write's lsn, so the last write of a key wins (R1).
//!
//! A deleted key leaves a tombstone in memory until no older write of the key can still arrive. The
//! database releases such tombstones after every [`DELETE_COUNT`] deletes, and when it opens.
//!
//! A marker record (`MARK`) in the first slot says that a `Database` wrote the folder. Servers
//! assign keys to slots differently, so a server's folder is refused.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::config::Config;
use crate::disk::{Disk, RealDisk};
use crate::error::{Context, Error, Result};
use crate::lsn::Lsn;
use crate::recovery::open::Recovery;
use crate::reserved;
use crate::slot_id::{SLOT_COUNT, SlotId};
use crate::slot_records::Records;
use crate::store::Store;
use crate::write::{Request, Write};

/// The number of deletes after which old tombstones are released. That many take about 4 MB.
const DELETE_COUNT: u64 = 1 << 16;
/// The marker record that identifies a folder as written by a `Database`. It is stored as a request
/// of a client that does not exist. Its number is the version of the mapping from keys to slots.
const MARK: Request = Request { client: u64::from_le_bytes(*b"Database"), number: 1, outcome: 0 };

/// A persistent map from keys to values, in a folder of its own.
///
/// Keys and values are bytes. A write is on the disk when the call returns, unless the [`Config`] says otherwise.
/// All methods take `&self`, so threads can share a database by reference or in an [`Arc`]. Only one process at a time can open it.
///
/// ```
/// # let folder = tempfile::tempdir().unwrap();
/// let db = bitcask::Database::open(&folder)?;
/// db.put("apple", "red")?;
/// assert_eq!(db.get("apple")?, Some(b"red".to_vec()));
/// # Ok::<(), bitcask::Error>(())
/// ```
#[derive(Debug)]
pub struct Database {
    store: Store,
    recovery: Recovery,
    sequence: Mutex<Sequence>,
    delete_count: AtomicU64,
}

/// Assigns sequence numbers to writes.
#[derive(Debug)]
struct Sequence {
    last: u64,
    /// The numbers of the writes in progress, in ascending order.
    under_way: Vec<u64>,
}

/// A guard for a write in progress. Dropping it ends the write.
struct OngoingWrite<'a> {
    database: &'a Database,
    lsn: Lsn,
}

impl Drop for OngoingWrite<'_> {
    fn drop(&mut self) {
        self.database.lock_sequence().under_way.retain(|number| *number != self.lsn.0);
    }
}

impl Database {
    /// Opens the database in `folder` with the default settings. Creates it if there is none.
    ///
    /// # Errors
    /// [`Error::Busy`] when it is open already. [`Error::Missing`] when a file is missing, or a server wrote the
    /// folder. [`Error::Corrupt`] when the list of files is damaged. [`Error::Io`] when the disk fails.
    pub fn open(folder: impl AsRef<Path>) -> Result<Self> {
        Self::open_with(folder, Config::default())
    }

    /// Opens the database in `folder` with the settings `config`.
    ///
    /// # Errors
    /// As [`open`](Self::open). [`Error::Limit`] when a setting is too large.
    pub fn open_with(folder: impl AsRef<Path>, config: Config) -> Result<Self> {
        let folder = folder.as_ref();
        let disk = RealDisk::open(folder).context("open", || folder.to_owned())?;
        Self::open_on(Arc::new(disk), config)
    }

    fn open_on(disk: Arc<dyn Disk>, config: Config) -> Result<Self> {
        let folder = disk.path().to_owned();
        let (store, recovery) = Store::open_on(disk, config)?;
        let (highest, marked_slot) = (store.highest_lsn(), slot_of(&[]));
        let is_marked = store.request(marked_slot, MARK.client).is_some();
        // Refuse an unmarked folder only if it is undamaged. Damage may have destroyed the marker,
        // and that must not make the other keys unreadable.
        if !is_marked && highest > Lsn(0) && recovery.damage.is_empty() {
            let what = "a server wrote this folder: open it with `Store`, not with `Database`";
            return Err(Error::Missing { path: folder, what });
        }
        // Continue numbering above every tombstone floor. After a power cut, records below a floor
        // may be gone, and their numbers must not be reused.
        let floors = slots().into_iter().filter_map(|slot| store.slot_stats(slot));
        let last = floors.map(|stats| stats.tombstone_floor).fold(highest, Lsn::max).0;
        let sequence = Mutex::new(Sequence { last, under_way: Vec::new() });
        let database = Self { store, recovery, sequence, delete_count: AtomicU64::new(0) };
        if !is_marked {
            database.store.create_slots(&slots())?;
            database.write(|lsn| Write::request(marked_slot, lsn, MARK))?;
        }
        database.release_tombstones();
        Ok(database)
    }

    /// Stores `value` under `key`, in place of the value that was there.
    ///
    /// # Errors
    /// [`Error::Limit`] when the key is longer than [`Config::key_len_max`] or the value is longer
    /// than [`Config::value_len_max`], and [`Error::Full`] when the disk is full. In both cases
    /// nothing was stored. After [`Error::Io`], the value may or may not be there when the database
    /// is reopened. Until then, all writes fail with [`Error::Poisoned`].
    ///
    /// Keys that begin with the twelve random bytes `ff9cd347b16ee82a95c47bf6` are reserved for servers, and are
    /// refused with [`Error::Limit`] too.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        let (key, value) = (key.as_ref(), value.as_ref());
        if reserved::is_reserved(key) {
            let len = reserved::PREFIX.len() as u64;
            return Err(Error::Limit { what: "reserved prefix of the key", len, max: len - 1 });
        }
        self.write(|lsn| Write::put(slot_of(key), lsn, key, value))
    }

    /// Returns the value of `key`, or `None` if it has none.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when the value is damaged on the disk. [`Error::Io`] when the disk fails.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        let mut buf = Vec::new();
        let found = self.store.get(slot_of(key.as_ref()), key.as_ref(), &mut buf)?;
        Ok(found.map(|found| found.value.to_vec()))
    }

    /// Deletes `key` and its value. Deleting a missing key is not an error.
    ///
    /// # Errors
    /// As [`put`](Self::put). A full disk keeps accepting deletes long after it refuses values.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
        let key = key.as_ref();
        let slot = slot_of(key);
        if self.store.entry(slot, key).is_none_or(|entry| entry.is_tombstone) {
            return Ok(());
        }
        self.write(|lsn| Write::delete(slot, lsn, key))?;
        if self.delete_count.fetch_add(1, Ordering::Relaxed) % DELETE_COUNT == DELETE_COUNT - 1 {
            self.release_tombstones();
        }
        Ok(())
    }

    /// Returns all keys and their values, **in no particular order**. A key that is overwritten
    /// during the iteration appears with its old value or a new one. A key that is added or deleted
    /// during the iteration may or may not appear.
    ///
    /// An unreadable value yields an error, and the iteration continues after it.
    #[must_use]
    pub fn iter(&self) -> Entries {
        Entries { store: self.store.clone(), slots: slots().into_iter(), records: None }
    }

    /// Returns the report of the recovery that opened the database, which lists any damage on the
    /// disk.
    #[must_use]
    pub fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    /// Makes all finished writes durable. Only settings that do not sync every write need it.
    ///
    /// # Errors
    /// [`Error::Io`] when the disk fails.
    pub fn sync(&self) -> Result<()> {
        self.store.sync().map(drop)
    }

    /// Closes the database. Dropping it also works, but closing reports errors and makes the next
    /// start faster.
    ///
    /// # Errors
    /// [`Error::Io`] and [`Error::Full`]. The next start then completes what closing could not.
    pub fn close(self) -> Result<()> {
        self.store.close()
    }

    /// Appends the write that `make` builds for the next sequence number, and waits until it is as
    /// durable as the settings require.
    fn write<'w>(&self, make: impl FnOnce(Lsn) -> Write<'w>) -> Result<()> {
        let under_way = self.begin_write();
        let appended = self.store.append(&[make(under_way.lsn)])?;
        self.store.commit(appended)
    }

    fn begin_write(&self) -> OngoingWrite<'_> {
        let mut sequence = self.lock_sequence();
        sequence.last += 1;
        let number = sequence.last;
        sequence.under_way.push(number);
        OngoingWrite { database: self, lsn: Lsn(number) }
    }

    fn lock_sequence(&self) -> MutexGuard<'_, Sequence> {
        self.sequence.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Releases the tombstones that are older than every write in progress (R5: a tombstone stays
    /// while an older write may arrive).
    fn release_tombstones(&self) {
        let sequence = self.lock_sequence();
        let floor = Lsn(sequence.under_way.first().map_or(sequence.last + 1, |number| *number));
        drop(sequence);
        let has_tombstones = |slot: &SlotId| {
            self.store.slot_stats(*slot).is_some_and(|stats| stats.tombstone_count > 0)
        };
        let floors: Vec<_> =
            slots().into_iter().filter(has_tombstones).map(|slot| (slot, floor)).collect();
        // Ignore errors, because tombstones only cost memory. On a full disk they stay until the
        // next call, and a failed disk is reported to the next write.
        self.store.set_tombstone_floors(&floors).unwrap_or_default();
    }
}

fn slots() -> Vec<SlotId> {
    SlotId::all().collect()
}

/// Returns the slot of a key. The mapping must never change between versions, or keys would be
/// lost.
fn slot_of(key: &[u8]) -> SlotId {
    let index = crc32fast::hash(key) % u32::from(SLOT_COUNT);
    let slot = u16::try_from(index).ok().and_then(SlotId::new);
    slot.unwrap_or_else(|| unreachable!("a remainder is below its divisor"))
}

/// The keys and values of a [`Database`], from [`Database::iter`].
#[derive(Debug)]
pub struct Entries {
    store: Store,
    slots: std::vec::IntoIter<SlotId>,
    records: Option<Records>,
}

impl Iterator for Entries {
    type Item = Result<(Vec<u8>, Vec<u8>)>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            match self.records.as_mut().and_then(Iterator::next) {
                Some(Ok(record)) => {
                    if let Some(value) = record.value {
                        return Some(Ok((record.key, value)));
                    }
                }
                Some(Err(error)) => return Some(Err(error)),
                None => match self.store.records(self.slots.next()?, Lsn(0)) {
                    Ok(records) => self.records = Some(records.without_reserved()),
                    Err(error) => return Some(Err(error)),
                },
            }
        }
    }
}

impl IntoIterator for &Database {
    type Item = Result<(Vec<u8>, Vec<u8>)>;
    type IntoIter = Entries;

    fn into_iter(self) -> Entries {
        self.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{CrashMode, SimWorld};

    fn open(world: &SimWorld) -> Result<Database> {
        let config = Config { has_background: false, reserve_len: 0, ..Config::default() };
        Database::open_on(Arc::new(world.folder("/fruits")), config)
    }

    fn contents(database: &Database) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut contents: Vec<_> = database.iter().map(Result::unwrap).collect();
        contents.sort();
        contents
    }

    fn pair(key: &str, value: &str) -> (Vec<u8>, Vec<u8>) {
        (key.into(), value.into())
    }

    #[test]
    fn puts_overwrites_and_deletes_survive_a_restart_and_a_power_cut() {
        let world = SimWorld::new(1);
        let database = open(&world).unwrap();
        for (key, value) in [("apple", "green"), ("apple", "red"), ("plum", "blue"), ("", "none")] {
            database.put(key, value).unwrap();
        }
        database.delete("plum").unwrap();
        database.delete("pear").unwrap();
        let expected = [pair("", "none"), pair("apple", "red")];
        assert_eq!(contents(&database), expected);
        drop(database);
        let database = open(&world).unwrap();
        assert_eq!(contents(&database), expected);
        database.put("plum", "yellow").unwrap();
        database.delete("apple").unwrap();
        world.crash(CrashMode::Lost);
        drop(database);
        let database = open(&world).unwrap();
        assert_eq!(database.get("plum").unwrap(), Some(b"yellow".to_vec()));
        assert_eq!(contents(&database), [pair("", "none"), pair("plum", "yellow")]);
        assert!(database.recovery().damage.is_empty());
        database.close().unwrap();
        assert_eq!(contents(&open(&world).unwrap()).len(), 2);
    }

    #[test]
    fn tombstones_leave_memory_and_their_keys_stay_deleted() {
        let world = SimWorld::new(1);
        let database = open(&world).unwrap();
        for round in 0..3_u8 {
            (0..100_u8).for_each(|key| database.put([key], [round]).unwrap());
            (0..100_u8).for_each(|key| database.delete([key]).unwrap());
        }
        assert_eq!(database.store.stats().tombstone_count, 100);
        drop(database);
        let database = open(&world).unwrap();
        while database.store.merge().unwrap().is_some() {}
        database.store.maintain().unwrap();
        assert_eq!(database.store.stats().tombstone_count, 0);
        drop(database);
        assert_eq!(contents(&open(&world).unwrap()), []);
    }

    #[test]
    fn threads_share_a_database_and_each_finds_what_it_wrote() {
        let database = open(&SimWorld::new(1)).unwrap();
        std::thread::scope(|scope| {
            for thread in 0..4_u8 {
                let database = &database;
                scope.spawn(move || {
                    for round in 0..50_u8 {
                        database.put([thread], [round]).unwrap();
                        database.put("shared", [thread, round]).unwrap();
                        assert_eq!(database.get([thread]).unwrap(), Some(vec![round]));
                    }
                });
            }
        });
        assert_eq!(contents(&database).len(), 5);
        assert_eq!(database.get("shared").unwrap().unwrap()[1], 49, "a last write wins");
        assert!(database.lock_sequence().under_way.is_empty());
    }

    #[test]
    fn a_key_and_a_value_at_the_limit_are_stored_and_one_byte_more_is_refused() {
        let database = open(&SimWorld::new(1)).unwrap();
        let config = database.store.config();
        let (key, value) = (vec![1; config.key_len_max], vec![2; config.value_len_max]);
        database.put(&key, &value).unwrap();
        assert_eq!(database.get(&key).unwrap(), Some(value.clone()));
        for (key, value) in
            [([&key[..], b"k"].concat(), vec![]), (key, [&value[..], b"v"].concat())]
        {
            assert!(matches!(database.put(key, value), Err(Error::Limit { .. })));
        }
    }

    #[test]
    fn a_reserved_key_is_refused_and_a_part_of_its_prefix_is_not() {
        let database = open(&SimWorld::new(1)).unwrap();
        assert!(matches!(database.put(reserved::PREFIX, "v"), Err(Error::Limit { .. })));
        database.put(&reserved::PREFIX[..11], "v").unwrap();
        assert_eq!(contents(&database), [(reserved::PREFIX[..11].to_vec(), b"v".to_vec())]);
    }

    #[test]
    fn a_servers_folder_and_a_folder_in_use_are_refused() {
        let world = SimWorld::new(1);
        let config = Config { has_background: false, reserve_len: 0, ..Config::default() };
        let (store, _) = Store::open_on(Arc::new(world.folder("/fruits")), config).unwrap();
        assert!(matches!(open(&world), Err(Error::Busy { .. })));
        let slot = slot_of(b"apple");
        store.create_slots(&[slot]).unwrap();
        store.commit(store.append(&[Write::put(slot, Lsn(1), b"apple", b"red")]).unwrap()).unwrap();
        drop(store);
        assert!(matches!(open(&world), Err(Error::Missing { .. })));
    }

    #[test]
    fn keys_keep_their_slots_in_every_version() {
        for (key, slot) in [("", 0), ("123456789", 0x926)] {
            assert_eq!(slot_of(key.as_bytes()).index(), slot);
        }
    }
}
