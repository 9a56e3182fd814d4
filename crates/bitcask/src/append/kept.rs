//! Preserves a snapshot for a history's recorder: keeps the entries that later writes replace,
//! until the recorder has read them (R130).
//!
//! A kept entry holds its data file open, so its record stays readable after a merge. A store keeps
//! entries for one snapshot at a time. Lock order: a slot's lock comes before the lock here.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::engine::Engine;
use crate::format::data_file::DataFile;
use crate::keydir::Changed;
use crate::keydir::entry::Entry;
use crate::lsn::Lsn;
use crate::reserved::Space;
use crate::slot_id::SlotId;

/// The approximate memory that a kept entry takes besides its key, in bytes.
const KEPT_ENTRY_LEN: usize = 128;

/// The range of a slot's records that a snapshot needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptRange {
    /// The slot.
    pub slot: SlotId,
    /// The recorder already has the records up to this lsn.
    pub above: Lsn,
    /// The slot's commit point at the time of the snapshot.
    pub upto: Lsn,
    /// Whether the snapshot also needs internal records of any age, such as votes.
    pub has_votes: bool,
}

/// An entry with its open file. The file is `None` only if the record is lost.
#[derive(Clone, Debug)]
pub(crate) struct Located {
    pub(crate) entry: Entry,
    pub(crate) file: Option<Arc<DataFile>>,
}

/// Holds the replaced entries that a store's current snapshot needs.
#[derive(Debug, Default)]
pub(crate) struct Keeper {
    /// Whether a snapshot is being kept. If not, writes skip the lock.
    is_keeping: AtomicBool,
    moment: Mutex<KeptSnapshot>,
}

/// The entries kept for one snapshot. The snapshot is incomplete for a slot that is missing here.
#[derive(Debug, Default)]
struct KeptSnapshot {
    id: u64,
    len: usize,
    len_max: usize,
    slots: BTreeMap<SlotId, KeptSlot>,
}

#[derive(Debug)]
struct KeptSlot {
    /// The needed range. Its lower end rises as the recorder reads.
    range: KeptRange,
    entries: BTreeMap<(Lsn, Vec<u8>), Located>,
    internal: BTreeMap<Vec<u8>, Located>,
}

impl Keeper {
    fn lock(&self) -> MutexGuard<'_, KeptSnapshot> {
        self.moment.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    pub(crate) fn is_keeping(&self) -> bool {
        self.is_keeping.load(Ordering::Acquire)
    }

    /// Ends the previous snapshot, and begins one for `ranges`. Takes no slot's lock.
    pub(crate) fn begin(&self, id: u64, ranges: &[KeptRange], len_max: usize) {
        let kept = |range: &KeptRange| {
            let slot =
                KeptSlot { range: *range, entries: BTreeMap::new(), internal: BTreeMap::new() };
            (range.slot, slot)
        };
        let mut moment = self.lock();
        *moment = KeptSnapshot { id, len: 0, len_max, slots: ranges.iter().map(kept).collect() };
        self.is_keeping.store(!ranges.is_empty(), Ordering::Release);
    }

    /// Marks the snapshot as incomplete for `slot`. Called when the slot loses all its entries at
    /// once.
    pub(crate) fn give_up(&self, slot: SlotId) {
        if self.is_keeping() {
            self.lock().slots.remove(&slot);
        }
    }

    /// Removes and returns the kept entries with lsns above `above`, up to `changed.upto`. If their
    /// records exceed `len_max` bytes, shortens the range of `changed` to match. Returns `None` if
    /// the snapshot is incomplete.
    pub(crate) fn take(
        &self,
        id: u64,
        slot: SlotId,
        above: Lsn,
        changed: &mut Changed,
        len_max: usize,
    ) -> Option<Vec<(Vec<u8>, Located)>> {
        let mut guard = self.lock();
        let moment = &mut *guard;
        let kept = moment.slots.get_mut(&slot).filter(|_| moment.id == id)?;
        if above < kept.range.above || changed.upto > kept.range.upto {
            return None;
        }
        let mut taken: Vec<(Vec<u8>, Located)> = Vec::new();
        let mut len = 0;
        while let Some(first) = kept.entries.first_entry().filter(|it| it.key().0 <= changed.upto) {
            let last = taken.last().map(|(_, last)| last.entry.lsn);
            if let Some(last) = last.filter(|last| len >= len_max && *last < first.key().0) {
                changed.upto = last;
                changed.entries.retain(|(_, entry)| entry.lsn <= last);
                break;
            }
            let ((lsn, key), located) = first.remove_entry();
            moment.len -= KEPT_ENTRY_LEN + key.len();
            if lsn > above {
                len += located.entry.record_len as usize;
                taken.push((key, located));
            }
        }
        kept.range.above = changed.upto;
        Some(taken)
    }

    /// Returns the entry that an internal key had in snapshot `id`, given the key's `newest` entry.
    /// The outer `None` means that the snapshot is incomplete.
    pub(crate) fn internal(
        &self,
        id: u64,
        slot: SlotId,
        key: &[u8],
        newest: Option<Located>,
    ) -> Option<Option<Located>> {
        let moment = self.lock();
        let kept = moment.slots.get(&slot).filter(|it| moment.id == id && it.range.has_votes)?;
        Some(
            kept.internal.get(key).cloned().or(newest.filter(|it| it.entry.lsn <= kept.range.upto)),
        )
    }
}

impl Engine {
    /// Returns an entry with its file. The caller holds the slot's lock, so no merge moves the
    /// record.
    pub(crate) fn locate(&self, entry: Entry) -> Located {
        Located { entry, file: self.files.get(entry.file) }
    }

    /// Keeps a key's `old` entry, which the record at `lsn` has replaced, if the snapshot needs it.
    /// The caller holds the slot's lock.
    #[cold]
    pub(crate) fn keep_replaced(&self, slot: SlotId, key: &[u8], old: Entry, lsn: Lsn) {
        let mut guard = self.keeper.lock();
        let moment = &mut *guard;
        let Some(kept) = moment.slots.get_mut(&slot) else { return };
        let KeptRange { above, upto, has_votes, .. } = kept.range;
        if old.lsn > upto || lsn <= upto || mutant!("a replaced entry not kept") {
            return;
        }
        if old.lsn > above {
            kept.entries.insert((old.lsn, key.to_vec()), self.locate(old));
            moment.len += KEPT_ENTRY_LEN + key.len();
        }
        if has_votes && old.space == Space::Internal {
            kept.internal.insert(key.to_vec(), self.locate(old));
            moment.len += KEPT_ENTRY_LEN + key.len();
        }
        if moment.len > moment.len_max {
            if mutant!("a moment that survives a full list") {
                kept.entries.clear();
            } else {
                moment.slots.clear();
            }
        }
    }

    /// Marks the snapshot as incomplete for `slot`, if the record at `lsn`, which clears the slot's
    /// keys, has deleted entries that the snapshot may still need.
    #[cold]
    pub(crate) fn note_clearing(&self, slot: SlotId, lsn: Lsn) {
        let mut moment = self.keeper.lock();
        let is_needed =
            |kept: &KeptSlot| kept.range.above < kept.range.upto && kept.range.upto < lsn;
        if moment.slots.get(&slot).is_some_and(is_needed)
            && !mutant!("a moment that survives a clearing")
        {
            moment.slots.remove(&slot);
        }
    }
}
