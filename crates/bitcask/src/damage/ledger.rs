//! Lists the unreadable records that the keydir points to, and the damage reports to be logged.
//!
//! A record is listed by its name (lsn and key), because its location changes when it is published
//! or merged. The record leaves the list when it is repaired, or when the keydir no longer points
//! to it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::engine::Engine;
use crate::error::Error;
use crate::format::file_id::FileId;
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::slot_id::{Generation, SlotId};

/// A record's lsn and key, which name it in its slot.
pub type RecordName = (Lsn, Vec<u8>);

/// A report about damage, for the operator's log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finding {
    /// A key's record cannot be read.
    Record {
        /// The key's slot.
        slot: SlotId,
        /// The key.
        key: Vec<u8>,
        /// The file, the offset, and what is wrong there.
        cause: String,
    },
    /// A file contains corrupted bytes.
    Bytes {
        /// The file.
        path: PathBuf,
        /// Where the damage begins.
        offset: u64,
        /// How many bytes are damaged.
        len: u64,
    },
    /// A damaged file was removed, or was rewritten from memory or from other files.
    Removed(PathBuf),
}

/// How much damage a store has, and has had since it was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DamageCounts {
    /// Records that are known to be unreadable now.
    pub record_count: usize,
    /// Data files with damaged bytes.
    pub file_count: usize,
    /// Damaged data files without a hint file. Recovery could not tell which records they lost.
    pub unhinted_file_count: usize,
    /// Whether the store has *unnamed* damage: records may be missing, and their keys are unknown.
    pub has_unnamed: bool,
    /// Damaged files that were found.
    pub found_count: u64,
    /// Records that were repaired.
    pub repaired_count: u64,
}

/// A store's record of its known damage.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    lists: Mutex<Lists>,
    /// Whether the background work inspects damaged files, and removes them.
    pub(crate) is_tended: AtomicBool,
    /// Whether recovery has found unnamed damage (lost records whose keys are unknown), and the
    /// store has not since been compared with another copy.
    pub(crate) has_unnamed: AtomicBool,
    /// Whether the folder has the marker file that makes the next recovery set `has_unnamed`.
    pub(crate) has_marker: AtomicBool,
    pub(crate) found_count: AtomicU64,
    pub(crate) repaired_count: AtomicU64,
    /// Each open snapshot holds a clone of this `Arc`, so its reference count shows whether
    /// snapshots exist. No damaged file is removed while one does.
    pub(crate) snapshots: Arc<()>,
}

#[derive(Debug, Default)]
pub(super) struct Lists {
    records: BTreeMap<SlotId, DamagedSlot>,
    /// The damaged bytes of the files that have been inspected.
    pub(super) inspected: BTreeMap<FileId, Vec<Range<u64>>>,
    /// The file, offset and length of the unnamed damage that recovery found in sealed files.
    pub(super) unnamed: BTreeSet<(FileId, u64, u64)>,
    pub(super) findings: Vec<Finding>,
}

#[derive(Debug)]
struct DamagedSlot {
    generation: Generation,
    names: BTreeSet<RecordName>,
}

/// A damaged record, with its current location.
#[derive(Debug)]
pub(crate) struct DamagedRecord {
    pub(crate) generation: Generation,
    pub(crate) key: Vec<u8>,
    pub(crate) entry: Entry,
}

impl Ledger {
    /// Locks the lists. Lock order: the lists, then a slot. The caller must not already hold a
    /// slot's lock.
    pub(super) fn lock(&self) -> MutexGuard<'_, Lists> {
        self.lists.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records unnamed damage: a damaged range of a sealed file, whose records no hint file lists.
    pub(crate) fn note_unnamed(&self, file: FileId, offset: u64, len: u64) {
        self.has_unnamed.store(true, Ordering::Release);
        self.lock().unnamed.insert((file, offset, len));
    }

    pub(crate) fn report(&self, finding: Finding) {
        self.lock().findings.push(finding);
    }

    pub(crate) fn take_findings(&self) -> Vec<Finding> {
        std::mem::take(&mut self.lock().findings)
    }

    pub(crate) fn slots(&self) -> Vec<SlotId> {
        self.lock().records.keys().copied().collect()
    }

    pub(crate) fn count_in(&self, slot: SlotId) -> usize {
        self.lock().records.get(&slot).map_or(0, |damaged| damaged.names.len())
    }

