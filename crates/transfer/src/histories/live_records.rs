//! Finds the records in a restore point's files that are live at that restore point (R136).
//!
//! The history of a queue may hold millions of record names, none of which is live at the restore
//! point. So the names are not held in memory. They are partitioned among temporary files by hash,
//! as in a Grace hash join, and one file is read at a time. As in a store, the record with the
//! highest lsn wins for each name. A *clearing* (the record that a flush writes) deletes the older
//! keys of its database in its slot.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, BufRead, BufReader, BufWriter, Seek as _, Write};

use bitcask::reserved::{clearing_over, is_clearing};
use cluster::{Lsn, Record, SlotId};

/// The number of temporary files. It is half of the lowest common limit on open files.
const PARTITION_COUNT: u64 = 128;

/// Collects the names and versions of records, to find out which records are live.
pub(super) struct LiveRecordFinder {
    /// Values that expire by this time are not live.
    time_ms: u64,
    hasher: RandomState,
    /// The temporary files, keyed by hash modulo `PARTITION_COUNT`. Each is created on first use.
    partitions: HashMap<u64, BufWriter<File>>,
    /// The highest lsn of each clearing.
    clearings: HashMap<Name, Lsn>,
    record_count: u64,
}

/// A record's slot and name.
#[derive(PartialEq, Eq, Hash)]
struct Name {
    slot: u16,
    key: Vec<u8>,
}

/// One of the records that share a name.
struct Version {
    lsn: Lsn,
    /// The record's position among all added records.
    index: u64,
    is_live: bool,
}

/// A bit set of the live records, indexed in the order in which the records were added.
pub(super) struct LiveRecords(Vec<u64>);

impl LiveRecords {
    /// Returns whether the record at `index` is live.
    pub(super) fn has(&self, index: u64) -> bool {
        self.0.get(word_of(index)).is_some_and(|word| word & bit_of(index) != 0)
    }

    fn insert(&mut self, index: u64) {
        let Some(word) = self.0.get_mut(word_of(index)) else { unreachable!("it was counted") };
        *word |= bit_of(index);
    }
}

fn word_of(index: u64) -> usize {
    usize::try_from(index / u64::from(u64::BITS)).unwrap_or(usize::MAX)
}

fn bit_of(index: u64) -> u64 {
    1 << (index % u64::from(u64::BITS))
}

impl LiveRecordFinder {
    /// Returns a sieve for which values that expire by `time_ms` are not live.
    pub(super) fn new(time_ms: u64) -> Self {
        Self {
            time_ms,
            hasher: RandomState::new(),
            partitions: HashMap::new(),
            clearings: HashMap::new(),
            record_count: 0,
        }
    }

    /// Adds the next record.
    pub(super) fn add(&mut self, slot: SlotId, record: &Record) -> io::Result<()> {
        let name = Name { slot: slot.index(), key: record.key.to_vec() };
        let has_expired = record.expires_at_ms.is_some_and(|at_ms| at_ms <= self.time_ms);
        let is_live = record.value.is_some() && !has_expired;
        let version = Version { lsn: record.lsn, index: self.record_count, is_live };
        self.record_count += 1;
        if is_clearing(&name.key) {
            let highest = self.clearings.entry(name).or_default();
            *highest = version.lsn.max(*highest);
            return Ok(());
        }
        let file = match self.partitions.entry(self.hasher.hash_one(&name) % PARTITION_COUNT) {
            Entry::Occupied(file) => file.into_mut(),
            Entry::Vacant(place) => place.insert(BufWriter::new(tempfile::tempfile()?)),
        };
        write_version(file, &name, &version)
    }

    /// Returns which of the records are live.
    pub(super) fn finish(self) -> io::Result<LiveRecords> {
        let mut live = LiveRecords(vec![0; word_of(self.record_count) + 1]);
        for partition in self.partitions.into_values() {
            for (Name { slot, key }, version) in newest_in(partition.into_inner()?)? {
                let clearing = clearing_over(&key).map(|key| Name { slot, key: key.to_vec() });
                let cleared_at = clearing.and_then(|name| self.clearings.get(&name));
                if version.is_live && cleared_at.is_none_or(|lsn| version.lsn >= *lsn) {
                    live.insert(version.index);
                }
            }
        }
        Ok(live)
    }
}

