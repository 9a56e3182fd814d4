//! The state that one coordinator passes on to the next, besides the map (R33).
//!
//! Everything else starts afresh with each leader: loads, suspicions and timers. So frequent
//! elections delay scaling and the removal of absent servers.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::coordinator_machine::Coordinator;
use super::event::Settings;
use crate::map::Map;
use crate::map::json_ids;
use crate::map::level::Level;
use crate::types::{ServerId, SlotId, Time};

/// The facts that an election or a restart must not lose.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Memory {
    /// Servers that are off the ring because their disks were full.
    #[serde(with = "json_ids::list")]
    pub removed_when_full: Vec<ServerId>,
    /// Slots whose copies are being merged after `recover`.
    pub merging: BTreeSet<u16>,
    /// The format level at which an operator holds the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level_max: Option<Level>,
}

impl Coordinator {
    /// Returns a coordinator that continues from its predecessor's map and memory. Its timers start
    /// afresh.
    #[must_use]
    pub fn resume(now: Time, settings: Settings, map: Map, memory: &Memory) -> Self {
        let (slot_count, replica_count) = (map.slot_count(), map.replica_count());
        let mut coordinator =
            Self::with_map(Settings { slot_count, replica_count, ..settings }, map);
        coordinator.removed_when_full.extend(&memory.removed_when_full);
        coordinator.level_max = memory.level_max;
        let merging = memory.merging.iter().filter_map(|index| SlotId::new(*index));
        coordinator.recovered_at.extend(merging.map(|slot| (slot, now)));
        if mutant!("no failure timeout after an election") {
            coordinator.started_at = Some(Time(0));
        }
        coordinator
    }

    /// Returns what the next coordinator must know.
    #[must_use]
    pub fn memory(&self, now: Time) -> Memory {
        let merging = self.recovered_at.keys().filter(|slot| self.is_merging(now, **slot));
        Memory {
            removed_when_full: self.removed_when_full.iter().copied().collect(),
            merging: merging.map(|slot| slot.index()).collect(),
            // Do not store the flag's value while the cluster is outdated. Such a cluster may be
            // downgraded, and the older programs must not find a cap above their own level.
            level_max: if self.map.is_outdated() { self.level_max } else { self.hold() },
        }
    }
}
