//! The lock tables of all slots, arranged so that slots without transactions cost nothing. Only a
//! slot with a transaction has a lock table. A step finds its table by the slot's number, and an
//! iteration visits only the slots that have a table.

use super::lock_table::LockTable;
use crate::map::slot_set::SlotSet;
use crate::types::SlotId;

#[derive(Debug, Default)]
pub(super) struct LockTables {
    by_slot: Vec<Option<Box<LockTable>>>,
    slots: SlotSet,
    count: usize,
}

impl LockTables {
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the slots that have a table.
    pub(super) fn slots(&self) -> &SlotSet {
        &self.slots
    }

    pub(super) fn get(&self, slot: &SlotId) -> Option<&LockTable> {
        self.by_slot.get(usize::from(slot.index()))?.as_deref()
    }

    pub(super) fn get_mut(&mut self, slot: &SlotId) -> Option<&mut LockTable> {
        self.by_slot.get_mut(usize::from(slot.index()))?.as_deref_mut()
    }

    /// Returns a slot's table, which is new if the slot had none.
    pub(super) fn get_or_add(&mut self, slot: SlotId) -> &mut LockTable {
        let index = usize::from(slot.index());
        if self.by_slot.len() <= index {
            self.by_slot.resize_with(index + 1, || None);
        }
        let Some(table) = self.by_slot.get_mut(index) else { unreachable!("it was just added") };
        table.get_or_insert_with(|| {
            self.slots.insert(slot);
            self.count += 1;
            Box::default()
        })
    }

    pub(super) fn remove(&mut self, slot: &SlotId) -> Option<Box<LockTable>> {
        let table = self.by_slot.get_mut(usize::from(slot.index()))?.take()?;
        self.slots.remove(*slot);
        self.count -= 1;
        Some(table)
    }

    pub(super) fn remove_empty(&mut self) {
        let empty = self.iter().filter(|(_, table)| table.is_empty()).map(|(slot, _)| slot);
        for slot in empty.collect::<Vec<_>>() {
            self.remove(&slot);
        }
    }

    /// Returns the tables in the order of their slots.
    pub(super) fn iter(&self) -> impl Iterator<Item = (SlotId, &LockTable)> {
        self.slots.iter().take(self.count).filter_map(|slot| Some((slot, self.get(&slot)?)))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (SlotId, &mut LockTable)> {
        let mut rest = self.by_slot.iter_mut();
        let mut next_index = 0;
        self.slots.iter().take(self.count).filter_map(move |slot| {
            let table = rest.nth(usize::from(slot.index() - next_index))?;
            next_index = slot.index() + 1;
            Some((slot, table.as_deref_mut()?))
        })
    }
}
