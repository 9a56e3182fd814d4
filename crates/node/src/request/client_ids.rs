//! Lends client ids to connections. A write carries such an id and a request number, by which a
//! primary recognises a retry and executes the write only once (R24).

use std::sync::{Arc, Mutex, PoisonError};

use cluster::{Event, SlotId};

use crate::node::Node;
use crate::storage::conversions::{engine_slot, ring_slots};

/// The maximum number of slots from which one step of the state machine removes a client's entries.
const FORGET_COUNT_MAX: usize = 64;

/// Client ids that no connection uses now, each with its last request number. Later connections
/// reuse them, so that servers need not remember an id for every connection.
#[derive(Debug, Default)]
pub(super) struct FreeIds(Mutex<Vec<(u64, u64)>>);

impl FreeIds {
    /// Returns a client id for a new connection, with the last request number used under that id.
    pub(super) fn take(&self) -> (u64, u64) {
        let free = self.0.lock().unwrap_or_else(PoisonError::into_inner).pop();
        free.unwrap_or_else(|| (fastrand::u64(1..), 0))
    }

    /// Takes back the id of a connection that has ended.
    pub(super) fn put(&self, last: (u64, u64)) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push(last);
    }
}

impl Node {
    /// Tells the state machine that a client no longer needs its request ids.
    ///
    /// Only the slots that remember the client get the event, a few at a time, so that the state
    /// machine's lock is held only briefly. Writes that are still in flight leave entries behind,
    /// which expire by age.
    pub fn forget(self: &Arc<Self>, client: u64) {
        let all = ring_slots(self.store.slots_with_requests());
        let knows = |slot: &SlotId| self.store.request(engine_slot(*slot), client).is_some();
        let slots: Vec<SlotId> = all.filter(knows).collect();
        for slots in slots.chunks(FORGET_COUNT_MAX) {
            self.run(|core| {
                for slot in slots {
                    core.step(Event::Forget { slot: *slot, client });
                }
            });
        }
    }
}
