//! Holds clients' operations while their slot cannot be served. It limits their number and their
//! bytes, and measures how long they wait.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::operation::ClientOperation;
use crate::types::{Bytes, SlotId, Time};

/// How long an operation may wait. This is shorter than the time after which clients look for
/// another server.
pub(super) const DEFER_MAX: Duration = Duration::from_millis(150);
/// The maximum number of operations that may wait in one queue.
const COUNT_MAX: usize = 4096;
/// The maximum bytes of the waiting operations' keys and values: one value of the maximum length,
/// and some more.
const LEN_MAX: usize = 32 << 20;

/// Waiting reads, or waiting writes, by slot and in the order of their arrival.
#[derive(Debug, Default)]
pub(super) struct WaitQueue {
    pub(super) slots: BTreeMap<SlotId, VecDeque<(Time, ClientOperation)>>,
    /// Slots whose first operation waits for the leases of a read.
    pub(super) slots_awaiting_leases: BTreeSet<SlotId>,
    count: usize,
    len: usize,
    waited: WaitTimes,
}

/// How long reads, or writes, have waited for their slots since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    /// Operations that waited.
    pub count: u64,
    /// The sum of all waits.
    pub total: Duration,
    /// The longest wait.
    pub longest: Duration,
    /// The median wait, rounded up to a millisecond.
    pub median: Duration,
    /// The 99th percentile of the waits, rounded up to a millisecond.
    pub p99: Duration,
}

/// Statistics of the waits that are over.
#[derive(Debug, Default)]
struct WaitTimes {
    total: Duration,
    longest: Duration,
    /// The number of waits by their length in milliseconds, rounded up. Longer waits than
    /// [`DEFER_MAX`] are counted as that long.
    by_ms: BTreeMap<u128, u64>,
}

/// Since when a slot could not be read, and when the last read asked for it.
#[derive(Clone, Copy, Debug)]
struct Unserved {
    since: Time,
    asked_at: Time,
}

/// The slots that could not be read when a client asked.
#[derive(Debug, Default)]
pub(super) struct UnservedSlots(BTreeMap<SlotId, Unserved>);

impl WaitTimes {
    fn note(&mut self, waited: Duration) {
        self.total = self.total.saturating_add(waited);
        self.longest = self.longest.max(waited);
        let ms = waited.min(DEFER_MAX).as_micros().div_ceil(1000);
        *self.by_ms.entry(ms).or_default() += 1;
    }

    fn count(&self) -> u64 {
        self.by_ms.values().sum()
    }

    /// Returns the time that `percent` of the waits did not exceed.
    fn percentile(&self, percent: u64) -> Duration {
        let mut left_count = (self.count() * percent).div_ceil(100);
        for (ms, count) in &self.by_ms {
            if left_count <= *count {
                let is_last = *ms >= DEFER_MAX.as_millis();
                let limit = Duration::from_millis(u64::try_from(*ms).unwrap_or(u64::MAX));
                return if is_last { self.longest } else { limit.min(self.longest) };
            }
            left_count -= count;
        }
        Duration::ZERO
    }
}

impl WaitQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Adds an operation.
    ///
    /// # Errors
    /// The operation, if the queue is full.
    pub(super) fn push(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        now: Time,
    ) -> Result<(), ClientOperation> {
        let len = self.len.saturating_add(operation.byte_len());
        if self.count >= COUNT_MAX || len > LEN_MAX {
            return Err(operation);
        }
        self.count += 1;
        self.len = len;
        self.slots.entry(slot).or_default().push_back((now, operation));
        Ok(())
    }

    /// Adds an operation that waits for leases, before all others of its slot.
    ///
    /// # Errors
    /// The operation, if the queue is full.
    pub(super) fn push_awaiting_leases(
        &mut self,
        slot: SlotId,
        operation: ClientOperation,
        now: Time,
    ) -> Result<(), ClientOperation> {
        self.push(slot, operation, now)?;
        self.slots.entry(slot).or_default().rotate_right(1);
        self.slots_awaiting_leases.insert(slot);
        Ok(())
    }

    /// Returns the key of the first operation of a slot.
    pub(super) fn first(&self, slot: SlotId) -> Option<&Bytes> {
        self.slots.get(&slot)?.front().map(|(_, operation)| &operation.key)
    }

    pub(super) fn pop(&mut self, slot: SlotId, now: Time) -> Option<ClientOperation> {
        let line = self.slots.get_mut(&slot)?;
        let (since, operation) = line.pop_front()?;
        self.slots_awaiting_leases.remove(&slot);
        self.waited.note(now.since(since));
        if line.is_empty() {
            self.slots.remove(&slot);
        }
        self.count -= 1;
        self.len -= operation.byte_len();
        Some(operation)
    }

    pub(super) fn slots(&self) -> Vec<SlotId> {
        self.slots.keys().copied().collect()
    }

    pub(super) fn waits(&self) -> Waits {
        Waits {
            count: self.waited.count(),
            total: self.waited.total,
            longest: self.waited.longest,
            median: self.waited.percentile(50),
            p99: self.waited.percentile(99),
        }
    }
}

impl UnservedSlots {
    /// Records that a read has found a slot unreadable. Returns how long the slot has been
    /// unreadable. That time restarts if no read has asked for `DEFER_MAX`.
    pub(super) fn note(&mut self, slot: SlotId, now: Time) -> Duration {
        let fresh = Unserved { since: now, asked_at: now };
        let unserved = self.0.entry(slot).or_insert(fresh);
        if now.since(unserved.asked_at) >= DEFER_MAX {
            *unserved = fresh;
        }
        unserved.asked_at = now;
        now.since(unserved.since)
    }

    /// Records that a slot can be read again.
    pub(super) fn remove(&mut self, slot: SlotId) {
        self.0.remove(&slot);
    }

    /// Forgets slots that no client has asked for lately.
    pub(super) fn tidy(&mut self, now: Time) {
        self.0.retain(|_, unserved| now.since(unserved.asked_at) < DEFER_MAX);
    }
}
