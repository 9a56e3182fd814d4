//! Zones: groups of servers that may be lost together, such as those of one machine.

use std::collections::BTreeMap;

use crate::ServerId;
use crate::spread::Spread;

/// The zones by which a ring places copies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zones {
    /// The number of copies per slot that placement assumes when it levels what servers hold.
    pub copy_count: usize,
    /// The zone of each server. Servers without an entry are all in the same zone.
    pub names: BTreeMap<ServerId, String>,
}

impl Zones {
    /// Returns whether the zones affect placement. They do not if there is only one copy, only one
    /// zone, or only one server in each zone.
    #[must_use]
    pub fn has_effect(&self) -> bool {
        self.spread().has_effect()
    }

    /// Returns the fraction of all slots, from 0 to 1, that each server holds when the ring is
    /// evenly balanced.
    #[must_use]
    pub fn fair_parts(&self) -> BTreeMap<ServerId, f64> {
        self.names.keys().copied().zip(self.spread().fair_parts()).collect()
    }

    /// Returns the rule for these servers, which are numbered in this order.
    pub(crate) fn spread_of(&self, servers: impl Iterator<Item = ServerId>) -> Spread {
        Spread::new(servers.map(|server| self.names.get(&server)), self.copy_count)
    }

    fn spread(&self) -> Spread {
        self.spread_of(self.names.keys().copied())
    }
}