    pub(crate) fn count(&self) -> usize {
        self.lock().records.values().map(|damaged| damaged.names.len()).sum()
    }

    /// Lists a record as damaged. Returns `false` if it was listed already.
    pub(super) fn insert(
        &self,
        generation: Generation,
        lsn: Lsn,
        key: &[u8],
        cause: &Error,
    ) -> bool {
        let slot = generation.slot();
        let empty = || DamagedSlot { generation, names: BTreeSet::new() };
        let mut lists = self.lock();
        let damaged = lists.records.entry(slot).or_insert_with(empty);
        if damaged.generation != generation {
            *damaged = empty();
        }
        let is_new = damaged.names.insert((lsn, key.to_vec()));
        if is_new {
            let cause = cause.to_string();
            lists.findings.push(Finding::Record { slot, key: key.to_vec(), cause });
        }
        is_new
    }

    /// Takes a record off the list. Returns whether it was listed.
    pub(super) fn remove(&self, slot: SlotId, name: &RecordName) -> bool {
        let mut lists = self.lock();
        let Some(damaged) = lists.records.get_mut(&slot) else { return false };
        let was_listed = damaged.names.remove(name);
        if damaged.names.is_empty() {
            lists.records.remove(&slot);
        }
        was_listed
    }

    fn first_after(
        &self,
        slot: SlotId,
        after: Bound<&RecordName>,
    ) -> Option<(Generation, RecordName)> {
        let lists = self.lock();
        let damaged = lists.records.get(&slot)?;
        let name = damaged.names.range::<RecordName, _>((after, Bound::Unbounded)).next()?;
        Some((damaged.generation, name.clone()))
    }
}

impl Engine {
    /// Lists a record whose read has failed, and marks its file for inspection.
    #[cold]
    pub(crate) fn note_unreadable(
        &self,
        generation: Generation,
        key: &[u8],
        entry: &Entry,
        cause: &Error,
    ) {
        // The record may have been repaired during the read.
        let is_current =
            self.place_of(generation, entry.lsn, key).is_some_and(|it| it.is_at(entry));
        if is_current && self.damage.insert(generation, entry.lsn, key, cause) {
            self.files.with(entry.file, |file| file.note_suspect());
        }
    }

    /// Returns the location of a pending or published record, if the keydir still points to it.
    pub(crate) fn place_of(&self, generation: Generation, lsn: Lsn, key: &[u8]) -> Option<Entry> {
        let slot = self.keydir.lock_current(generation)?;
        let pending = slot.pending.find(lsn, key).map(|pending| pending.entry);
        pending.or_else(|| slot.table.find(self.keydir.hash(key), key).filter(|it| it.lsn == lsn))
    }

    /// Returns the slot's next damaged record after the name `after`. Records that the keydir no
    /// longer points to are dropped from the list on the way.
    pub(crate) fn next_damaged(
        &self,
        slot: SlotId,
        after: Option<&RecordName>,
    ) -> Option<DamagedRecord> {
        loop {
            let after = after.map_or(Bound::Unbounded, Bound::Excluded);
            let (generation, name) = self.damage.first_after(slot, after)?;
            match self.place_of(generation, name.0, &name.1) {
                Some(entry) => return Some(DamagedRecord { generation, key: name.1, entry }),
                None => drop(self.damage.remove(slot, &name)),
            }
        }
    }

    /// Returns all damaged records.
    pub(crate) fn damaged_records(&self) -> impl Iterator<Item = DamagedRecord> {
        self.damage.slots().into_iter().flat_map(move |slot| {
            let mut last = None;
            std::iter::from_fn(move || {
                let record = self.next_damaged(slot, last.as_ref())?;
                last = Some((record.entry.lsn, record.key.clone()));
                Some(record)
            })
        })
    }

    pub(crate) fn damage_counts(&self) -> DamageCounts {
        let mut files = self.files.all();
        files.retain(|file| file.is_damaged());
        DamageCounts {
            record_count: self.damage.count(),
            file_count: files.len(),
            unhinted_file_count: files.iter().filter(|file| !file.has_hint()).count(),
            has_unnamed: self.damage.has_unnamed.load(Ordering::Acquire),
            found_count: self.damage.found_count.load(Ordering::Relaxed),
            repaired_count: self.damage.repaired_count.load(Ordering::Relaxed),
        }
    }
}
