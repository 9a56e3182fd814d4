//! Groups a map's slots by the servers that hold them.
//!
//! With three servers, the 4,096 slots fall into only a few replica sets. So a query about the
//! whole ring needs to look at only one slot of each replica set. The replica sets are computed
//! lazily, once for each version of the map.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use super::Map;
use crate::map::slot_set::SlotSet;
use crate::types::{Epoch, ServerId, SlotId};

/// Slots that have the same primary, replicas and learner. Slots that never had a member are not
/// mixed with those that have lost all their members.
#[derive(Debug)]
pub struct ReplicaSet {
    /// The slots.
    pub slots: SlotSet,
    /// The slot that changed last. A lease that counts for this slot counts for all of them (R9).
    pub newest: SlotId,
}

/// The replica sets of one version of the map.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaSets(OnceLock<Arc<[ReplicaSet]>>);

/// Replica sets are derived from the slots, so they are ignored when maps are compared.
impl PartialEq for ReplicaSets {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ReplicaSets {}

impl Map {
    /// Returns the replica sets. Each slot is in one of them.
    pub fn replica_sets(&self) -> &[ReplicaSet] {
        self.replica_sets.0.get_or_init(|| {
            let mut all = BTreeMap::new();
            for (id, slot) in self.slots() {
                let holders = (slot.primary, &slot.backups, slot.learner, slot.epoch > Epoch(0));
                let new = || ReplicaSet { slots: SlotSet::default(), newest: id };
                let set = all.entry(holders).or_insert_with(new);
                set.slots.insert(id);
                if slot.changed > self.slot(set.newest).changed {
                    set.newest = id;
                }
            }
            all.into_values().collect()
        })
    }

    /// Returns the slots of which `server` is the primary.
    #[must_use]
    pub fn slots_led_by(&self, server: ServerId) -> SlotSet {
        self.slots_like(|newest| self.slot(newest).primary_id() == Some(server))
    }

    /// Returns the slots of all replica sets whose [newest](ReplicaSet::newest) slot satisfies
    /// `is_wanted`.
    pub fn slots_like(&self, is_wanted: impl Fn(SlotId) -> bool) -> SlotSet {
        let mut slots = SlotSet::default();
        for set in self.replica_sets().iter().filter(|it| is_wanted(it.newest)) {
            slots.add_all(&set.slots);
        }
        slots
    }

    /// Returns the primaries of these slots, each with the first slot that it leads among them.
    #[must_use]
    pub fn primaries_of(&self, slots: &SlotSet) -> BTreeMap<ServerId, SlotId> {
        let mut primaries = BTreeMap::new();
        for set in self.replica_sets() {
            let mut common = set.slots.clone();
            common.intersect(slots);
            if let Some(primary) = self.slot(set.newest).primary_id()
                && let Some(slot) = common.pop_first()
            {
                let first = primaries.entry(primary).or_insert(slot);
                *first = slot.min(*first);
            }
        }
        primaries
    }
}
