//! Reads a slot's records for the recorder of a history (a continuous backup) (R130). An
//! *increment* holds the changes up to a snapshot, and needs the records as they were at that
//! snapshot. A *base* is a full copy.
//!
//! A read has two steps. The first *chooses* entries under the slot's lock, and opens their files.
//! The second reads the records and takes no lock, so it may run at a low priority.

use std::thread;

use super::Store;
use crate::append::kept::{KeptRange, Located};
use crate::engine::read_in;
use crate::error::{Error, Result};
use crate::keydir::{Changed, ORDERED_PART_COUNT_MAX, Slot, Table};
use crate::lsn::Lsn;
use crate::slot_id::{Generation, SlotId};
use crate::slot_records::{ORDERING_PAUSE, Record, record_of};

/// The approximate limit on the entries that are examined per acquisition of the slot's lock.
const CHOSEN_COUNT_MAX: usize = 4096;

/// A request for the records of a slot whose lsns are above `above`, and up to `upto`.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    /// The slot.
    pub slot: SlotId,
    /// The reader already has the records up to this lsn.
    pub above: Lsn,
    /// A commit point of the slot.
    pub upto: Lsn,
    /// The id of the increment's snapshot. `None` for a base.
    pub moment: Option<u64>,
    /// The approximate limit on the bytes of records.
    pub len_max: usize,
}

/// The first entries of a wanted range, in lsn order.
#[derive(Debug)]
pub struct Chosen {
    generation: Generation,
    entries: Vec<(Vec<u8>, Located)>,
    /// The lsn up to which the entries are complete.
    pub upto: Lsn,
    /// The bytes of the entries' records.
    pub len: usize,
    /// The slot's tombstone floor when the entries were chosen.
    pub tombstone_floor: Lsn,
    /// Whether the entries match the snapshot exactly. If not, replaced entries may be missing.
    pub is_exact: bool,
    /// How many entries were examined, for an increment.
    pub visited_count: usize,
}

impl Store {
    /// Begins a snapshot, and ends the previous one. When a write replaces an entry that the
    /// snapshot needs, the old entry is kept, in up to `len_max` bytes of memory.
    pub fn begin_moment(&self, id: u64, ranges: &[KeptRange], len_max: usize) {
        self.engine.keeper.begin(id, ranges, len_max);
    }

    /// Ends the current snapshot, and frees its kept entries.
    pub fn end_moment(&self) {
        self.engine.keeper.begin(0, &[], 0);
    }

    /// Tracks a slot's changes above a recorder's `position` from now on. `None` stops the
    /// tracking.
    pub fn follow_changes(&self, slot: SlotId, position: Option<Lsn>) {
        self.engine.keydir.lock(slot).change_memory(|locked| {
            if locked.generation.is_some() {
                locked.table.follow_changes(position);
            }
        });
    }

    /// Returns a number that changes whenever the slot is dropped or created.
    #[must_use]
    pub fn generation_of(&self, slot: SlotId) -> Option<u64> {
        self.engine.keydir.generation(slot).map(|generation| generation.life().into())
    }

    /// Chooses the first entries of a range.
    ///
    /// # Errors
    /// `NoSlot` if the store does not have the slot, or has not published all its records up to the
    /// range's end.
    pub fn choose(&self, wanted: &Wanted) -> Result<Chosen> {
        let Wanted { slot, above, upto, moment, len_max } = *wanted;
        let engine = &self.engine;
        let mut visited_count = 0;
        loop {
            let (generation, mut locked) = engine.keydir.lock_living(slot)?;
            if !has_published(&locked, upto) {
                return Err(Error::NoSlot { slot });
            }
            let found = locked.change_memory(|locked| {
                first_entries(&mut locked.table, wanted, &mut visited_count)
            });
            let Some(mut changed) = found else {
                drop(locked);
                thread::sleep(ORDERING_PAUSE);
                continue;
            };
            let kept =
                moment.and_then(|id| engine.keeper.take(id, slot, above, &mut changed, len_max));
            let is_exact = kept.is_some();
            let mut entries = kept.unwrap_or_default();
            if mutant!("a kept entry whose file is merged away") {
                entries.retain(|(_, kept)| engine.files.get(kept.entry.file).is_some());
            }
            let current = changed.entries.into_iter();
            entries.extend(current.map(|(key, entry)| (key, engine.locate(entry))));
            let tombstone_floor = locked.tombstone_floor;
            drop(locked);
            entries.sort_by_key(|(_, located)| located.entry.lsn);
            return Ok(Chosen {
                generation,
                upto: changed.upto,
                len: entries.iter().map(|(_, located)| located.entry.record_len as usize).sum(),
                entries,
                tombstone_floor,
                is_exact,
                visited_count: visited_count + changed.visited_count,
            });
        }
    }

