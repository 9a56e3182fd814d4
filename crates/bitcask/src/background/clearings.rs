//! Removes the keydir entries that a *clearing* has deleted. A clearing is a record that empties a
//! database (R50). In a large slot the entries are removed in the background, because all writes
//! wait while the clearing is published (R108).

use std::sync::PoisonError;

use crate::engine::Engine;
use crate::format::record_info::RecordInfo;
use crate::keydir::entry::Entry;
use crate::keydir::{ScanHash, Slot, Walk};
use crate::slot_id::SlotId;

impl Engine {
    /// Applies a database's new clearing to the locked slot. Returns the entries that were removed
    /// at once.
    #[cold]
    pub(crate) fn clear(&self, slot: &mut Slot, info: &RecordInfo<'_>, database: u8) -> Vec<Entry> {
        self.note_clearing(info.generation.slot(), info.entry.lsn);
        slot.table.clear(database, info.entry.lsn);
        if slot.table.after(ScanHash::FIRST).is_none() {
            return slot.table.remove_cleared(ScanHash::FIRST, self.keydir.hasher());
        }
        let mut slots = self.cleared_slots.lock().unwrap_or_else(PoisonError::into_inner);
        slots.insert(info.generation.slot());
        self.background.wake();
        Vec::new()
    }

    /// Removes the cleared entries of all slots.
    pub(crate) fn remove_cleared(&self) {
        let next = || self.cleared_slots.lock().unwrap_or_else(PoisonError::into_inner).pop_first();
        while let Some(slot) = next() {
            self.remove_cleared_in(slot);
        }
    }

    /// Removes the cleared entries of one slot, and counts their records as dead.
    pub(crate) fn remove_cleared_in(&self, slot: SlotId) {
        let keydir = &self.keydir;
        let mut walk = Walk::new(slot);
        while let Some((mut locked, at)) = walk.step(keydir) {
            let removed = locked.table.remove_cleared(at, keydir.hasher());
            if walk.next.is_none() {
                locked.table.join_if_small(keydir.part_count_max, keydir.hasher());
            }
            drop(locked);
            self.count_dead(removed);
        }
    }
}
