//! Creates and drops slots, and raises their *floors*: the lsns below which a slot may forget its
//! tombstones and its remembered requests.

use std::sync::PoisonError;

use crate::error::{Error, Result};
use crate::format::manifest::{Edit, Manifest};
use crate::keydir::{CommitPoint, Slot};
use crate::lsn::Lsn;
use crate::slot_id::{Generation, SlotId};
use crate::store::Store;

impl Store {
    /// Returns whether the store has the slot.
    #[must_use]
    pub fn has_slot(&self, slot: SlotId) -> bool {
        self.engine.keydir.generation(slot).is_some()
    }

    /// Durably creates those of `slots` that the store does not have. They are empty, and have no
    /// commit point, since only this server has them.
    ///
    /// # Errors
    /// `Full`, `Poisoned`, `Closed`: nothing was done. `Io`.
    pub fn create_slots(&self, slots: &[SlotId]) -> Result<()> {
        self.create(slots, None)
    }

    /// Creates missing slots as [`create_slots`](Self::create_slots) does, but as replicated slots,
    /// with the commit point `Lsn(0)`. Existing slots are unchanged.
    ///
    /// # Errors
    /// As [`create_slots`](Self::create_slots).
    pub fn create_copies(&self, slots: &[SlotId]) -> Result<()> {
        self.create(slots, Some(Lsn(0)))
    }

    fn create(&self, slots: &[SlotId], commit_point: Option<Lsn>) -> Result<()> {
        self.engine.health.check()?;
        let mut manifest = self.engine.lock_manifest();
        let generations: Vec<_> = slots
            .iter()
            .filter(|slot| !self.has_slot(**slot))
            .map(|slot| {
                let last = manifest.state.slots.get(slot);
                Generation::new(*slot, last.map_or(0, |state| state.generation.life()) + 1)
            })
            .collect();
        let mut edits: Vec<_> = generations.iter().map(|new| Edit::SlotCreated(*new)).collect();
        if edits.is_empty() {
            return Ok(());
        }
        if let Some(lsn) = commit_point {
            let points = generations.iter().map(|generation| (*generation, lsn));
            edits.push(Edit::CommitPoints(points.collect()));
        }
        self.edit(&mut manifest, &edits)?;
        for generation in generations {
            *self.engine.keydir.lock(generation.slot()) = Slot {
                generation: Some(generation),
                commit_point: commit_point.map(CommitPoint::kept),
                ..Slot::default()
            };
        }
        Ok(())
    }

    fn edit(&self, manifest: &mut Manifest, edits: &[Edit]) -> Result<()> {
        self.engine.health.poison_on_failure(manifest.commit(edits))
    }

    /// Records edits that are about to take effect. Writes them durably now if `manifest` is given,
    /// and defers them otherwise.
    fn note(&self, manifest: Option<&mut Manifest>, edits: Vec<Edit>) -> Result<()> {
        if let Some(manifest) = manifest {
            return self.edit(manifest, &edits);
        }
        self.engine.deferred_edits.push(edits);
        self.engine.background.note_commit_points();
        Ok(())
    }

    /// Drops the slot with all its records, requests and its commit point. This is durable and takes constant time (R6). If the
    /// slot is created again, it is empty.
    ///
    /// # Errors
    /// `NoSlot`, `Full`, `Poisoned`, `Closed`: nothing was done. `Io`.
    pub fn drop_slot(&self, slot: SlotId) -> Result<()> {
        self.drop_slots(&[slot])
    }

    /// Drops all `slots` atomically, each as `drop_slot` does. No slot may be listed twice.
    ///
    /// # Errors
    /// As [`drop_slot`](Self::drop_slot).
    pub fn drop_slots(&self, slots: &[SlotId]) -> Result<()> {
        self.drop_with(Some(&mut self.engine.lock_manifest()), slots)
    }

    /// Drops the slots at once, without waiting for the disk. The drop becomes durable with the
    /// manifest's next edit (a created slot, a merge or a stored commit point), or after about a
    /// second. After a crash before that, the slots are back unchanged.
    ///
    /// # Errors
    /// `NoSlot`, `Poisoned`, `Closed`: nothing was done.
    pub fn drop_slots_later(&self, slots: &[SlotId]) -> Result<()> {
        self.drop_with(None, slots)
    }