    /// Reads the chosen records whose keys are wanted.
    ///
    /// # Errors
    /// A record is damaged or cannot be read. The store then lists it for repair.
    pub fn read_chosen(
        &self,
        chosen: &Chosen,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Vec<Record>> {
        let mut buf = Vec::new();
        let wanted = chosen.entries.iter().filter(|(key, _)| is_wanted(key));
        wanted.map(|(key, it)| self.read_located(chosen.generation, key, it, &mut buf)).collect()
    }

    /// Returns the value that an internal key, such as a vote, had in the snapshot `id`.
    ///
    /// # Errors
    /// `NoSlot` if the snapshot is incomplete. Also fails if the record is damaged or cannot be
    /// read.
    pub fn internal_value_at(&self, id: u64, slot: SlotId, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let engine = &self.engine;
        let (generation, locked) = engine.keydir.lock_living(slot)?;
        let newest = locked.table.find(engine.keydir.hash(key), key).map(|it| engine.locate(it));
        let found = engine.keeper.internal(id, slot, key, newest).ok_or(Error::NoSlot { slot })?;
        drop(locked);
        let Some(located) = found else { return Ok(None) };
        Ok(self.read_located(generation, key, &located, &mut Vec::new())?.value)
    }

    fn read_located(
        &self,
        generation: Generation,
        key: &[u8],
        Located { entry, file }: &Located,
        buf: &mut Vec<u8>,
    ) -> Result<Record> {
        let engine = &self.engine;
        if entry.is_tombstone {
            let lsn = entry.lsn;
            return Ok(Record {
                key: key.to_vec(),
                lsn,
                value: None,
                expires_at_ms: None,
                request: None,
            });
        }
        let file = file.as_ref().ok_or_else(|| Error::Missing {
            path: engine.disk.path().join(entry.file.data_name()),
            what: "the data file of a record is gone",
        })?;
        read_in(file, entry, buf)
            .and_then(|(head, value)| record_of(engine, key, entry, &head, value))
            .inspect_err(|cause| engine.note_unreadable(generation, key, entry, cause))
    }
}

/// Returns whether a slot has published all its records up to an lsn.
fn has_published(slot: &Slot, upto: Lsn) -> bool {
    slot.commit_point.is_none_or(|point| point.noted >= upto)
        && slot.pending.lowest().is_none_or(|lowest| lowest > upto)
}

/// Returns a table's first entries of a range, or `None` if more parts must be sorted first.
fn first_entries(table: &mut Table, wanted: &Wanted, visited_count: &mut usize) -> Option<Changed> {
    let Wanted { above, upto, len_max, .. } = *wanted;
    if wanted.moment.is_some() {
        if !table.prepare_changes(above, ORDERED_PART_COUNT_MAX, visited_count) {
            return None;
        }
        return Some(table.changed(above, upto, CHOSEN_COUNT_MAX, len_max));
    }
    // A base is read like a learner's copy of the slot, through sorted lists of limited size.
    if !table.prepare_order(above, ORDERED_PART_COUNT_MAX) {
        return None;
    }
    let limits = (CHOSEN_COUNT_MAX, len_max);
    let mut entries = table.lowest_above_within(above, limits, ORDERED_PART_COUNT_MAX);
    let upto = entries.last().map_or(upto, |(_, last)| last.lsn.min(upto));
    entries.retain(|(_, entry)| entry.lsn <= upto);
    Some(Changed { entries, upto, visited_count: 0 })
}
