//! Applies the inventory's rule at the beginning and at the end of a move, for both ways (R113).

use terminal::exit_status::complain;

use super::libraries;
use crate::inventory::Inventory;
use crate::inventory::gaps::{Gap, Kind};
use crate::inventory::present::{Brought, Present};
use crate::moves::stop::Stop;
use crate::writer::target::Target;

/// An inventory, and what the target has of it.
pub(super) struct Completeness<'a> {
    inventory: &'a Inventory,
    pub(super) present: Present,
    /// What the move would leave behind.
    pub(super) gaps: Vec<Gap>,
}

impl<'a> Completeness<'a> {
    /// Returns that of a move by events.
    pub(super) fn of(inventory: &'a Inventory, target: &mut Target) -> Result<Self, Stop> {
        let present = target.retry(|connection| Present::read(connection, inventory))?;
        let events = target.checkpoint.as_ref().and_then(|stored| stored.events.as_ref());
        let indexes = events.map(|state| state.indexes.clone()).unwrap_or_default();
        let gaps =
            inventory.gaps(&present, &Brought { libraries: libraries::own(target), indexes });
        Ok(Self { inventory, present, gaps })
    }

    /// Returns that of a replica's move, which gets the libraries even if its user may not read them.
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

    /// Lets a move that has begun continue, unless it would pass over a database.
    pub(super) fn warn_of_gaps(&self) -> Result<(), Stop> {
        if self.gaps.iter().any(|gap| gap.kind == Kind::Databases) {
            return self.refuse_gaps();
        }
        for gap in &self.gaps {
            complain(&format!("warning: --finish will refuse to leave out {}", gap.what));
        }
        Ok(())
    }

    /// Gives the target the source's setting of events, or fails. That is for a replica's move.
    pub(super) fn settle_events(&self, target: &mut Target) -> Result<(), Stop> {
        self.inventory.without.refuse(self.inventory.event_gap(&self.present).as_slice())?;
        target.retry(|connection| self.inventory.copy_events(&self.present, connection))
    }
}