    fn drop_with(&self, manifest: Option<&mut Manifest>, slots: &[SlotId]) -> Result<()> {
        self.engine.health.check()?;
        let living = |slot: &SlotId| {
            let generation = self.engine.keydir.generation(*slot);
            generation.map(Edit::SlotDropped).ok_or(Error::NoSlot { slot: *slot })
        };
        let edits = slots.iter().map(living).collect::<Result<Vec<_>>>()?;
        if edits.is_empty() {
            return Ok(());
        }
        self.note(manifest, edits)?;
        for slot in slots {
            self.engine.keeper.give_up(*slot);
            let dropped = std::mem::take(&mut *self.engine.keydir.lock(*slot));
            self.engine.dropped_slots.lock().unwrap_or_else(PoisonError::into_inner).push(dropped);
            if let Some(observer) = self.engine.observer.get() {
                observer.dropped(*slot);
            }
        }
        self.engine.background.wake();
        Ok(())
    }

    /// Promises that no more records below these lsns will arrive in the slots, and that all
    /// appended ones are published. Tombstones below a floor may then be removed once no file has
    /// an older value of their keys (R5). A floor never falls.
    ///
    /// # Errors
    /// `NoSlot`, `Full`, `Poisoned`, `Closed`: nothing was done. `Io`.
    pub fn set_tombstone_floors(&self, floors: &[(SlotId, Lsn)]) -> Result<()> {
        self.raise_tombstone_floors(Some(&mut self.engine.lock_manifest()), floors)
    }

    /// Like `set_tombstone_floors`, but the floors become durable [later](Self::drop_slots_later).
    ///
    /// # Errors
    /// `NoSlot`, `Poisoned`, `Closed`: nothing was done.
    pub fn set_tombstone_floors_later(&self, floors: &[(SlotId, Lsn)]) -> Result<()> {
        self.raise_tombstone_floors(None, floors)
    }

    fn raise_tombstone_floors(
        &self,
        manifest: Option<&mut Manifest>,
        floors: &[(SlotId, Lsn)],
    ) -> Result<()> {
        self.engine.health.check()?;
        let risen = self.risen(floors, |slot| slot.tombstone_floor)?;
        let edits: Vec<_> =
            risen.iter().map(|(slot, floor)| Edit::TombstoneFloor(*slot, *floor)).collect();
        if edits.is_empty() {
            return Ok(());
        }
        self.note(manifest, edits)?;
        for (generation, floor) in risen {
            if let Some(mut slot) = self.engine.keydir.lock_current(generation) {
                slot.tombstone_floor = slot.tombstone_floor.max(floor);
            }
        }
        Ok(())
    }

    /// Forgets the clients' requests below these lsns, now and at every recovery (R24); see
    /// [`requests`](Self::requests). A floor never falls.
    ///
    /// # Errors
    /// `NoSlot`, `Full`, `Poisoned`, `Closed`: nothing was done. `Io`.
    pub fn set_request_floors(&self, floors: &[(SlotId, Lsn)]) -> Result<()> {
        self.raise_request_floors(Some(&mut self.engine.lock_manifest()), floors)
    }

    /// Like `set_request_floors`, but the floors become durable [later](Self::drop_slots_later).
    ///
    /// # Errors
    /// `NoSlot`, `Poisoned`, `Closed`: nothing was done.
    pub fn set_request_floors_later(&self, floors: &[(SlotId, Lsn)]) -> Result<()> {
        self.raise_request_floors(None, floors)
    }

    fn raise_request_floors(
        &self,
        manifest: Option<&mut Manifest>,
        floors: &[(SlotId, Lsn)],
    ) -> Result<()> {
        self.engine.health.check()?;
        let risen = self.risen(floors, |slot| slot.requests.floor())?;
        if risen.is_empty() {
            return Ok(());
        }
        self.note(manifest, vec![Edit::RequestFloors(risen.clone())])?;
        for (generation, floor) in risen {
            if let Some(mut slot) = self.engine.keydir.lock_current(generation) {
                let freed_in = slot.requests.raise_floor(floor);
                drop(slot);
                freed_in.into_iter().for_each(|file| self.engine.count_dead_request(Some(file)));
            }
        }
        Ok(())
    }

    /// Returns those of `floors` that are above their slots' current floors.
    fn risen(
        &self,
        floors: &[(SlotId, Lsn)],
        floor_of: impl Fn(&Slot) -> Lsn,
    ) -> Result<Vec<(Generation, Lsn)>> {
        let mut risen = Vec::new();
        for (slot, floor) in floors {
            let (generation, locked) = self.engine.keydir.lock_living(*slot)?;
            if *floor > floor_of(&locked) {
                risen.push((generation, *floor));
            }
        }
        Ok(risen)
    }
}
