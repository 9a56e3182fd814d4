//! Counts the writes that this server's own clients send to each slot, wherever they are executed.
//!
//! Connections' threads count, and the state machine reports the counts of pinned slots to the ECS.
//! The ECS thus learns where a slot's clients are (R196).

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use crate::types::SlotId;

/// The writes of each slot since its count was last taken.
#[derive(Debug)]
pub struct WriteCounts(Box<[AtomicU32]>);

impl WriteCounts {
    pub(crate) fn new(slot_count: usize) -> Self {
        Self((0..slot_count).map(|_| AtomicU32::new(0)).collect())
    }

    /// Counts writes of a client.
    #[inline]
    pub fn add(&self, slot: SlotId, count: u32) {
        if let Some(total) = self.0.get(usize::from(slot.index())) {
            total.fetch_add(count, Relaxed);
        }
    }

    /// Returns a slot's count, and sets it to zero.
    pub(crate) fn take(&self, slot: SlotId) -> u32 {
        self.0.get(usize::from(slot.index())).map_or(0, |total| total.swap(0, Relaxed))
    }
}
