//! Builds a restore point in temporary stores, some slots at a time (R136).
//!
//! Each *pass* reads all files of the restore point twice. It first finds the live records of its
//! own slots, and then stores only those. So a store's memory use depends only on the keys that
//! exist at the restore point.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;

use bitcask::{Op, Store, Write};
use client::Interrupt;
use cluster::{Bytes, Record, SlotId};
use history::{Folder, Plan};
use record_names::SYSTEM_DATABASE;

use tempfile::TempDir;

use super::live_records::LiveRecordFinder;
use crate::formats::backup_contents::Contents;
use crate::sources::cluster::{saved_applications, stored};

/// No more slots are added to a pass once it has about this many bytes. This limits the pass's disk
/// space, and the memory for its keys.
const PASS_LEN: u64 = 1 << 30;

/// The result of one scan over a restore point's files.
#[derive(Clone)]
pub struct Survey {
    /// The slots of each pass, in order.
    pub(super) passes: Vec<Vec<SlotId>>,
    /// The number of records in these files that set a user's key. This is an upper bound on the
    /// restore point's keys.
    pub key_count_max: u64,
    /// The applications at the restore point.
    pub contents: Contents,
    /// The source code of the shared databases' function libraries.
    pub(super) libraries: Vec<Vec<u8>>,
}

impl Survey {
    /// Scans the files of a restore point.
    pub fn of(folder: &dyn Folder, plan: &Plan) -> io::Result<Self> {
        Self::with_pass_len(folder, plan, PASS_LEN)
    }

    /// Scans the files of a restore point, and plans passes of about `pass_len` bytes.
    pub fn with_pass_len(folder: &dyn Folder, plan: &Plan, pass_len: u64) -> io::Result<Self> {
        let mut lens: BTreeMap<SlotId, u64> = BTreeMap::new();
        let mut system: BTreeMap<Bytes, Record> = BTreeMap::new();
        let mut key_count_max = 0;
        for item in plan.replay(folder, &|_| true) {
            let (slot, records) = item.map_err(io::Error::other)?;
            for record in records {
                let value_len = record.value.as_ref().map_or(0, |value| value.len());
                *lens.entry(slot).or_default() +=
                    (Record::HEAD_LEN + record.key.len() + value_len) as u64;
                let is_users = record_names::users_key_in(&record.key).is_some();
                key_count_max += u64::from(is_users && record.value.is_some());
                if matches!(record_names::key_in(&record.key), Some((SYSTEM_DATABASE, _)))
                    && system.get(&record.key).is_none_or(|old| old.lsn <= record.lsn)
                {
                    system.insert(record.key.clone(), record);
                }
            }
        }
        let value_of = |key: &Vec<u8>| {
            let value =
                system.get(&*record_names::of_key(SYSTEM_DATABASE, key))?.value.as_deref()?;
            Some((key.clone(), value.to_vec()))
        };
        let values_of = |keys: &[Vec<u8>]| Ok(keys.iter().filter_map(value_of).collect());
        let contents = saved_applications::read(None, values_of).map_err(io::Error::other)?;
        let sources = |it: &Record| redis::functions::sources_in(&it.key, it.value.as_deref()?);
        let mut libraries = system.values().find_map(sources).unwrap_or_default();
        let plain = contents.plain.iter().map(|database| (*database, *database));
        libraries.extend(saved_applications::indexes(plain, values_of).map_err(io::Error::other)?);
        Ok(Self { passes: passes(lens, pass_len), key_count_max, contents, libraries })
    }
}

/// Divides slots into passes, given each slot's size in bytes.
fn passes(lens: BTreeMap<SlotId, u64>, pass_len: u64) -> Vec<Vec<SlotId>> {
    let mut passes: Vec<Vec<SlotId>> = Vec::new();
    let mut len = 0;
    for (slot, slot_len) in lens {
        match passes.last_mut().filter(|_| len < pass_len) {
            Some(pass) => pass.push(slot),
            None => {
                passes.push(vec![slot]);
                len = 0;
            }
        }
        len += slot_len;
    }
    passes
}

/// Builds a store with these `slots` of a restore point, in a new folder under `TMPDIR`. `slots`
/// must be sorted.
pub(super) fn build(
    folder: &dyn Folder,
    plan: &Plan,
    slots: &[SlotId],
    interrupt: &Interrupt,
) -> io::Result<TempDir> {
    build_live_at(plan.restore_point.time_ms(), folder, plan, slots, interrupt)
}

/// Builds a store like [`build`], but keeps all values that expire after `time_ms`.
pub(super) fn build_live_at(
    time_ms: u64,
    folder: &dyn Folder,
    plan: &Plan,
    slots: &[SlotId],
    interrupt: &Interrupt,
) -> io::Result<TempDir> {
    let failed = |error: &dyn std::fmt::Display| {
        let place = std::env::temp_dir();
        let place = place.display();
        io::Error::other(format!(
            "cannot build the restore point in {place}: {error}; TMPDIR names another place"
        ))
    };
    let is_wanted = |slot| slots.binary_search(&slot).is_ok();
    let replay = || {
        plan.replay(folder, &is_wanted).map(|item| {
            if interrupt.is_raised() {
                return Err(io::Error::other("interrupted"));
            }
            item.map_err(io::Error::other)
        })
    };

    let mut sieve = LiveRecordFinder::new(time_ms);
    for item in replay() {
        let (slot, records) = item?;
        for record in &records {
            sieve.add(slot, record).map_err(|error| failed(&error))?;
        }
    }
    let live = sieve.finish().map_err(|error| failed(&error))?;

    let mut builder = tempfile::Builder::new();
    builder.prefix("ringcask-moment-").permissions(Permissions::from_mode(0o700));
    let built = builder.tempdir().map_err(|error| failed(&error))?;
    let (store, _) = Store::open(built.path(), stored::config()).map_err(|error| failed(&error))?;
    let created: Vec<_> =
        slots.iter().filter_map(|slot| bitcask::SlotId::new(slot.index())).collect();
    store.create_slots(&created).map_err(|error| failed(&error))?;
    let mut indexes = 0..;
    for item in replay() {
        let (slot, mut records) = item?;
        records.retain(|_| indexes.next().is_some_and(|index| live.has(index)));
        apply(&store, slot, &records).map_err(|error| failed(&error))?;
    }
    store.close().map_err(|error| failed(&error))?;
    Ok(built)
}

fn apply(store: &Store, slot: SlotId, records: &[Record]) -> bitcask::Result<()> {
    let Some(slot) = bitcask::SlotId::new(slot.index()).filter(|_| !records.is_empty()) else {
        return Ok(());
    };
    let writes: Vec<_> = records.iter().map(|record| write_of(slot, record)).collect();
    store.publish(store.append(&writes)?);
    Ok(())
}

/// Returns the write that stores a history's record unchanged.
pub(super) fn write_of(slot: bitcask::SlotId, record: &Record) -> Write<'_> {
    let Record { lsn, key, value, expires_at_ms, .. } = record;
    let op = value.as_deref().map_or(Op::Delete, Op::Put);
    Write { slot, lsn: *lsn, key, op, expires_at_ms: *expires_at_ms, request: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_ends_with_the_slot_that_fills_it_r136() {
        let lens = SlotId::all().zip([9, 1, 30, 4, 5]).collect();
        let counts: Vec<_> = passes(lens, 10).iter().map(Vec::len).collect();
        assert_eq!(counts, [2, 1, 2]);
    }
}