/// Returns the newest version of each name in a partition.
fn newest_in(mut partition: File) -> io::Result<HashMap<Name, Version>> {
    partition.rewind()?;
    let mut reader = BufReader::new(partition);
    let mut newest: HashMap<Name, Version> = HashMap::new();
    while !reader.fill_buf()?.is_empty() {
        let (name, version) = read_version(&mut reader)?;
        if newest.get(&name).is_none_or(|old| old.lsn <= version.lsn) {
            newest.insert(name, version);
        }
    }
    Ok(newest)
}

fn write_version(file: &mut impl Write, name: &Name, version: &Version) -> io::Result<()> {
    file.write_all(&name.slot.to_ne_bytes())?;
    file.write_all(&name.key.len().to_ne_bytes())?;
    file.write_all(&name.key)?;
    file.write_all(&version.lsn.0.to_ne_bytes())?;
    file.write_all(&version.index.to_ne_bytes())?;
    file.write_all(&[version.is_live.into()])
}

fn read_version(file: &mut impl BufRead) -> io::Result<(Name, Version)> {
    let slot = u16::from_ne_bytes(read_array(file)?);
    let mut key = vec![0; usize::from_ne_bytes(read_array(file)?)];
    file.read_exact(&mut key)?;
    let lsn = Lsn(u64::from_ne_bytes(read_array(file)?));
    let index = u64::from_ne_bytes(read_array(file)?);
    let is_live = read_array(file)? == [1];
    Ok((Name { slot, key }, Version { lsn, index, is_live }))
}

fn read_array<const LEN: usize>(file: &mut impl BufRead) -> io::Result<[u8; LEN]> {
    let mut bytes = [0; LEN];
    file.read_exact(&mut bytes)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use bitcask::reserved::CLEARING;

    use super::*;

    fn delete(lsn: u64, key: &[u8]) -> Record {
        Record::tombstone(Lsn(lsn), key.into())
    }

    fn put(lsn: u64, key: &[u8], expires_at_ms: Option<u64>) -> Record {
        Record { value: Some(b"v".as_slice().into()), expires_at_ms, ..delete(lsn, key) }
    }

    #[test]
    fn only_the_newest_record_of_a_name_is_live_unless_it_is_cleared_or_has_expired_r136() {
        let other_slot = SlotId::new(1).unwrap();
        let other_database = record_names::of_key(1, b"cleared");
        let records = [
            (SlotId::FIRST, put(1, b"cleared", None), false),
            (other_slot, put(1, b"cleared", None), true),
            (SlotId::FIRST, put(2, &other_database, None), true),
            (SlotId::FIRST, delete(3, CLEARING), false),
            (SlotId::FIRST, put(4, b"deleted", None), false),
            (SlotId::FIRST, delete(5, b"deleted"), false),
            (SlotId::FIRST, put(7, b"reordered", None), true),
            (SlotId::FIRST, delete(6, b"reordered"), false),
            (SlotId::FIRST, put(8, b"expired", None), false),
            (SlotId::FIRST, put(9, b"expired", Some(100)), false),
            (SlotId::FIRST, put(10, b"expiring", Some(101)), true),
        ];
        let mut sieve = LiveRecordFinder::new(100);
        for (slot, record, _) in &records {
            sieve.add(*slot, record).unwrap();
        }
        let live = sieve.finish().unwrap();
        for (index, (_, record, is_live)) in (0..).zip(&records) {
            assert_eq!(live.has(index), *is_live, "{record:?}");
        }
    }

    #[test]
    fn the_names_of_one_slot_are_spread_over_small_partitions_r136() {
        const NAME_COUNT: u64 = 100 * PARTITION_COUNT;
        let mut sieve = LiveRecordFinder::new(0);
        for lsn in 0..NAME_COUNT {
            sieve.add(SlotId::FIRST, &delete(lsn, &lsn.to_ne_bytes())).unwrap();
        }
        let files = sieve.partitions.into_values().map(|it| it.into_inner().unwrap());
        let counts: Vec<_> = files.map(|file| newest_in(file).unwrap().len() as u64).collect();
        assert_eq!(counts.iter().sum::<u64>(), NAME_COUNT);
        assert!(counts.iter().all(|count| *count < 200), "{counts:?}");
    }
}
