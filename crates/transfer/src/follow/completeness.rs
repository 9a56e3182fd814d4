//! Checks at the start and end of a migration, by replication or by events, that nothing in the
//! source's inventory is left behind (R113). Anything that would be left behind is a *gap*.

use terminal::exit_status::complain;

use super::libraries;
use crate::inventory::Inventory;
use crate::inventory::gaps::{Gap, Kind};
use crate::inventory::present::{OwnedByMigration, Present};
use crate::migrations::stop::Stop;
use crate::writer::target::Target;

/// The source's inventory, compared with the target's contents.
pub(super) struct Completeness<'a> {
    inventory: &'a Inventory,
    pub(super) present: Present,
    /// What the migration would leave behind.
    pub(super) gaps: Vec<Gap>,
}

impl<'a> Completeness<'a> {
    /// Compares the inventory with the target, for a migration by events.
    pub(super) fn of(inventory: &'a Inventory, target: &mut Target) -> Result<Self, Stop> {
        let present = target.retry(|connection| Present::read(connection, inventory))?;
        let events = target.checkpoint.as_ref().and_then(|stored| stored.events.as_ref());
        let indexes = events.map(|state| state.indexes.clone()).unwrap_or_default();
        let gaps = inventory
            .gaps(&present, &OwnedByMigration { libraries: libraries::own(target), indexes });
        Ok(Self { inventory, present, gaps })
    }

    /// Compares the inventory with the target, for a migration by replication. Replication delivers
    /// the libraries even if the source's user may not read them.
    pub(super) fn of_replica(inventory: &'a Inventory, target: &mut Target) -> Result<Self, Stop> {
        let mut own = Self::of(inventory, target)?;
        let unreadable = inventory.unreadable(&own.present);
        own.gaps.retain(|gap| gap.kind != Kind::Functions || !unreadable.contains(gap));
        Ok(own)
    }

    /// Fails if anything would be left behind.
    pub(super) fn refuse_gaps(&self) -> Result<(), Stop> {
        let refusal = self.inventory.without.refuse(&self.gaps);
        refusal.map_err(Stop::from)
    }

    /// Warns of each gap in a migration that has already begun. Fails if a database would be
    /// skipped.
    pub(super) fn warn_of_gaps(&self) -> Result<(), Stop> {
        if self.gaps.iter().any(|gap| gap.kind == Kind::Databases) {
            return self.refuse_gaps();
        }
        for gap in &self.gaps {
            complain(&format!("warning: --finish will refuse to leave out {}", gap.what));
        }
        Ok(())
    }

    /// Copies the source's keyspace event setting to the target, or fails. Used by a migration by
    /// replication.
    pub(super) fn copy_event_setting(&self, target: &mut Target) -> Result<(), Stop> {
        self.inventory.without.refuse(self.inventory.event_gap(&self.present).as_slice())?;
        target.retry(|connection| self.inventory.copy_events(&self.present, connection))
    }
}
