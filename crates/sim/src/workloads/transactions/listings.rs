//! Requests that list the keys of their database, as `KEYS` does, before their commands run (R193).
//!
//! The production coordinator takes the lock for the listing, and each slot's production primary
//! says when its keys may be listed. The listed keys count as read, so the serializability check
//! covers them.

use cluster::coordinator::Settings;
use cluster::{Entry, ListMark, ListState, SlotId};

use super::workload::Seen;
use crate::plan::Plan;
use crate::queue::{MS, SECOND};
use crate::world::World;

/// The text that listings search for. Every key of the workload contains it.
pub const NEEDLE: &[u8] = b"txn";

/// A listing of one slot in progress, with the primary and the incarnation at which it began.
#[derive(Clone, Copy, Debug)]
pub struct SlotListing {
    node: usize,
    boot: u32,
    mark: ListMark,
}

/// The result of one try to list a slot's keys.
pub enum Listed {
    Keys(Vec<Seen>),
    Waits,
    Refused,
}

impl Plan {
    /// Returns the plan of a seed in which many requests list keys. The run is short, and its
    /// faults are dense. Half of the seeds have *crowds*: more connections, whose requests form
    /// groups.
    pub fn with_listings(seed: u64) -> Self {
        let plan = Self::with_transactions(seed);
        let slots = plan.slots.min(8);
        Self {
            has_listings: true,
            has_lists: false,
            has_crowds: seed.is_multiple_of(2),
            clients: 1,
            slots,
            settings: Settings { slot_count: slots, level_max: None, ..plan.settings },
            faulty_for: 3 * SECOND,
            fault_every: plan.fault_every.min(900 * MS),
            ..plan
        }
    }
}

impl World {
    /// Begins to list a slot at its primary, according to the map of the server of connection
    /// `index`.
    pub(super) fn begin_listing(&mut self, index: usize, slot: SlotId) -> Option<SlotListing> {
        let asker = self.servers[self.threads.node_of(index)].machine.as_ref()?;
        let node = self.node_of(asker.map().slot(slot).primary_id()?);
        let host = &mut self.servers[node];
        host.disk.set_clock(self.now / MS);
        let mark = host.machine.as_ref()?.mark_list(host.local(self.now), slot, &*host.disk)?;
        Some(SlotListing { node, boot: host.boot, mark })
    }

    /// Lists the workload's keys in a slot, if its primary allows that by now.
    pub(super) fn continue_listing(&mut self, listing: SlotListing) -> Listed {
        let SlotListing { node, boot, mark } = listing;
        let host = &mut self.servers[node];
        let Some(machine) = host.machine.as_ref().filter(|_| host.boot == boot) else {
            return Listed::Refused;
        };
        match machine.list_state(host.local(self.now), &mark) {
            ListState::Ready => {}
            ListState::Waits => return Listed::Waits,
            ListState::Refused => return Listed::Refused,
        }
        host.disk.set_clock(mark.now_ms);
        let mut found = Vec::new();
        for (key, (slot, name)) in self.transactions.workload.keys.iter().enumerate() {
            if *slot == mark.slot {
                let newest = host.disk.newest(*slot, name);
                let lsn = Entry::version(newest, || host.disk.horizon(*slot));
                let is_live = newest.is_some_and(|entry| entry.is_live);
                found.push(Seen { key, lsn, is_live, value: None });
            }
        }
        host.disk.set_clock(self.now / MS);
        Listed::Keys(found)
    }
}
