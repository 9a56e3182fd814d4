//! Deletes expired values promptly in the three cases where that matters: while subscribers get the
//! event `expired` (R71), while clients' caches need invalidations (R95), and while expired values
//! would count against a data limit (R93).
//!
//! One thread visits the slots that this server leads, and finds expired values in the keydir. The
//! result is only a hint: each [`Expiry`] checks again under the state machine's lock. Any values
//! that are left are found in the next round.

use std::sync::Arc;
use std::time::Duration;

use cluster::feed::{Classes, Expiry};
use cluster::{SlotId, Update};
use crossbeam_channel::{Receiver, RecvTimeoutError};

use crate::node::Node;
use crate::request::operations::{BATCH_COUNT_MAX, Operation, Program, Task};
use crate::request::outcomes::Outcomes;
use crate::storage::conversions::{engine_slot, ring_slots};
use crate::storage::expiring_fields::field_expiry;
use crate::storage::sweeper::sweep_pause;
use crate::wall_clock;

/// The pause between two rounds. A round walks over each slot in which a value has expired.
const ROUND_PAUSE: Duration = Duration::from_millis(250);

/// The maximum number of keys that a round lists from one slot. This bounds the memory for their
/// names.
const LISTED_COUNT_MAX: usize = 1 << 17;

/// The approximate number of keys that share one step of the state machine, and one sync. Such a
/// step holds the lock for a few milliseconds.
const STEP_COUNT: usize = 2048;

impl Program for Expiry {
    fn to_update(&self, _: bool) -> Update {
        Update(Arc::new(self.clone()))
    }
}

/// The thread's state. A method returns `None` if it was interrupted because the server is
/// stopping.
struct Expirer<'a> {
    node: &'a Arc<Node>,
    stopped: &'a Receiver<()>,
    /// The updates for the next step. `key_count` is the number of keys in them.
    updates: Vec<(SlotId, Expiry)>,
    key_count: usize,
}

/// Deletes expired values until the server stops.
pub(crate) fn run(node: &Arc<Node>, stopped: &Receiver<()>) {
    let mut expirer = Expirer { node, stopped, updates: Vec::new(), key_count: 0 };
    while expirer.pause(ROUND_PAUSE).and_then(|()| expirer.round()).is_some() {}
}

impl Expirer<'_> {
    fn pause(&self, time: Duration) -> Option<()> {
        (self.stopped.recv_timeout(time) == Err(RecvTimeoutError::Timeout)).then_some(())
    }

    fn round(&mut self) -> Option<()> {
        let node = self.node;
        let classes = node.event_classes();
        let is_heard = classes.has(Classes::EXPIRED) || classes.has(Classes::CHANGED);
        if !is_heard && !node.has_limit_of_data() {
            return Some(());
        }
        let map = node.map();
        let due = ring_slots(node.store.slots_expired_by(wall_clock::merge_ms()));
        for slot in due.filter(|slot| map.slot(*slot).primary_id() == Some(node.id)) {
            // A tombstone is final, so use the clock of merges, which does not follow a sudden jump
            // forward (R29).
            let now_ms = wall_clock::merge_ms();
            let names = node.store.expired_keys(engine_slot(slot), now_ms, LISTED_COUNT_MAX);
            for some in names.chunks(STEP_COUNT) {
                // Read the collections' heads into memory now. The step reads them under the lock,
                // where it must not wait for the disk.
                for name in some {
                    field_expiry(&node.store, slot, name);
                }
                self.key_count += some.len();
                self.updates.push((slot, Expiry { names: some.to_vec(), now_ms }));
                if self.key_count >= STEP_COUNT || self.updates.len() == BATCH_COUNT_MAX {
                    self.execute()?;
                }
            }
        }
        self.execute()
    }

    /// Executes the collected updates, and waits until they have ended.
    fn execute(&mut self) -> Option<()> {
        let updates = std::mem::take(&mut self.updates);
        let key_count = std::mem::take(&mut self.key_count);
        if updates.is_empty() {
            return Some(());
        }
        let batch = Outcomes::unordered(updates.len());
        let operations = updates.iter().enumerate().map(|(index, (slot, program))| {
            let key = program.names.first().map_or(&[][..], Vec::as_slice);
            let task = Task::Run { key, program, request: None, is_retry: false };
            Operation::new(index, *slot, task)
        });
        self.node.submit(operations, &batch);
        while !batch.wait(ROUND_PAUSE) {
            self.pause(Duration::ZERO)?;
        }
        // If free space is scarce, pause, because tombstones must not take the space that merges
        // need (R8).
        let store = &self.node.store;
        self.pause(if store.is_scarce() { sweep_pause(store, key_count) } else { Duration::ZERO })
    }
}
