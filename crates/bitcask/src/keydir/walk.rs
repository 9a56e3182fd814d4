//! Visits a slot's table part by part, and releases the slot's lock in between (R108).

use std::time::{Duration, Instant};

use super::{Keydir, ScanHash, SlotGuard};
use crate::slot_id::{Generation, SlotId};

/// A walk pauses after it has run for this long.
const PAUSE_EVERY: Duration = Duration::from_millis(1);

/// The length of a pause: enough for a waiting thread to wake up. The lock is not fair, so without
/// a pause the walk would win it again.
const PAUSE: Duration = Duration::from_micros(50);

/// A walk over one slot. It visits each key that exists throughout the walk exactly once, despite
/// concurrent writes, splits and joins. It ends early if the slot is dropped.
#[derive(Debug)]
pub(crate) struct Walk {
    slot: SlotId,
    /// The slot's generation at the first step.
    generation: Option<Generation>,
    /// Where the next step begins.
    pub(crate) next: Option<ScanHash>,
    step_count: usize,
    paused_at: Option<Instant>,
}

impl Walk {
    pub(crate) fn new(slot: SlotId) -> Self {
        Self::from(slot, ScanHash::FIRST)
    }

    pub(crate) fn from(slot: SlotId, at: ScanHash) -> Self {
        Self { slot, generation: None, next: Some(at), step_count: 0, paused_at: None }
    }

    /// Returns a walk that finds nothing unless the slot still has this generation.
    pub(crate) fn of(generation: Generation) -> Self {
        Self { generation: Some(generation), ..Self::new(generation.slot()) }
    }

    /// Locks the slot, and returns it with the scan hash of the next part to visit. The caller
    /// drops the lock before the next step.
    #[inline]
    pub(crate) fn step<'k>(&mut self, keydir: &'k Keydir) -> Option<(SlotGuard<'k>, ScanHash)> {
        let at = self.next.take()?;
        if self.step_count > 0 {
            self.pause_if_due();
        }
        self.step_count += 1;
        let locked = keydir.lock(self.slot);
        let generation = locked.generation?;
        if *self.generation.get_or_insert(generation) != generation {
            return None;
        }
        self.next = locked.table.after(at);
        Some((locked, at))
    }

    #[cold]
    fn pause_if_due(&mut self) {
        if self.paused_at.get_or_insert_with(Instant::now).elapsed() >= PAUSE_EVERY {
            std::thread::sleep(PAUSE);
            self.paused_at = Some(Instant::now());
        }
    }
}
