//! The queue of operations that wait for credit, for a turn or for a locked key. It keeps them in
//! order of arrival, determines which of them may not pass each other, and limits their number and
//! their bytes.

use std::collections::{BTreeMap, VecDeque};

use super::operation::ClientOperation;
use crate::event::{Ask, OpId};
use crate::server::txn::Awaited;
use crate::types::{SlotId, Time};

/// The maximum number of writes that may wait: a full batch from each of 512 clients.
const COUNT_MAX: usize = 65_536;
/// The maximum bytes of the waiting writes' keys and values: twice what the input buffers hold by
/// default.
const LEN_MAX: usize = 512 << 20;

/// An operation that has not begun, or must begin again.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) slot: SlotId,
    pub(super) operation: ClientOperation,
    pub(super) since: Time,
    /// The connection that has sent the operation, if that is known.
    pub(super) sender: Option<u64>,
    /// Whether the operation may hold the server's lock for long, like a script. It then needs a
    /// turn, and may use any keys of its slot.
    pub(super) may_run_long: bool,
    /// The locked key that the operation has met.
    pub(super) awaited: Option<Awaited>,
}

/// The operations that wait for credit, for a turn or for a locked key. Most are writes.
#[derive(Debug, Default)]
pub(super) struct CreditQueue {
    writes: VecDeque<Waiting>,
    counts: BTreeMap<SlotId, usize>,
    len: usize,
    /// The connection whose operations arrive now, if the host has named it.
    pub(super) sender: Option<u64>,
}

impl Waiting {
    pub(super) fn new(slot: SlotId, operation: ClientOperation, since: Time) -> Self {
        let may_run_long = operation.may_run_long();
        Self { slot, operation, since, sender: None, may_run_long, awaited: None }
    }

    /// Returns whether the operation is a step of a transaction. Steps and other operations may
    /// overtake each other, because a step may end the lock that the others wait for.
    pub(super) fn is_step(&self) -> bool {
        matches!(self.operation.ask, Ask::Step(_))
    }

    /// Returns whether the operation is a read that runs as an update. In a cluster every other
    /// command of a Redis client has a request id.
    pub(super) fn is_read_as_update(&self) -> bool {
        matches!(self.operation.ask, Ask::Update { request: None, .. })
    }

    /// Returns whether the operation may append records, and so needs credit.
    pub(super) fn is_write(&self) -> bool {
        match &self.operation.ask {
            Ask::Get => false,
            Ask::Step(step) => step.is_write(),
            Ask::Put { .. }
            | Ask::TimedPut { .. }
            | Ask::BlindPut { .. }
            | Ask::Delete { .. }
            | Ask::Update { .. } => true,
        }
    }

    /// Returns whether this waiting operation must begin before `other`, which came later. That is
    /// so within a slot if they share a key or a client (whose request numbers must rise), or if
    /// either may use any key. Nothing stays behind a step of a transaction.
    fn is_related(&self, other: &Self) -> bool {
        let client = |write: &Self| write.operation.request().map(|request| request.client);
        self.slot == other.slot
            && !self.is_step()
            && (self.may_run_long
                || other.may_run_long
                || self.operation.key == other.operation.key
                || client(self).is_some() && client(self) == client(other))
    }
}

impl CreditQueue {
    pub(super) fn count(&self) -> usize {
        self.writes.len()
    }

    pub(super) fn get(&self, index: usize) -> Option<&Waiting> {
        self.writes.get(index)
    }

    /// Returns whether one of the first `count` writes must begin before `write`.
    pub(super) fn precedes(&self, write: &Waiting, count: usize) -> bool {
        self.counts.contains_key(&write.slot)
            && self.writes.iter().take(count).any(|earlier| earlier.is_related(write))
    }

    /// Returns whether one of the first `count` operations is a read of `slot` that runs as an
    /// update.
    pub(super) fn has_read_of(&self, slot: SlotId, count: usize) -> bool {
        let is_it = |earlier: &Waiting| earlier.slot == slot && earlier.is_read_as_update();
        self.counts.contains_key(&slot) && self.writes.iter().take(count).any(is_it)
    }

    /// Returns whether one of the first `count` writes may have come from the connection of
    /// `write`.
    pub(super) fn has_same_sender(&self, write: &Waiting, count: usize) -> bool {
        let may_be_same =
            |earlier: &Waiting| earlier.sender.zip(write.sender).is_none_or(|(a, b)| a == b);
        self.writes.iter().take(count).any(|earlier| !earlier.is_step() && may_be_same(earlier))
    }

    /// Adds a write at a position.
    ///
    /// # Errors
    /// The write's id, if the queue is full.
    pub(super) fn insert(&mut self, index: usize, write: Waiting) -> Result<(), OpId> {
        let len = self.len.saturating_add(write.operation.byte_len());
        if self.count() >= COUNT_MAX || len > LEN_MAX {
            return Err(write.operation.op);
        }
        self.len = len;
        *self.counts.entry(write.slot).or_default() += 1;
        self.writes.insert(index, write);
        Ok(())
    }

    pub(super) fn remove(&mut self, index: usize) -> Option<Waiting> {
        let write = self.writes.remove(index)?;
        self.len -= write.operation.byte_len();
        match self.counts.get_mut(&write.slot) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                self.counts.remove(&write.slot);
            }
        }
        if self.writes.is_empty() {
            self.writes.shrink_to_fit();
        }
        Some(write)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Bytes;

    fn put(value: &Bytes) -> Waiting {
        let value = Bytes::clone(value);
        let ask = Ask::Put { value, expires_at_ms: None, condition: None, request: None };
        Waiting::new(SlotId::FIRST, ClientOperation::new(OpId(1), Bytes::from([]), ask), Time(0))
    }

    #[test]
    fn the_count_and_the_bytes_of_waiting_writes_are_limited_exactly() {
        for (len, count) in [(1, COUNT_MAX), (LEN_MAX / 512, 512)] {
            let mut queue = CreditQueue::default();
            let value = Bytes::from(vec![0; len]);
            for _ in 0..count {
                queue.insert(0, put(&value)).unwrap();
            }
            assert_eq!(queue.insert(0, put(&Bytes::from([0]))), Err(OpId(1)));
            assert!(queue.remove(0).is_some());
            assert_eq!(queue.insert(0, put(&value)), Ok(()));
        }
    }
}
