//! Tells clients of the line protocol which servers to ask for which keys: the replies to
//! `keyrange` and `keyrange_read`.

use std::collections::BTreeSet;

use hashring::{Arc, arcs_by};

use crate::map::Map;
use crate::types::{ServerId, SlotId};

impl Map {
    /// Returns the arcs with their primaries.
    #[must_use]
    pub fn arcs_for_writes(&self) -> Vec<(Arc, Vec<ServerId>)> {
        let primary = |slot| Vec::from_iter(self.slot(self.slot_for_lines(slot)).primary_id());
        arcs_by(self.slot_count(), primary)
    }

    /// Returns the arcs with the servers that answer reads, the primary first.
    ///
    /// If database 0 is pinned, there is a single arc. It lists every server that holds any slot,
    /// because backups find the servers through this list. Servers without a copy of the database
    /// forward its reads (R105).
    #[must_use]
    pub fn arcs_for_reads(&self) -> Vec<(Arc, Vec<ServerId>)> {
        if !self.placements().pinned.has(0) {
            return arcs_by(self.slot_count(), |slot| self.slot(slot).members().collect());
        }
        let pinned = self.slot(self.pinned_slot(0));
        if pinned.primary.is_none() {
            return Vec::new();
        }
        let members = self.slots().flat_map(|(_, slot)| slot.members());
        let others: BTreeSet<_> = members.filter(|id| !pinned.is_member(*id)).collect();
        vec![(Arc::WHOLE, pinned.members().chain(others).collect())]
    }

    /// Returns the slot that holds the keys of database 0 whose MD5 lies in `slot`.
    fn slot_for_lines(&self, slot: SlotId) -> SlotId {
        if self.placements().pinned.has(0) { self.pinned_slot(0) } else { slot }
    }
}
